//! `baton-load delay MICROSECONDS FROM:TO...`: forwards TCP connections between ports of 127.0.0.1,
//! and delays the data in each direction. Unlike `tc netem`, it needs neither root nor a module.

#![expect(
    clippy::disallowed_methods,
    reason = "Tokio's timers round up to milliseconds, which would double the delay"
)]

use anyhow::Context as _;
use std::io::{self, Read as _, Write as _};
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::sync::mpsc::sync_channel;
use std::thread;
use std::time::{Duration, Instant};

/// With these, 4 MiB can be on their way: more than a link of 25 Gbit/s carries in a millisecond.
const READ_BYTES: usize = 64 << 10;
const READS_QUEUED: usize = 64;

/// Runs until the process is killed.
pub(crate) fn run(arguments: &[String]) -> anyhow::Result<()> {
    const USAGE: &str = "usage: baton-load delay MICROSECONDS FROM:TO...";
    let (delay, pairs) = arguments.split_first().context(USAGE)?;
    let delay = Duration::from_micros(delay.parse().context(USAGE)?);
    for pair in pairs {
        let (from, to) = pair.split_once(':').context(USAGE)?;
        let (from, to) = (from.parse().context(USAGE)?, to.parse().context(USAGE)?);
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, from));
        let listener = listener.with_context(|| format!("port {from}"))?;
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                // The client of a server that is down sees its connection closed.
                connect(client, to, delay).ok();
            }
        });
    }
    writeln!(io::stdout(), "ready")?;
    loop {
        thread::park();
    }
}

fn connect(client: TcpStream, port: u16, delay: Duration) -> io::Result<()> {
    let server = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
    forward(client.try_clone()?, server.try_clone()?, delay)?;
    forward(server, client, delay)
}

fn forward(mut from: TcpStream, mut to: TcpStream, delay: Duration) -> io::Result<()> {
    to.set_nodelay(true)?;
    let (sender, queue) = sync_channel(READS_QUEUED);
    thread::spawn(move || {
        let mut buffer = vec![0; READ_BYTES];
        while let Ok(length @ 1..) = from.read(&mut buffer) {
            let read = (Instant::now(), buffer[..length].to_vec());
            if sender.send(read).is_err() {
                break;
            }
        }
    });
    thread::spawn(move || {
        for (arrived, bytes) in queue {
            thread::sleep(delay.saturating_sub(arrived.elapsed()));
            if to.write_all(&bytes).is_err() {
                break;
            }
        }
        to.shutdown(Shutdown::Both).ok();
    });
    Ok(())
}
