//! Assigns the local TCP and UDP ports of `baton dev`.
//!
//! Each conductor has a "row" of ten consecutive ports. No service listens on the last port of a
//! row: this process keeps that port bound as a lock while the cluster runs. If two `baton dev`
//! processes start at the same moment, only one of them can bind that port, and so only one uses
//! the row.

use std::net::{Ipv4Addr, TcpListener, UdpSocket};

/// Number of ports of each conductor, starting at its API port. The simulators use some ports in
/// the first conductor's row.
const ROW: u16 = 10;

/// The IPMI and Redfish ports of the simulated BMCs when the API has its default port.
const USUAL_BMCS: (u16, u16) = (6230, 8443);

/// Start of the range that is searched for free ports. The range ends below 32768, where Linux
/// begins to assign ports to outgoing connections (`ip_local_port_range`).
const FREE_FROM: u16 = 18_000;
const FREE_ROWS: u16 = 1400;

/// The reserved ports of one `baton dev` cluster.
#[derive(Debug)]
pub(super) struct Ports {
    first: u16,
    conductors: u8,
    bmcs: (u16, u16),
    _held: Vec<TcpListener>,
}

impl Ports {
    /// The default port of the first conductor's API, the same as Ironic's.
    pub(super) const USUAL: u16 = 6385;

    /// Reserves consecutive ports, starting at `first`. `Some(0)` selects any free ports. `None`
    /// selects the default ports, or any free ports if the defaults are in use.
    pub(super) fn choose(first: Option<u16>, conductors: u8) -> Option<Self> {
        match first {
            None => Self::take(Self::USUAL, conductors).or_else(|| Self::free(conductors)),
            Some(0) => Self::free(conductors),
            Some(first) => Self::take(first, conductors),
        }
    }

    fn free(conductors: u8) -> Option<Self> {
        // Clusters that start at the same time begin their search at different rows.
        let offset = u16::try_from(std::process::id() % u32::from(FREE_ROWS)).unwrap_or(0);
        (0..FREE_ROWS)
            .map(|row| FREE_FROM + (offset + row) % FREE_ROWS * ROW)
            .find_map(|first| Self::take(first, conductors))
    }

    /// Reserves the rows from `first` on, if all their ports are free.
    fn take(first: u16, conductors: u8) -> Option<Self> {
        let end = first.checked_add(ROW * u16::from(conductors))?;
        let held = (first..end)
            .step_by(ROW.into())
            .map(|row| TcpListener::bind((Ipv4Addr::LOCALHOST, row + ROW - 1)));
        let held: Result<Vec<_>, _> = held.collect();
        let held = held.ok()?;
        let carries = |port: &u16| !(port - first + 1).is_multiple_of(ROW);
        if !(first..end).filter(carries).all(is_free) {
            return None;
        }
        let (ipmi, redfish) = USUAL_BMCS;
        let bmcs = if first == Self::USUAL && is_free(ipmi) && is_free(redfish) {
            USUAL_BMCS
        } else {
            (first + 6, first + 7)
        };
        Some(Self {
            first,
            conductors,
            bmcs,
            _held: held,
        })
    }

    /// Whether these are the default ports, which the documentation names.
    pub(super) const fn are_usual(&self) -> bool {
        self.first == Self::USUAL
    }

    pub(super) fn conductors(&self) -> impl Iterator<Item = u8> + use<> {
        1..=self.conductors
    }

    pub(super) const fn api(&self, conductor: u8) -> u16 {
        self.first + ROW * (conductor as u16 - 1)
    }

    pub(super) const fn admin(&self, conductor: u8) -> u16 {
        self.api(conductor) + 1
    }

    pub(super) const fn peers(&self, conductor: u8) -> u16 {
        self.api(conductor) + 2
    }

    /// The port of the file server from which machines boot.
    pub(super) const fn files(&self, conductor: u8) -> u16 {
        self.api(conductor) + 3
    }

    pub(super) const fn control(&self) -> u16 {
        self.first + 5
    }

    /// The IPMI port and the Redfish port of the simulated BMCs.
    pub(super) const fn bmcs(&self) -> (u16, u16) {
        self.bmcs
    }

    /// The port at which the conductors expect the compute service.
    pub(super) const fn compute(&self) -> u16 {
        self.first + 8
    }

    pub(super) fn describe(&self, conductor: u8) -> String {
        format!(
            "API http://127.0.0.1:{}  admin http://127.0.0.1:{}  peers 127.0.0.1:{}",
            self.api(conductor),
            self.admin(conductor),
            self.peers(conductor)
        )
    }
}

/// Whether `port` is free for TCP and UDP on all addresses.
fn is_free(port: u16) -> bool {
    let any = (Ipv4Addr::UNSPECIFIED, port);
    TcpListener::bind(any).is_ok() && UdpSocket::bind(any).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clusters_that_start_together_never_share_a_port() {
        let clusters: Vec<Ports> = std::thread::scope(|threads| {
            let started: Vec<_> = (0..8)
                .map(|_| threads.spawn(|| Ports::choose(Some(0), 3).unwrap()))
                .collect();
            started.into_iter().map(|one| one.join().unwrap()).collect()
        });
        let mut firsts: Vec<u16> = clusters.iter().map(|ports| ports.first).collect();
        firsts.sort_unstable();
        assert!(
            firsts.windows(2).all(|two| two[1] - two[0] >= 3 * ROW),
            "{firsts:?}"
        );
        let taken = clusters[0].first;
        assert!(Ports::choose(Some(taken + ROW), 1).is_none());
        drop(clusters);
        assert!(Ports::choose(Some(taken), 3).is_some());
    }
}
