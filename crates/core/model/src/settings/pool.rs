//! The settings of the sync pool, with the reasons for their defaults. The pool schedules all calls
//! of a conductor to BMCs.
//!
//! Terms:
//! - A *job* is one call that was submitted to the pool.
//! - The *concurrency limit* on calls in flight adapts to how well the BMCs respond.
//! - A *suspect* BMC did not respond to its last call.
//! - An *address block* is a subnet of BMCs, which probably share a switch.
//! - After repeated timeouts, a BMC's *circuit breaker* opens. The BMC then gets only occasional
//!   calls, called *probes*.
//! - In a *takeover*, the conductor gets the nodes of a failed conductor and has to read them all
//!   at once.

use std::time::Duration;

/// The factor by which the timeout is multiplied for the first call to a BMC. That call makes four
/// requests to a Redfish BMC (service root, session, systems and power state), and a slow BMC takes
/// more than a second for each.
pub const FIRST_CONTACT: u32 = 3;

/// The rate limits and timeouts of the pool. The defaults suit management networks from a few racks
/// up to a million BMCs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PoolSettings {
    /// The concurrency limit after the conductor starts, and after a period in which no BMC
    /// responded. With 128 concurrent logins of 50 ms each, a takeover of 5,000 machines reads them
    /// all in two seconds. Each BMC gets only one call, so each switch port carries just a few
    /// packets.
    pub limit_initial: usize,
    /// The lowest concurrency limit. With 8 calls of 5 ms each, the pool still makes 1,600 reads a
    /// second.
    pub limit_min: usize,
    /// The highest concurrency limit. Reading 100,000 BMCs once a minute, at 300 ms each (slow
    /// Redfish), keeps 500 calls in flight. The default is four times that, to allow for a slower
    /// fleet. A call takes about 10 KiB of memory.
    pub limit_max: usize,
    /// Extra calls that may be in flight when the concurrency limit is reached, so that a person
    /// does not wait behind slow reads. They are reserved for users' jobs and for the jobs that
    /// `guard_every` lets through.
    pub user_reserve: usize,
    /// The limit of concurrent calls to suspect BMCs, in addition to the main limit. Such a call
    /// waits for seconds but causes little load. With 512 at a time and a timeout of 5 s, 10,000
    /// dead BMCs are probed in 100 s.
    pub suspects_max: usize,
    /// The limit of calls in flight per address block. At 64 calls of 5 ms each, the 254 BMCs of a
    /// /24 are read in 20 ms. More calls would only queue up at the switch that they share.
    pub block_max: usize,
    /// Calls to suspect BMCs in flight per address block, so that a dead rack is probed gently.
    pub block_suspects_max: usize,
    /// The limit of waiting jobs in total. A conductor manages up to a million nodes, each with
    /// one read waiting. The queue must hold these reads plus a burst of 10,000 requests.
    pub queue_max: usize,
    /// Jobs waiting per BMC. A node submits one job at a time, so 8 allows for a chassis with eight
    /// nodes behind one BMC.
    pub queue_per_bmc_max: usize,
    /// The limit of BMCs about which the pool keeps state. The default is twice the million that
    /// one conductor is meant for at most, and takes 500 MiB at the very worst.
    pub bmcs_max: usize,
    /// The limit of packets per second, as estimated with `packets_warm` and `packets_cold`.
    /// 100,000 small packets per second are 100 Mbit/s, a tenth of a gigabit uplink. On slower
    /// links, the concurrency limit adapts. A read that includes a login takes 12 packets, so the
    /// default allows about 8,000 such reads per second, as needed after a takeover.
    pub packets_per_second: u64,
    /// The burst size of the token bucket that enforces `packets_per_second`. The default is one
    /// second's worth, which a takeover needs. The concurrency limit still bounds the calls in
    /// flight.
    pub packets_burst: u64,
    /// Packets of a call within a BMC session: request and response.
    pub packets_warm: u64,
    /// Packets of a call that has to log in first: ten for RMCP+ (capabilities, open session, RAKP
    /// 1 to 4, privilege) and two for the call itself.
    pub packets_cold: u64,
    /// How long after a response the pool expects the BMC session to be still open. An idle IPMI
    /// session expires after 60 s (IPMI 2.0 §6.12.15), and baton's client closes the session ten
    /// seconds before that.
    pub warm_for: Duration,
    /// Least time between the end of one power command and the next one at the same IPMI BMC
    /// (`[ipmi]min_command_interval`, Ironic's default).
    pub write_interval: Duration,
    /// The least time between the end of a read and the next call to the same IPMI BMC. Ironic
    /// pauses between reads too, because each of its reads starts a new process and a new BMC
    /// session. baton reuses sessions, so its reads need no pause.
    pub read_interval: Duration,
    /// The timeout of a read at a BMC whose round-trip time has not been measured yet. For a user's
    /// job, which is usually the enrollment of a node, it is multiplied by [`FIRST_CONTACT`].
    pub read_timeout_initial: Duration,
    /// The lower bound for a read timeout that is derived from the BMC's measured round-trip time.
    /// It allows for three retransmissions.
    pub read_timeout_min: Duration,
    /// The lowest timeout of a read that begins with an IPMI login. If a packet of the login is
    /// lost, the login starts over after two seconds. The timeout allows for two such restarts.
    pub login_timeout_min: Duration,
    /// The upper bound for a read timeout that is derived from the BMC's measured round-trip time.
    /// It is doubled if the read begins with a login. A slower BMC counts as dead for power sync.
    pub read_timeout_max: Duration,
    /// The lowest timeout of a command: some BMCs respond only after the power has changed.
    pub write_timeout_min: Duration,
    /// The highest timeout of a command; see [`PoolSettings::write_timeout_min`].
    pub write_timeout_max: Duration,
    /// The timeout of a call that is slow in the BMC or takes many requests: virtual media, BIOS
    /// settings, an inspection. Ironic gives each single request 60 s, and a machine with 40 drives
    /// takes 150 requests.
    pub walk_timeout: Duration,
    /// The lowest timeout of a probe while the circuit breaker is open. A BMC that is known to be
    /// slower gets the timeout that is derived from its measured round-trip time.
    pub probe_timeout: Duration,
    /// A job with less time than this until its deadline is rejected, because its timeout would be
    /// meaningless.
    pub left_min: Duration,
    /// The number of consecutive timeouts that open the circuit breaker. A call sends its packet up
    /// to four times. At 5 % packet loss, all four are lost in 1 of 160,000 calls (0.05^4). So
    /// three timeouts in a row are practically never caused by packet loss.
    pub open_after: u32,
    /// The first backoff of an open breaker; it doubles with every failed probe.
    pub probe_backoff_min: Duration,
    /// The longest backoff of an open breaker, and so the longest time to notice a recovered BMC.
    /// It is below Ironic's `power_failure_recovery_interval` of 300 s, so a recovery read always
    /// reaches the BMC.
    pub probe_backoff_max: Duration,
    /// While a circuit breaker is open, a user's job can be let through as a probe. This is the
    /// minimum time between two such probes.
    pub user_probe_interval: Duration,
    /// How long refused credentials are not tried again. Common BMC lockouts last 5 to
    /// 10 minutes, and every login attempt restarts that period.
    pub auth_backoff: Duration,
    /// The pause after a "busy" response without `Retry-After`.
    pub busy_pause: Duration,
    /// Longest pause that a BMC may ask for.
    pub busy_pause_max: Duration,
    /// Keeps less urgent jobs from starving: one in every `guard_every` started jobs is a less
    /// urgent job, if any is waiting. With the default of 8, power sync still gets an eighth of the
    /// calls under a flood of users' requests. At 2,000 calls per second, that is 250 reads per
    /// second, or 100,000 nodes in 7 minutes.
    pub guard_every: u64,
    /// What was learned about a BMC is dropped after this long without a job.
    pub forget_after: Duration,
}

