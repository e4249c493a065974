//! `[sync_pool]`: limits and rates of the calls to BMCs.

use crate::option::kinds::Seconds;
use crate::option::section::section;

section! {
    /// The sync pool, which schedules all calls to BMCs: limits, rates, and what happens to BMCs
    /// that do not respond.
    pub struct SyncPoolSection in "sync_pool";
    fixed because "the sync pool is created when the conductor starts";

    /// Maximum number of concurrent BMC calls. baton adapts the actual limit to the network. The
    /// initial limit is 16 times `conductor.sync_power_state_workers`.
    in_flight_max: u32 = 2048, ours, live, range(1, 100_000);
    /// Number of concurrent BMC calls that baton always allows, even if the network loses packets.
    in_flight_min: u32 = 8, ours, live, range(1, 10_000);
    /// Number of additional concurrent BMC calls that are reserved for requests of API users when
    /// the limit of concurrent calls is reached.
    user_reserve: u32 = 16, ours, live, max(10_000);
    /// Maximum number of concurrent BMC calls in one address block: the BMC addresses with a common
    /// prefix, usually those of one rack. One BMC never gets more than one call at a time.
    in_flight_per_block: u32 = 64, ours, live, range(1, 100_000);
    /// Maximum number of concurrent calls to BMCs that did not respond to the last call. These
    /// calls do not count towards `in_flight_max`.
    suspects_max: u32 = 512, ours, live, range(1, 100_000);
    /// Maximum number of concurrent calls in one address block to BMCs that did not respond to the
    /// last call.
    /// The reads for an emergency stop, a lockout or a fence do not count.
    suspects_per_block: u32 = 16, ours, live, range(1, 100_000);
    /// Prefix length of an IPv4 address block.
    block_prefix_ipv4: u8 = 24, ours, range(8, 32);
    /// Prefix length of an IPv6 address block.
    block_prefix_ipv6: u8 = 64, ours, range(16, 128);
    /// Maximum number of packets per second to all BMCs. 100,000 small packets per second use a
    /// tenth of a 1 Gbit/s link. That rate lets a conductor read 10,000 machines in about a second
    /// after it has taken them over from another conductor. Set a lower value for a slower link.
    packets_per_second: u32 = 100_000, ours, live, range(10, 10_000_000);
    /// Timeout of a power state read from a BMC whose speed is not known yet; three times as long
    /// if an API user waits for the result. Later reads have a timeout that baton derives from the
    /// BMC's measured speed.
    read_timeout: Seconds = 5, ours, live, range(1, 60);
    /// Minimum of the read timeout that baton derives from a BMC's measured speed.
    read_timeout_min: Seconds = 2, ours, live, range(1, 60);
    /// Maximum of the read timeout that baton derives from a BMC's measured speed; twice as long if
    /// baton has to log in first. A BMC that needs longer counts as not responding.
    read_timeout_max: Seconds = 15, ours, live, range(1, 300);
    /// Number of calls without response after which the circuit breaker of a BMC opens. baton then
    /// sends that BMC only an occasional call (a probe) to find out whether it responds again.
    breaker_failures: u32 = 3, ours, live, range(1, 100);
    /// Delay before the first probe. It doubles after each probe without response.
    breaker_open: Seconds = 10, ours, live, range(1, 3600);
    /// Maximum delay between two probes. Keep it below `conductor.power_failure_recovery_interval`,
    /// so that each recovery attempt calls the BMC.
    breaker_open_max: Seconds = 120, ours, live, range(1, 3600);
    /// How long baton does not call a BMC that has refused a login. The reason is that many BMCs
    /// lock the account for some minutes after failed logins, and each new attempt extends that
    /// lockout. baton tries to log in earlier if the password has worked before, if the credentials
    /// change, if the node leaves maintenance, or if an API user makes a request. Even then, baton
    /// causes at most three refused logins per BMC within this time, and at most two within a
    /// twelfth of this time (75 s by default), apart from the first try of a new password.
    auth_breaker_open: Seconds = 900, ours, live, range(1, 86_400);
    /// Maximum number of BMC calls that wait in the queue.
    queue_max: u32 = 1_048_576, ours, live, range(100, 10_000_000);
}
