//! Delays the traffic to a port, and limits its bandwidth.
//!
//! A link is a TCP relay, because not every kernel has netem. TCP's handshake and congestion control see no delay.

use crate::Member;
use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, mpsc};
use std::thread;
use std::time::{Duration, Instant};

/// The most bytes that a connection sends in one turn. At 10 Mbit/s, the others wait 13 ms for it.
const CHUNK_BYTES: usize = 16 << 10;
/// The chunks in flight in one direction of a connection: 4 MiB, Linux's largest send buffer by default.
const CHUNKS_MAX: usize = 256;
/// A thread that wakes up to this much too late loses no bandwidth.
const BURST: Duration = Duration::from_millis(10);

/// One direction, which all connections of a link share.
struct Direction {
    delay: Duration,
    /// The bytes a second, and the time until which they are spent.
    bandwidth: Mutex<Option<(u32, Instant)>>,
}

/// Dropping a link closes its port. Its connections end with their members.
pub struct Link {
    address: SocketAddr,
    directions: Option<Arc<[Arc<Direction>; 2]>>,
}

impl Link {
    /// Makes a member with plain HTTP advertise a relay that adds `delay` in each direction. Call
    /// [`crate::Cluster::introduce`] afterwards.
    pub fn before(member: &mut Member, delay: Duration) -> io::Result<Link> {
        let target: SocketAddr =
            member.peer_url().trim_start_matches("http://").parse().map_err(io::Error::other)?;
        let link = Link::new(TcpListener::bind("127.0.0.1:0")?, vec![target], delay)?;
        member.flags.push(format!("--listen-peer-urls=http://{target}"));
        member.peer_urls = vec![format!("http://{}", link.address)];
        Ok(link)
    }

    /// Passes the listener's connections to the targets in turn, and adds `delay` in each direction.
    pub fn new(listener: TcpListener, targets: Vec<SocketAddr>, delay: Duration) -> io::Result<Link> {
        let address = listener.local_addr()?;
        let directions =
            Arc::new([(); 2].map(|()| Arc::new(Direction { delay, bandwidth: Mutex::new(None) })));
        let shared = Arc::downgrade(&directions);
        thread::spawn(move || {
            for target in targets.iter().cycle() {
                let Ok((near, _)) = listener.accept() else { break };
                let Some(directions) = shared.upgrade() else { break };
                // If the member is down, its peer sees the connection close.
                _ = TcpStream::connect(target).and_then(|far| {
                    forward(near.try_clone()?, far.try_clone()?, directions[0].clone())?;
                    forward(far, near, directions[1].clone())
                });
            }
        });
        Ok(Link { address, directions: Some(directions) })
    }

    /// Limits each direction from now on.
    pub fn narrow(&self, bytes_per_second: u32) {
        for direction in self.directions.as_deref().into_iter().flatten() {
            *direction.bandwidth.lock().expect("no panic") = Some((bytes_per_second, Instant::now()));
        }
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.directions = None;
        // Wakes the accepting thread.
        _ = TcpStream::connect(self.address);
    }
}

impl Direction {
    /// Returns the time at which `length` more bytes have been sent.
    fn reserve(&self, length: usize) -> Instant {
        let now = Instant::now();
        let Some((rate, until)) = &mut *self.bandwidth.lock().expect("no panic") else { return now };
        *until = (*until).max(now - BURST) + Duration::from_secs(length as u64) / *rate;
        now.max(*until)
    }
}

fn forward(mut from: TcpStream, mut to: TcpStream, direction: Arc<Direction>) -> io::Result<()> {
    to.set_nodelay(true)?;
    let (sender, in_flight) = mpsc::sync_channel(CHUNKS_MAX);
    thread::spawn(move || {
        let mut chunk = [0; CHUNK_BYTES];
        while let Ok(length @ 1..) = from.read(&mut chunk) {
            let sent = direction.reserve(length);
            if sender.send((sent + direction.delay, chunk[..length].to_vec())).is_err() {
                break;
            }
            sleep_until(sent);
        }
    });
    thread::spawn(move || {
        let delivered = in_flight.iter().try_for_each(|(arrival, chunk)| {
            sleep_until(arrival);
            to.write_all(&chunk)
        });
        _ = to.shutdown(if delivered.is_ok() { Shutdown::Write } else { Shutdown::Both });
    });
    Ok(())
}

fn sleep_until(time: Instant) {
    thread::sleep(time.saturating_duration_since(Instant::now()));
}