impl Default for PoolSettings {
    fn default() -> Self {
        Self {
            limit_initial: 128,
            limit_min: 8,
            limit_max: 2048,
            user_reserve: 16,
            suspects_max: 512,
            block_max: 64,
            block_suspects_max: 16,
            queue_max: 1 << 20,
            queue_per_bmc_max: 8,
            bmcs_max: 1 << 21,
            packets_per_second: 100_000,
            packets_burst: 100_000,
            packets_warm: 2,
            packets_cold: 12,
            warm_for: Duration::from_secs(50),
            write_interval: Duration::from_secs(5),
            read_interval: Duration::ZERO,
            read_timeout_initial: Duration::from_secs(5),
            read_timeout_min: Duration::from_secs(2),
            login_timeout_min: Duration::from_secs(5),
            read_timeout_max: Duration::from_secs(15),
            write_timeout_min: Duration::from_secs(10),
            write_timeout_max: Duration::from_secs(30),
            walk_timeout: Duration::from_secs(110),
            probe_timeout: Duration::from_secs(5),
            left_min: Duration::from_millis(250),
            open_after: 3,
            probe_backoff_min: Duration::from_secs(10),
            probe_backoff_max: Duration::from_secs(120),
            user_probe_interval: Duration::from_secs(5),
            auth_backoff: Duration::from_secs(900),
            busy_pause: Duration::from_secs(2),
            busy_pause_max: Duration::from_secs(60),
            guard_every: 8,
            forget_after: Duration::from_secs(3600),
        }
    }
}

impl PoolSettings {
    /// Returns the settings clamped to ranges in which the pool makes progress. The configuration
    /// is validated elsewhere; the clamping only keeps a mistake from stopping all calls to BMCs.
    #[must_use]
    pub fn clamped(mut self) -> Self {
        self.limit_min = self.limit_min.max(1);
        self.limit_max = self.limit_max.max(self.limit_min);
        self.limit_initial = self.limit_initial.clamp(self.limit_min, self.limit_max);
        self.suspects_max = self.suspects_max.max(1);
        self.block_max = self.block_max.max(1);
        self.block_suspects_max = self.block_suspects_max.max(1);
        self.queue_max = self.queue_max.max(1);
        self.queue_per_bmc_max = self.queue_per_bmc_max.max(1);
        self.bmcs_max = self.bmcs_max.max(1);
        self.packets_warm = self.packets_warm.max(1);
        self.packets_cold = self.packets_cold.max(self.packets_warm);
        self.packets_per_second = self.packets_per_second.max(1);
        self.packets_burst = self.packets_burst.max(self.packets_cold);
        self.read_timeout_min = self.read_timeout_min.max(self.left_min);
        self.read_timeout_max = self.read_timeout_max.max(self.read_timeout_min);
        self.write_timeout_max = self.write_timeout_max.max(self.write_timeout_min);
        self.probe_backoff_max = self.probe_backoff_max.max(self.probe_backoff_min);
        self.open_after = self.open_after.max(1);
        self.guard_every = self.guard_every.max(2);
        self
    }
}
