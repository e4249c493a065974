//! Value types of configuration options that are written in a special notation.

use super::{Kind, Misfit, Raw, Seconds, not_a};
use baton_model::ids::ConductorId;
use std::ops::Range;
use std::time::Duration;

/// How long one call to an interface of `fake-hardware` takes. The delay is either fixed, or random
/// between `shortest` and `longest` with a triangular distribution that peaks at `shortest`.
/// Source: Ironic `ironic/drivers/modules/fake.py` (`parse_sleep_range`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct FakeDelay {
    /// The shortest delay, and the likeliest.
    pub shortest: Duration,
    /// The longest delay; equal to `shortest` when it is fixed.
    pub longest: Duration,
}

impl Kind for FakeDelay {
    type Type = Self;
    fn describe() -> String {
        "delay in seconds: \"n\", or \"a,b\" for a random one between a and b".into()
    }
    fn read(raw: &Raw) -> Result<Self, Misfit> {
        let Raw::Text(text) = raw else {
            let fixed = Seconds::read(raw).map_err(|_| not_a::<Self>())?;
            return Ok(Self {
                shortest: fixed,
                longest: fixed,
            });
        };
        let bound =
            |part: &str| Seconds::read(&Seconds::from_text(part)).map_err(|_| not_a::<Self>());
        let (shortest, longest) = match text.split_once(',') {
            Some((shortest, longest)) => (bound(shortest)?, bound(longest)?),
            None => (bound(text)?, bound(text)?),
        };
        if longest < shortest {
            return Err(Misfit(
                "has the longer delay first: write the shorter one first".into(),
            ));
        }
        Ok(Self { shortest, longest })
    }
    fn write(value: &Self) -> Raw {
        let (shortest, longest) = (
            Seconds::write(&value.shortest),
            Seconds::write(&value.longest),
        );
        let fixed = value.shortest == value.longest;
        Raw::Text(if fixed {
            shortest.to_string()
        } else {
            format!("{shortest},{longest}")
        })
    }
}

/// An address to connect to, with a host name or an IP address: `rack1.example:6387`,
/// `[fd00::1]:6387`.
pub enum HostPort {}

impl Kind for HostPort {
    type Type = String;
    fn describe() -> String {
        "address `host:port`".into()
    }
    fn read(raw: &Raw) -> Result<String, Misfit> {
        let Raw::Text(text) = raw else {
            return Err(not_a::<Self>());
        };
        let (host, port) = text.rsplit_once(':').ok_or_else(not_a::<Self>)?;
        let bare_v6 = host.contains(':') && !(host.starts_with('[') && host.ends_with(']'));
        let port_fits = port.parse::<u16>().is_ok_and(|port| port != 0);
        let host_fits = !host.is_empty() && !bare_v6 && !host.contains(char::is_whitespace);
        if host_fits && port_fits {
            Ok(text.clone())
        } else {
            Err(not_a::<Self>())
        }
    }
    fn write(value: &String) -> Raw {
        Raw::Text(value.clone())
    }
}

/// A range of TCP ports, written `10000:20000`. As in Ironic, the end is exclusive.
pub enum PortRange {}

impl Kind for PortRange {
    type Type = Range<u16>;
    fn describe() -> String {
        "port range `start:stop`, with start below stop".into()
    }
    fn read(raw: &Raw) -> Result<Range<u16>, Misfit> {
        let Raw::Text(text) = raw else {
            return Err(not_a::<Self>());
        };
        let ends = text.split_once(':');
        let ports: Option<Range<u16>> =
            ends.and_then(|(start, stop)| Some(start.parse().ok()?..stop.parse().ok()?));
        ports
            .filter(|ports| ports.start > 0 && !ports.is_empty())
            .ok_or_else(not_a::<Self>)
    }
    fn write(value: &Range<u16>) -> Raw {
        Raw::Text(format!("{}:{}", value.start, value.end))
    }
}

/// An initial member of a new cluster, written `ID@HOST:PORT`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    /// Its conductor id.
    pub id: ConductorId,
    /// The address at which the other members reach it, `host:port`.
    pub address: String,
}

impl Kind for Peer {
    type Type = Self;
    fn describe() -> String {
        "peer `id@host:port`".into()
    }
    fn read(raw: &Raw) -> Result<Self, Misfit> {
        let Raw::Text(text) = raw else {
            return Err(not_a::<Self>());
        };
        let (id, address) = text.split_once('@').ok_or_else(not_a::<Self>)?;
        let id = id
            .parse()
            .ok()
            .filter(|id| *id > 0)
            .ok_or_else(not_a::<Self>)?;
        let address = HostPort::read(&Raw::from(address)).map_err(|_| not_a::<Self>())?;
        Ok(Self {
            id: ConductorId(id),
            address,
        })
    }
    fn write(value: &Self) -> Raw {
        Raw::Text(format!("{}@{}", value.id, value.address))
    }
}

/// The name of a conductor group: letters, digits, `_`, `-` and `.`, converted to lower case.
/// Sources: Ironic's `ironic/common/args.py`, and the pattern `^[a-zA-Z0-9_\-\.]*$` in its API
/// schema.
pub enum Group {}

impl Kind for Group {
    type Type = String;
    fn describe() -> String {
        "group name (letters, digits, `_`, `-`, `.`)".into()
    }
    fn read(raw: &Raw) -> Result<String, Misfit> {
        let Raw::Text(text) = raw else {
            return Err(not_a::<Self>());
        };
        let fits = text
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || matches!(c, '_' | '-' | '.'));
        if fits {
            Ok(text.to_ascii_lowercase())
        } else {
            Err(not_a::<Self>())
        }
    }
    fn write(value: &String) -> Raw {
        Raw::Text(value.clone())
    }
}
