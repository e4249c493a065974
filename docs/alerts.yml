# Alert rules for Prometheus. Load this file with `rule_files`, and scrape /metrics of the admin endpoint of each conductor.
# Sites are told apart by the labels `job` and `site`.
groups:
  - name: baton
    rules:
      - alert: BatonClusterWithoutLeader
        expr: max by (job, site) (baton_cluster_has_leader) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The baton cluster has no leader, so nothing can be changed.
          runbook: docs/how-to/lose-quorum-and-recover.md
      - alert: BatonTwoClusters
        expr: max by (job, site) (baton_cluster_has_intruder) > 0
        labels: {severity: critical}
        annotations:
          summary: Two clusters may command the same machines. `baton status` names the other one; stop it.
          runbook: docs/how-to/lose-quorum-and-recover.md
      - alert: BatonSilent
        expr: >-
          (max by (job, site) (up) == 0 and max by (job, site) (max_over_time(baton_cluster_has_leader[1w])) >= 0)
          or on () absent(baton_cluster_has_leader)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: No conductor answers Prometheus. Nothing is known of the machines.
          runbook: docs/how-to/lose-quorum-and-recover.md
      - alert: BatonNeedsAttention
        # The causes that are left out have rules of their own.
        # In a large fleet, some BMC has always just missed a read. That counts only once a power state is stale.
        expr: >-
          max by (job, site, cause) (baton_attention{cause!~"no_leader|other_cluster|conductor_down|impaired|certificate|disk_space|quota|damaged_data|hold|held|rollout_stopped|no_conductor|stale_power|crashes|failed_stop|rack_health"}) > 0
          unless (
            max by (job, site, cause) (baton_attention{cause="silent_bmc"})
            and on (job, site) sum by (job, site) (baton_power_state_stale_nodes) == 0
            and on (job, site) sum by (job, site) (baton_power_state_nodes{read_by="sync"}) > 0
          )
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "`baton status` lists the cause {{ $labels.cause }}, with a count of {{ $value }}, and says what to do."
          runbook: docs/how-to/troubleshooting.md
      - alert: BatonConductorDown
        expr: max by (job, site) (baton_conductors{status="down"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} conductors are down. Others manage their nodes."
          runbook: docs/how-to/replace-a-dead-conductor.md
      - alert: BatonNodesWithoutConductor
        expr: max by (job, site) (baton_nodes_without_conductor) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} nodes have no conductor. Check the conductor group and the driver of each node."
          runbook: docs/how-to/replace-a-dead-conductor.md
      - alert: BatonStalePowerStates
        expr: sum by (job, site) (baton_power_state_stale_nodes) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} nodes have an old power state."
          runbook: docs/explanation/power-sync.md
      - alert: BatonManyPowerCorrections
        expr: sum by (job, site) (increase(baton_power_corrections_total[10m])) > 5
        labels: {severity: warning}
        annotations:
          summary: "Power sync has switched {{ $value | printf \"%.0f\" }} machines in 10 minutes. Something else switches them: another cluster, an Ironic, or the power of a rack."
          runbook: docs/explanation/power-sync.md
      - alert: BatonCorrectionsBraked
        expr: max by (job, site) (baton_nodes_held{reason="brake"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} machines have changed their power state at once. Power sync leaves them so until an operator decides."
          runbook: docs/how-to/power-outage.md
      - alert: BatonMachinesOffAfterOutage
        expr: max by (job, site) (baton_nodes_held{reason="outage"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} machines ran before a power outage, and are off. `baton corrections resume` starts them."
          runbook: docs/how-to/power-outage.md
      - alert: BatonMachinesOffWithFault
        expr: max by (job, site) (baton_nodes_held{reason="fault"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} machines are not started because of a hardware fault. `baton corrections` shows it."
          runbook: docs/how-to/power-outage.md
      - alert: BatonMachinesKeepGoingOff
        expr: max by (job, site) (baton_nodes_held{reason="repeated"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} machines have gone off three times within an hour, and stay off. They may overheat."
          runbook: docs/how-to/power-outage.md
      - alert: BatonRestoredMachinesWait
        expr: max by (job, site) (baton_nodes_held{reason="restore"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} machines were free in the restored backup, and may be in use now."
          runbook: docs/how-to/backup.md
      - alert: BatonCorrectionsHeldLong
        expr: max by (job, site) (baton_power_corrections_held) > 0
        for: 12h
        labels: {severity: warning}
        annotations:
          summary: "Power corrections have been held for 12 hours. `baton corrections resume` ends the hold."
          runbook: docs/how-to/planned-shutdown.md
      - alert: BatonMachinesLeftAfterHold
        expr: max by (job, site) (baton_nodes_held{reason="hold"}) > 0 and max by (job, site) (baton_power_corrections_held) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The hold on corrections has ended, and {{ $value }} machines still wait for a decision."
          runbook: docs/how-to/planned-shutdown.md
      - alert: BatonRolloutStopped
        expr: max by (job, site) (baton_rollouts_stopped) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Failures have stopped {{ $value }} rollouts. `baton rollout` lists them; resume or cancel each."
          runbook: docs/how-to/baselines.md
      - alert: BatonManyBmcsFail
        expr: max by (job, site) (baton_nodes_with_fault{fault="power failure"}) > 10
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} BMCs do not respond or refuse the login. Look for a common cause: network, password, firmware."
          runbook: docs/reference/bad-bmcs.md
      - alert: BatonHardwareCritical
        expr: max by (job, site) (baton_nodes_unhealthy{health="Critical"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} machines report critical hardware. `baton status` names them."
          runbook: docs/how-to/health.md
      - alert: BatonMachineStillRuns
        expr: max by (job, site) (baton_attention{cause="failed_stop"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} machines must be off after an emergency stop, a lockout or a fence, but may still run. `baton status` names them."
          runbook: docs/how-to/emergency-stop.md
      - alert: BatonRackFails
        expr: max by (job, site) (baton_attention{cause="rack_health"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} machines have become critical together with others in their rack. Check its cooling and power; `baton status` names the rack."
          runbook: docs/how-to/emergency-stop.md
      - alert: BatonDeploymentsFail
        expr: round(sum by (job, site) (increase(baton_provision_failures_total{provision_state="deploy failed"}[30m]))) > 5
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} deployments have failed in half an hour."
          runbook: docs/how-to/deployment.md
      - alert: BatonCleaningsFail
        expr: round(sum by (job, site) (increase(baton_provision_failures_total{provision_state=~"clean failed|inspect failed"}[30m]))) > 5
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} cleanings or inspections have failed in half an hour."
          runbook: docs/how-to/deployment.md
      - alert: BatonNovaNotInformed
        expr: max by (job, site) (baton_compute_oldest_event_age_seconds) > 300
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Nova has not received power events for more than five minutes.
          runbook: docs/explanation/compute-events.md
      - alert: BatonNotificationsWait
        expr: min_over_time(baton_notifications_waiting[5m]) > 0 and increase(baton_notifications_sent_total[5m]) == 0 or increase(baton_notifications_dropped_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: This conductor cannot send its notifications to RabbitMQ, or has dropped some.
          runbook: docs/how-to/notifications.md
      - alert: BatonCertificateExpires
        expr: baton_certificate_expiry_timestamp_seconds - time() < 30 * 86400
        labels: {severity: warning}
        annotations:
          summary: A certificate of this conductor expires within 30 days. Replace its files, which needs no restart.
          runbook: docs/how-to/create-a-cluster.md
      # Prometheus cannot scrape a conductor whose certificate has expired, so this uses the last sample.
      - alert: BatonCertificateExpired
        expr: last_over_time(baton_certificate_expiry_timestamp_seconds[1d]) - time() <= 0
        labels: {severity: critical}
        annotations:
          summary: A certificate of this conductor has expired. Run `baton setup --renew` there, or replace your own files.
          runbook: docs/how-to/create-a-cluster.md
      # The image store alone leaves 2 GiB free.
      - alert: BatonDiskFills
        expr: baton_disk_available_bytes < 1.5 * 2^30
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: The disk of this conductor has less than 1.5 GiB free. The conductor stops when it cannot write.
          runbook: docs/reference/capacity.md
      - alert: BatonConductorImpaired
        expr: baton_conductor_impaired > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: This conductor runs, but cannot serve nodes. `baton status` names the cause.
          runbook: docs/how-to/half-broken-conductors.md
      - alert: BatonSlowDisk
        expr: baton_store_sync_seconds > 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Writes to the store of this conductor take more than 100 ms.
          runbook: docs/how-to/half-broken-conductors.md
      - alert: BatonManyElections
        # `increase` extrapolates, so it makes 4.3 of four events.
        expr: round(max by (job, site) (increase(baton_cluster_elections_total[15m]))) > 4
        labels: {severity: warning}
        annotations:
          summary: The leader has changed more than four times in 15 minutes. Check the network, the disks and the CPUs.
          runbook: docs/how-to/half-broken-conductors.md
      - alert: BatonConductorFlaps
        expr: round(increase(baton_cluster_sessions_lost_total[15m])) > 2
        labels: {severity: warning}
        annotations:
          summary: This conductor has lost its session more than twice in 15 minutes.
          runbook: docs/how-to/half-broken-conductors.md
      # A conductor reports its crashes only while it runs.
      - alert: BatonConductorCrashes
        expr: max by (job, site) (max_over_time(baton_attention{cause="crashes"}[10m])) > 0
        labels: {severity: critical}
        annotations:
          summary: A conductor has crashed at least three times within an hour. `baton status` names it.
          runbook: docs/how-to/half-broken-conductors.md
      - alert: BatonConductorLags
        expr: baton_cluster_lag_entries > 100
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: This conductor is more than 100 log entries behind.
          runbook: docs/how-to/half-broken-conductors.md
      - alert: BatonLongRoundTrip
        expr: max without (peer) (baton_cluster_round_trip_seconds) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: A round trip to another conductor takes more than the 50 ms that the default timers allow.
          runbook: docs/how-to/half-broken-conductors.md
      - alert: BatonClockWrong
        expr: abs(baton_clock_offset_seconds) > 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: The clock of this host differs from the other conductors' clocks.
          runbook: docs/how-to/half-broken-conductors.md
      - alert: BatonStoreTooLarge
        expr: baton_store_unreserved_bytes > baton_disk_available_bytes
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: This conductor could start again only read-only, because its disk has no room for the copy that a start makes.
          runbook: docs/reference/capacity.md
      - alert: BatonQuotaFills
        expr: baton_store_records_bytes / baton_store_quota_bytes > 0.7
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The records take over 70 % of this conductor's quota. At 100 %, requests that add data are refused.
          runbook: docs/how-to/disk-faults.md
      - alert: BatonDiskDamage
        expr: increase(baton_store_repairs_total[1d]) > 0
        labels: {severity: warning}
        annotations:
          summary: This conductor has repaired damaged data. Check its disk.
          runbook: docs/how-to/disk-faults.md
      - alert: BatonFieldDamaged
        expr: baton_store_damaged_fields > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Data is damaged, and no other conductor has supplied a good copy. `baton status` names the node.
          runbook: docs/how-to/disk-faults.md
      - alert: BatonMemoryFills
        expr: baton_memory_bytes / baton_memory_limit_bytes > 0.85
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: This conductor uses more than 85 % of its memory.
          runbook: docs/reference/capacity.md
      - alert: BatonOpenFilesRunOut
        expr: baton_open_files / baton_open_files_limit > 0.7
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: This conductor uses more than 70 % of its file descriptors.
          runbook: docs/reference/capacity.md
