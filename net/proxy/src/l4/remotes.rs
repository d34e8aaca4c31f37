//! Selects a member for each connection, and tracks which members are reachable.
//!
//! Only the reachable members with the lowest SRV priority number are candidates. Members with an SRV weight are picked
//! at random in proportion to their weights; members with weight 0 are picked round-robin.

use client::{dial, srv::Target};
use link::tcp::Profile;
use notation::{GoDuration, os_error};
use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::Duration,
};
use tokio::{net::TcpStream, time::timeout};

/// How long a member may take to accept a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(20);

/// A failed attempt to connect to a member.
struct DialError {
    /// Go's message.
    text: String,
    /// The cause is on the gateway's own host, so the member may be reachable.
    is_local: bool,
}

/// Returns true if the gateway lacks descriptors, memory or a free source port.
fn is_local(error: &io::Error) -> bool {
    dial::is_shortage(error) || error.kind() == io::ErrorKind::AddrNotAvailable
}

#[derive(Debug)]
pub struct Remote {
    target: Target,
    address: String,
    inactive: AtomicBool,
}

impl Remote {
    pub fn new(target: Target) -> Remote {
        let address = match target.host.contains(':') {
            true => format!("[{}]:{}", target.host, target.port),
            false => format!("{}:{}", target.host, target.port),
        };
        Remote { target, address, inactive: AtomicBool::new(false) }
    }

    async fn connect(&self) -> Result<TcpStream, DialError> {
        let (reason, is_local) = match timeout(CONNECT_TIMEOUT, dial::tcp(&self.address, Profile::Go)).await {
            Ok(Ok(stream)) => return Ok(stream),
            Ok(Err(error)) => (format!("connect: {}", os_error(&error)), is_local(&error)),
            Err(_) => ("i/o timeout".to_owned(), false),
        };
        Err(DialError { text: format!("dial tcp {}: {reason}", self.address), is_local })
    }

    fn is_active(&self) -> bool {
        !self.inactive.load(Ordering::Relaxed)
    }

    async fn try_again(&self, interval: GoDuration) {
        let address = self.address.as_str();
        match self.connect().await {
            Ok(_) => {
                self.inactive.store(false, Ordering::Relaxed);
                log::info!(address; "activated");
            }
            Err(error) => {
                log::warn!(address, interval:% = interval, error = error.text;
                    "failed to activate endpoint (stay inactive for another interval)");
            }
        }
    }
}

#[derive(Debug)]
pub struct Remotes {
    all: Vec<Remote>,
    retry_delay: GoDuration,
    /// The place in `all` from which the next member of weight 0 is sought. So a client that leaves a frozen member gets
    /// another one, even if the active members have changed meanwhile.
    next: AtomicUsize,
}

impl Remotes {
    pub fn new(all: Vec<Remote>, retry_delay: GoDuration) -> Remotes {
        Remotes { all, retry_delay, next: AtomicUsize::new(0) }
    }

    pub fn addresses(&self) -> Vec<&str> {
        self.all.iter().map(|remote| remote.address.as_str()).collect()
    }

    /// Picks members until one accepts a connection, and marks each that is unreachable as inactive. Returns `None` once
    /// every active member has been tried.
    pub async fn connect(&self) -> Option<TcpStream> {
        let mut tried = Vec::new();
        while let Some(remote) = self.pick(&tried, |bound| fastrand::usize(..bound)) {
            let address = remote.address.as_str();
            match remote.connect().await {
                Ok(stream) => return Some(stream),
                Err(DialError { text, is_local: true }) => {
                    log::warn!(
                        address, error = text,
                        action = "raise LimitNOFILE, or find the client that leaks connections";
                        "failed to open a connection on this host; the endpoint stays active"
                    );
                }
                Err(DialError { text, is_local: false }) => {
                    remote.inactive.store(true, Ordering::Relaxed);
                    log::warn!(address, interval:% = self.retry_delay, error = text; "deactivated endpoint");
                }
            }
            tried.push(address);
        }
        None
    }

