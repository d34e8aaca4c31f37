//! Finds unused TCP ports on loopback.
//!
//! A member binds its ports some time after they were chosen, and again after each restart, so nothing else may take
//! them meanwhile. They lie below the ephemeral range, where outgoing connections get theirs. A process reserves a block
//! of them until it exits, by binding an abstract Unix socket that is named after the block.

use std::{
    net::TcpListener,
    ops::Range,
    os::{
        linux::net::SocketAddrExt,
        unix::net::{SocketAddr, UnixDatagram},
    },
    process,
    sync::{Mutex, PoisonError},
};

/// The start of Linux's default range of ephemeral ports.
pub const EPHEMERAL: u16 = 32_768;
/// The lowest port that is handed out.
const FIRST: u16 = 10_000;
/// The ports in a block. A reservation holds a file descriptor, so there is not one for each port.
const BLOCK_PORTS: u16 = 100;
/// The number of blocks. They end at port 21,000, where the fixed ports of the suites begin.
const BLOCKS: u16 = 110;

struct Reserved {
    sockets: Vec<UnixDatagram>,
    /// The ports of the last block that have not been handed out.
    unused: Range<u16>,
}

static RESERVED: Mutex<Reserved> = Mutex::new(Reserved { sockets: Vec::new(), unused: 0..0 });

/// Returns `N` unused ports.
pub fn free<const N: usize>() -> [u16; N] {
    [(); N].map(|()| free_range(1))
}

/// Returns the first of `count` consecutive unused ports.
///
/// # Panics
/// No block has that many.
pub fn free_range(count: u16) -> u16 {
    assert!(count <= BLOCK_PORTS, "at most {BLOCK_PORTS} consecutive ports");
    let mut reserved = RESERVED.lock().unwrap_or_else(PoisonError::into_inner);
    // Each turn uses up a port or a block.
    loop {
        let first = reserved.unused.start;
        if first + count > reserved.unused.end {
            let (socket, block) = reserve_block().expect("a free block of ports");
            reserved.sockets.push(socket);
            reserved.unused = block;
            continue;
        }
        let taken = (first..first + count).find(|port| TcpListener::bind(("127.0.0.1", *port)).is_err());
        reserved.unused.start = taken.map_or(first + count, |port| port + 1);
        if taken.is_none() {
            return first;
        }
    }
}

/// The search starts at a block derived from the process ID, so that successive runs seldom use the same ports.
fn reserve_block() -> Option<(UnixDatagram, Range<u16>)> {
    let start = (process::id() % u32::from(BLOCKS)) as u16;
    (start..start + BLOCKS).find_map(|block| {
        let first = FIRST + block % BLOCKS * BLOCK_PORTS;
        let name = SocketAddr::from_abstract_name(format!("quorate-kit-ports-{first}")).ok()?;
        Some((UnixDatagram::bind_addr(&name).ok()?, first..first + BLOCK_PORTS))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn no_port_is_handed_out_twice() {
        let mut ports: Vec<u16> = free::<150>().into();
        let first = free_range(60);
        ports.extend(first..first + 60);
        assert_eq!(ports.iter().collect::<BTreeSet<_>>().len(), 210);
        assert!(ports.iter().all(|port| *port < EPHEMERAL));
    }
}
