# promtool test rules docs/alerts.test.yml
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      - {series: 'baton_cluster_has_leader{instance="c1"}', values: "1 1 0x10"}
      - {series: 'baton_cluster_has_leader{instance="c2"}', values: "1 1 0x10"}
      - {series: 'baton_conductors{status="down"}', values: "0 1x12"}
      - {series: 'baton_nodes_without_conductor', values: "0 0 4x12"}
      - {series: 'baton_power_state_stale_nodes{instance="c1"}', values: "0 3x20"}
      - {series: 'baton_nodes_with_fault{fault="power failure"}', values: "2 40x20"}
      - {series: 'baton_nodes{provision_state="deploy failed"}', values: "0 0 12x12"}
      - {series: 'baton_compute_oldest_event_age_seconds', values: "0 400x12"}
      - {series: 'baton_cluster_has_intruder', values: "0 0 1x12"}
      - {series: 'baton_power_corrections_total', values: "0 0 0 10x3 30x9"}
    alert_rule_test:
      - {eval_time: 1m, alertname: BatonTwoClusters}
      - eval_time: 2m
        alertname: BatonTwoClusters
        exp_alerts: [{exp_labels: {severity: critical}, exp_annotations: {summary: "Two clusters may command the same machines. `baton status` names the other one; stop it.", runbook: docs/how-to/lose-quorum-and-recover.md}}]
      - {eval_time: 2m, alertname: BatonManyPowerCorrections}
      - {eval_time: 1m, alertname: BatonClusterWithoutLeader}
      - eval_time: 4m
        alertname: BatonClusterWithoutLeader
        exp_alerts: [{exp_labels: {severity: critical}, exp_annotations: {summary: "The baton cluster has no leader, so nothing can be changed.", runbook: docs/how-to/lose-quorum-and-recover.md}}]
      - {eval_time: 3m, alertname: BatonConductorDown}
      - eval_time: 7m
        alertname: BatonConductorDown
        exp_alerts: [{exp_labels: {severity: warning}, exp_annotations: {summary: "1 conductors are down. Others manage their nodes.", runbook: docs/how-to/replace-a-dead-conductor.md}}]
      - eval_time: 8m
        alertname: BatonNodesWithoutConductor
        exp_alerts: [{exp_labels: {severity: critical}, exp_annotations: {summary: "4 nodes have no conductor. Check the conductor group and the driver of each node.", runbook: docs/how-to/replace-a-dead-conductor.md}}]
      - eval_time: 12m
        alertname: BatonStalePowerStates
        exp_alerts: [{exp_labels: {severity: warning}, exp_annotations: {summary: "3 nodes have an old power state.", runbook: docs/explanation/power-sync.md}}]
      - eval_time: 12m
        alertname: BatonManyBmcsFail
        exp_alerts: [{exp_labels: {severity: warning}, exp_annotations: {summary: "40 BMCs do not respond or refuse the login. Look for a common cause: network, password, firmware.", runbook: docs/reference/bad-bmcs.md}}]
      - eval_time: 8m
        alertname: BatonNovaNotInformed
        exp_alerts: [{exp_labels: {severity: warning}, exp_annotations: {summary: "Nova has not received power events for more than five minutes.", runbook: docs/explanation/compute-events.md}}]
  # All conductors are gone, or Prometheus does not reach them.
  - interval: 1m
    input_series:
      - {series: 'baton_cluster_has_leader{instance="c1"}', values: "1 1 _x20"}
      - {series: 'baton_nodes{provision_state="clean failed"}', values: "0 0 7x12"}
    alert_rule_test:
      - {eval_time: 1m, alertname: BatonSilent}
      - eval_time: 12m
        alertname: BatonSilent
        exp_alerts: [{exp_labels: {severity: critical}, exp_annotations: {summary: "No conductor answers Prometheus. Nothing is known of the machines.", runbook: docs/how-to/lose-quorum-and-recover.md}}]
  # Each conductor counts all nodes. A warning, or a part that is bad for one power sync, raises no alert.
  - interval: 1m
    input_series:
      - {series: 'baton_nodes_unhealthy{health="Warning",instance="c1"}', values: "9x20"}
      - {series: 'baton_nodes_unhealthy{health="Critical",instance="c1"}', values: "0 1 1 0 2x16"}
      - {series: 'baton_nodes_unhealthy{health="Critical",instance="c2"}', values: "0 1 1 0 2x16"}
    alert_rule_test:
      - {eval_time: 7m, alertname: BatonHardwareCritical}
      - eval_time: 10m
        alertname: BatonHardwareCritical
        exp_alerts: [{exp_labels: {severity: warning}, exp_annotations: {summary: "2 machines report critical hardware. `baton status` names them.", runbook: docs/how-to/health.md}}]
  # What runs out, and work that fails.
  - interval: 1m
    input_series:
      - {series: 'baton_certificate_expiry_timestamp_seconds{instance="c1"}', values: "2592300x40"}
      - {series: 'baton_disk_available_bytes{instance="c1"}', values: "2147483648x10 1000000000x30"}
      - {series: 'baton_nodes{provision_state="clean failed"}', values: "0x20 7x20"}
      - {series: 'baton_nodes{provision_state="deploy failed"}', values: "0x20 7x20"}
    alert_rule_test:
      - {eval_time: 4m, alertname: BatonCertificateExpires}
      - eval_time: 6m
        alertname: BatonCertificateExpires
        exp_alerts: [{exp_labels: {severity: warning, instance: c1}, exp_annotations: {summary: "A certificate of this conductor expires within 30 days. Replace its files, which needs no restart.", runbook: docs/how-to/create-a-cluster.md}}]
      - {eval_time: 12m, alertname: BatonDiskFills}
      - eval_time: 20m
        alertname: BatonDiskFills
        exp_alerts: [{exp_labels: {severity: critical, instance: c1}, exp_annotations: {summary: "The disk of this conductor has less than 1.5 GiB free. The conductor stops when it cannot write.", runbook: docs/reference/capacity.md}}]
      - {eval_time: 19m, alertname: BatonCleaningsFail}
      - eval_time: 35m
        alertname: BatonCleaningsFail
        exp_alerts: [{exp_labels: {severity: warning}, exp_annotations: {summary: "7 more nodes than half an hour ago could not be cleaned or inspected.", runbook: docs/how-to/deployment.md}}]
      - eval_time: 35m
        alertname: BatonDeploymentsFail
        exp_alerts: [{exp_labels: {severity: warning}, exp_annotations: {summary: "7 more nodes than half an hour ago are in the state `deploy failed`.", runbook: docs/how-to/deployment.md}}]
  - interval: 1m
    input_series:
      - {series: 'baton_rollouts_stopped{instance="c1"}', values: "0 0 2x5 0x5"}
      - {series: 'baton_rollouts_stopped{instance="c2"}', values: "0 0 2x5 0x5"}
    alert_rule_test:
      - {eval_time: 1m, alertname: BatonRolloutStopped}
      - eval_time: 4m
        alertname: BatonRolloutStopped
        exp_alerts: [{exp_labels: {severity: warning}, exp_annotations: {summary: "Failures have stopped 2 rollouts. `baton rollout` lists them; resume or cancel each.", runbook: docs/how-to/baselines.md}}]
      - {eval_time: 10m, alertname: BatonRolloutStopped}

  # Machines that wait for a decision. During a hold, those of the hold raise no alert.
  - interval: 1m
    input_series:
      - {series: 'baton_nodes_held{reason="brake",instance="c1"}', values: "0 0 35x20"}
      - {series: 'baton_nodes_held{reason="brake",instance="c2"}', values: "0 0 35x20"}
      - {series: 'baton_nodes_held{reason="outage",instance="c1"}', values: "0 0 12x20"}
      - {series: 'baton_nodes_held{reason="fault",instance="c1"}', values: "0 0 2x20"}
      - {series: 'baton_nodes_held{reason="repeated",instance="c1"}', values: "0 0 3x20"}
      - {series: 'baton_nodes_held{reason="restore",instance="c1"}', values: "0 0 6x20"}
      - {series: 'baton_nodes_held{reason="hold",instance="c1"}', values: "0 40x800"}
      - {series: 'baton_power_corrections_held{instance="c1"}', values: "1x750 0x50"}
    alert_rule_test:
      - {eval_time: 1m, alertname: BatonCorrectionsBraked}
      - eval_time: 4m
        alertname: BatonCorrectionsBraked
        exp_alerts: [{exp_labels: {severity: critical}, exp_annotations: {summary: "35 machines have changed their power state at once. Power sync leaves them so until an operator decides.", runbook: docs/how-to/power-outage.md}}]
      - {eval_time: 1m, alertname: BatonMachinesOffAfterOutage}
      - eval_time: 4m
        alertname: BatonMachinesOffAfterOutage
        exp_alerts: [{exp_labels: {severity: critical}, exp_annotations: {summary: "12 machines ran before a power outage, and are off. `baton corrections resume` starts them.", runbook: docs/how-to/power-outage.md}}]
      - {eval_time: 1m, alertname: BatonMachinesOffWithFault}
      - eval_time: 4m
        alertname: BatonMachinesOffWithFault
        exp_alerts: [{exp_labels: {severity: warning}, exp_annotations: {summary: "2 machines are not started because of a hardware fault. `baton corrections` shows it.", runbook: docs/how-to/power-outage.md}}]
      - {eval_time: 1m, alertname: BatonMachinesKeepGoingOff}
      - eval_time: 4m
        alertname: BatonMachinesKeepGoingOff
        exp_alerts: [{exp_labels: {severity: warning}, exp_annotations: {summary: "3 machines have gone off three times within an hour, and stay off. They may overheat.", runbook: docs/how-to/power-outage.md}}]
      - {eval_time: 4m, alertname: BatonRestoredMachinesWait}
      - eval_time: 8m
        alertname: BatonRestoredMachinesWait
        exp_alerts: [{exp_labels: {severity: warning}, exp_annotations: {summary: "6 machines were free in the restored backup, and may be in use now.", runbook: docs/how-to/backup.md}}]
      - {eval_time: 11h, alertname: BatonCorrectionsHeldLong}
      - eval_time: 730m
        alertname: BatonCorrectionsHeldLong
        exp_alerts: [{exp_labels: {severity: warning}, exp_annotations: {summary: "Power corrections have been held for 12 hours. `baton corrections resume` ends the hold.", runbook: docs/how-to/planned-shutdown.md}}]
      - {eval_time: 730m, alertname: BatonMachinesLeftAfterHold}
      - eval_time: 760m
        alertname: BatonMachinesLeftAfterHold
        exp_alerts: [{exp_labels: {severity: warning}, exp_annotations: {summary: "The hold on corrections has ended, and 40 machines still wait for a decision.", runbook: docs/how-to/planned-shutdown.md}}]
  # One conductor is healthy for ten minutes, and then has every problem.
  - interval: 1m
    input_series:
      - {series: 'baton_conductor_impaired', values: "0x9 1x30"}
      - {series: 'baton_store_sync_seconds', values: "0.01x9 1.2x30"}
      - {series: 'baton_cluster_elections_total', values: "3x9 4+1x30"}
      - {series: 'baton_cluster_sessions_lost_total', values: "0x9 1+1x30"}
      - {series: 'baton_cluster_lag_entries', values: "3x9 500x30"}
      - {series: 'baton_cluster_round_trip_seconds{peer="c2"}', values: "0.016x9 0.07x30"}
      - {series: 'baton_clock_offset_seconds', values: "0x9 -7200x30"}
      - {series: 'baton_store_unreserved_bytes', values: "1e9x9 9e9x30"}
      - {series: 'baton_disk_available_bytes', values: "4e9x40"}
      - {series: 'baton_store_records_bytes', values: "7e8x9 9e8x30"}
      - {series: 'baton_store_quota_bytes', values: "1e9x40"}
      - {series: 'baton_store_repairs_total', values: "0x9 1x30"}
      - {series: 'baton_store_damaged_fields', values: "0x9 1x30"}
      - {series: 'baton_memory_bytes', values: "1e9x9 3.8e9x30"}
      - {series: 'baton_memory_limit_bytes', values: "4e9x40"}
      - {series: 'baton_open_files', values: "100x9 800x30"}
      - {series: 'baton_open_files_limit', values: "1024x40"}
    alert_rule_test:
      - {eval_time: 9m, alertname: BatonConductorImpaired}
      - eval_time: 25m
        alertname: BatonConductorImpaired
        exp_alerts: [{exp_labels: {severity: critical}, exp_annotations: {summary: "This conductor runs, but cannot serve nodes. `baton status` names the cause.", runbook: docs/how-to/half-broken-conductors.md}}]
      - {eval_time: 9m, alertname: BatonSlowDisk}
      - eval_time: 25m
        alertname: BatonSlowDisk
        exp_alerts: [{exp_labels: {severity: warning}, exp_annotations: {summary: "Writes to the store of this conductor take more than 100 ms.", runbook: docs/how-to/half-broken-conductors.md}}]
      - {eval_time: 9m, alertname: BatonManyElections}
      - eval_time: 25m
        alertname: BatonManyElections
        exp_alerts: [{exp_labels: {severity: warning}, exp_annotations: {summary: "The leader has changed more than four times in 15 minutes. Check the network, the disks and the CPUs.", runbook: docs/how-to/half-broken-conductors.md}}]
      - {eval_time: 9m, alertname: BatonConductorFlaps}
      - eval_time: 25m
        alertname: BatonConductorFlaps
        exp_alerts: [{exp_labels: {severity: warning}, exp_annotations: {summary: "This conductor has lost its session more than twice in 15 minutes.", runbook: docs/how-to/half-broken-conductors.md}}]
      - {eval_time: 9m, alertname: BatonConductorLags}
      - eval_time: 25m
        alertname: BatonConductorLags
        exp_alerts: [{exp_labels: {severity: warning}, exp_annotations: {summary: "This conductor is more than 100 log entries behind.", runbook: docs/how-to/half-broken-conductors.md}}]
      - {eval_time: 9m, alertname: BatonLongRoundTrip}
      - eval_time: 25m
        alertname: BatonLongRoundTrip
        exp_alerts: [{exp_labels: {severity: warning}, exp_annotations: {summary: "A round trip to another conductor takes more than the 50 ms that the default timers allow.", runbook: docs/how-to/half-broken-conductors.md}}]
      - {eval_time: 9m, alertname: BatonClockWrong}
      - eval_time: 25m
        alertname: BatonClockWrong
        exp_alerts: [{exp_labels: {severity: warning}, exp_annotations: {summary: "The clock of this host differs from the other conductors' clocks.", runbook: docs/how-to/half-broken-conductors.md}}]
      - {eval_time: 9m, alertname: BatonStoreTooLarge}
      - eval_time: 25m
        alertname: BatonStoreTooLarge
        exp_alerts: [{exp_labels: {severity: critical}, exp_annotations: {summary: "This conductor could start again only read-only, because its disk has no room for the copy that a start makes.", runbook: docs/reference/capacity.md}}]
      - {eval_time: 9m, alertname: BatonQuotaFills}
      - eval_time: 25m
        alertname: BatonQuotaFills
        exp_alerts: [{exp_labels: {severity: warning}, exp_annotations: {summary: "The records take over 70 % of this conductor's quota. At 100 %, requests that add data are refused.", runbook: docs/how-to/disk-faults.md}}]
      - {eval_time: 9m, alertname: BatonDiskDamage}
      - eval_time: 25m
        alertname: BatonDiskDamage
        exp_alerts: [{exp_labels: {severity: warning}, exp_annotations: {summary: "This conductor has repaired damaged data. Check its disk.", runbook: docs/how-to/disk-faults.md}}]
      - {eval_time: 9m, alertname: BatonFieldDamaged}
      - eval_time: 25m
        alertname: BatonFieldDamaged
        exp_alerts: [{exp_labels: {severity: critical}, exp_annotations: {summary: "Data is damaged, and no other conductor has supplied a good copy. `baton status` names the node.", runbook: docs/how-to/disk-faults.md}}]
      - {eval_time: 9m, alertname: BatonMemoryFills}
      - eval_time: 25m
        alertname: BatonMemoryFills
        exp_alerts: [{exp_labels: {severity: warning}, exp_annotations: {summary: "This conductor uses more than 85 % of its memory.", runbook: docs/reference/capacity.md}}]
      - {eval_time: 9m, alertname: BatonOpenFilesRunOut}
      - eval_time: 25m
        alertname: BatonOpenFilesRunOut
        exp_alerts: [{exp_labels: {severity: warning}, exp_annotations: {summary: "This conductor uses more than 70 % of its file descriptors.", runbook: docs/reference/capacity.md}}]

  - interval: 1m
    input_series:
      - {series: 'baton_cluster_elections_total', values: "3x19 7x20"}
      - {series: 'baton_cluster_sessions_lost_total', values: "1x19 3x20"}
    alert_rule_test:
      - {eval_time: 25m, alertname: BatonManyElections}
      - {eval_time: 25m, alertname: BatonConductorFlaps}