    /// Periodically reactivates the members that are reachable again.
    pub async fn retry_inactive(self: Arc<Self>) {
        loop {
            tokio::time::sleep(self.retry_delay.to_std()).await;
            for at in (0..self.all.len()).filter(|at| !self.all[*at].is_active()) {
                let remotes = Arc::clone(&self);
                crate::task::spawn(async move { remotes.all[at].try_again(remotes.retry_delay).await });
            }
        }
    }

    /// Picks an active member whose address is not in `tried`. `random_below(n)` must return a number below `n`.
    fn pick(&self, tried: &[&str], random_below: impl Fn(usize) -> usize) -> Option<&Remote> {
        let active =
            || self.all.iter().filter(|remote| remote.is_active() && !tried.contains(&&*remote.address));
        let best = active().map(|remote| remote.target.priority).min()?;
        let (weighted, unweighted): (Vec<&Remote>, Vec<&Remote>) = active()
            .filter(|remote| remote.target.priority == best)
            .partition(|remote| remote.target.weight > 0);

        // If there are weighted members, the unweighted ones share 1 % of the connections.
        if weighted.is_empty() || (!unweighted.is_empty() && random_below(100) == 1) {
            let mut picked = None;
            let _ = self.next.try_update(Ordering::Relaxed, Ordering::Relaxed, |next| {
                let mut round = (next..self.all.len()).chain(0..next);
                picked =
                    round.find(|at| unweighted.iter().any(|remote| std::ptr::eq(*remote, &self.all[*at])));
                Some(picked? + 1)
            });
            return picked.map(|at| &self.all[at]);
        }

        let sum = weighted.iter().map(|remote| usize::from(remote.target.weight)).sum();
        let mut left = random_below(sum);
        weighted.into_iter().find(|remote| {
            let weight = usize::from(remote.target.weight);
            let found = left < weight;
            left = left.saturating_sub(weight);
            found
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Builds remotes from (priority, weight) rows. Each port is the row's index.
    fn remotes(rows: &[(u16, u16)]) -> Remotes {
        let target = |(port, (priority, weight)): (usize, &(u16, u16))| Target {
            priority: *priority,
            weight: *weight,
            host: "h".into(),
            port: port as u16,
        };
        Remotes::new(rows.iter().enumerate().map(target).map(Remote::new).collect(), GoDuration(1))
    }

    fn picked(remotes: &Remotes, draws: &[usize]) -> Vec<u16> {
        draws.iter().filter_map(|drawn| Some(remotes.pick(&[], |_| *drawn)?.target.port)).collect()
    }

    #[test]
    fn unweighted_members_are_picked_round_robin() {
        let remotes = remotes(&[(0, 0), (0, 0), (0, 0)]);
        assert_eq!(picked(&remotes, &[0; 4]), [0, 1, 2, 0]);
        remotes.all[1].inactive.store(true, Ordering::Relaxed);
        assert_eq!(picked(&remotes, &[0; 4]), [2, 0, 2, 0]);
        remotes.all[1].inactive.store(false, Ordering::Relaxed);
        assert_eq!(picked(&remotes, &[0; 3]), [1, 2, 0]);
    }

    #[test]
    fn weights_are_shares() {
        let remotes = remotes(&[(1, 2), (1, 3), (1, 0), (2, 9)]);
        assert_eq!(picked(&remotes, &[0, 2, 4, 3]), [0, 1, 1, 1]);
        assert_eq!(picked(&remotes, &[1]), [2]);
    }

    #[test]
    fn worse_priorities_wait_for_all_better_ones_to_fail() {
        let remotes = remotes(&[(7, 1), (8, 1)]);
        assert_eq!(picked(&remotes, &[0, 0]), [0, 0]);
        remotes.all[0].inactive.store(true, Ordering::Relaxed);
        assert_eq!(picked(&remotes, &[0]), [1]);
        remotes.all[1].inactive.store(true, Ordering::Relaxed);
        assert!(remotes.pick(&[], |_| 0).is_none());
    }
}
