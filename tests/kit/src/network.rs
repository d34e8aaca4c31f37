//! Connects the members' network namespaces through a bridge, and injects network faults.
//!
//! Members are numbered from 1. Member 2, for example, has the address 10.77.0.2, the namespace `m2` and the bridge
//! port `h2`. This program has 10.77.0.254. Partitions and packet loss affect only traffic between members; a slow or
//! unplugged link affects this program too.

use crate::{Error, Result, error::About, sandbox};
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::fmt::Write as _;
use std::io::Write as _;
use std::process::{Command, Stdio};

/// The bandwidth of a slow link in each direction, in the notation of `tc`.
const SLOW_RATE: &str = "1mbit";
/// The longest time that a packet is queued on a slow link.
const SLOW_WAIT: &str = "300ms";

pub const CLIENT_PORT: u16 = 2379;
pub const PEER_PORT: u16 = 12380;

#[derive(Debug, Default)]
pub struct Network {
    /// The (source, destination) pairs of members whose packets are dropped.
    cuts: BTreeSet<(usize, usize)>,
    /// For each member with packet loss, the percentage of its incoming and outgoing packets that are dropped.
    losses: BTreeMap<usize, u32>,
    slow: BTreeSet<usize>,
    unplugged: BTreeSet<usize>,
}

pub fn address(number: usize) -> String {
    format!("10.77.0.{number}")
}

pub fn client_url(number: usize) -> String {
    format!("http://{}:{CLIENT_PORT}", address(number))
}

pub fn peer_url(number: usize) -> String {
    format!("http://{}:{PEER_PORT}", address(number))
}

pub fn namespace(number: usize) -> String {
    format!("m{number}")
}

/// The words of a command that executes its arguments in a member's network namespace, and in a new mount namespace.
pub fn enter(number: usize) -> Vec<OsString> {
    ["ip", "netns", "exec", &namespace(number)].map(OsString::from).into()
}

impl Network {
    /// Creates the bridge, and a namespace and link for members 1 to `members`.
    ///
    /// # Errors
    /// This program is outside the [`sandbox`], or a setup command failed.
    pub fn new(members: usize) -> Result<Network> {
        if !sandbox::is_inside() {
            return Err(Error("a network outside the sandbox would change the host".to_owned()));
        }
        // `ip netns` keeps its names in /run. A private mount leaves the host's /run untouched.
        run("mount -t tmpfs none /run")?;
        run("ip link set lo up")?;
        run("ip link add br0 type bridge")?;
        run("ip address add 10.77.0.254/24 dev br0")?;
        run("ip link set br0 up")?;
        for number in 1..=members {
            let m = namespace(number);
            let address = address(number);
            run(&format!("ip netns add {m}"))?;
            run(&format!("ip link add h{number} type veth peer name eth0 netns {m}"))?;
            run(&format!("ip link set h{number} master br0 up"))?;
            run(&format!("ip -n {m} address add {address}/24 dev eth0"))?;
            run(&format!("ip -n {m} link set eth0 up"))?;
            run(&format!("ip -n {m} link set lo up"))?;
        }
        Ok(Network::default())
    }

    /// Drops all packets from member `from` to member `to`.
    pub fn cut(&mut self, from: usize, to: usize) -> Result<()> {
        self.cuts.insert((from, to));
        self.filter()
    }

    /// Drops `percent` percent of the packets between a member and the others.
    pub fn lose(&mut self, number: usize, percent: u32) -> Result<()> {
        self.losses.insert(number, percent);
        self.filter()
    }

    /// Limits a member's bandwidth in both directions.
    pub fn slow_down(&mut self, number: usize) -> Result<()> {
        self.slow.insert(number);
        let queue = format!("root tbf rate {SLOW_RATE} burst 16k latency {SLOW_WAIT}");
        run(&format!("tc qdisc add dev h{number} {queue}"))?;
        run(&format!("tc -n {} qdisc add dev eth0 {queue}", namespace(number)))
    }

    /// Takes a member's link down, which also disconnects it from this program.
    pub fn unplug(&mut self, number: usize) -> Result<()> {
        self.unplugged.insert(number);
        run(&format!("ip link set h{number} down"))
    }

    /// Ends all faults.
    pub fn heal(&mut self) -> Result<()> {
        for number in std::mem::take(&mut self.slow) {
            run(&format!("tc qdisc del dev h{number} root"))?;
            run(&format!("tc -n {} qdisc del dev eth0 root", namespace(number)))?;
        }
        for number in std::mem::take(&mut self.unplugged) {
            run(&format!("ip link set h{number} up"))?;
        }
        self.cuts.clear();
        self.losses.clear();
        self.filter()
    }

    /// Atomically replaces the nftables rules with the current partitions and losses.
    fn filter(&self) -> Result<()> {
        feed("nft -f -", &self.rules())
    }

    fn rules(&self) -> String {
        let mut rules =
            String::from("add table bridge faults\ndelete table bridge faults\ntable bridge faults {\n");
        rules += "chain lines { type filter hook forward priority 0; policy accept;\n";
        for (from, to) in &self.cuts {
            writeln!(rules, "ip saddr {} ip daddr {} drop", address(*from), address(*to)).expect("a string");
        }
        for (number, percent) in &self.losses {
            for side in ["saddr", "daddr"] {
                let address = address(*number);
                writeln!(rules, "ip {side} {address} numgen random mod 100 < {percent} drop")
                    .expect("a string");
            }
        }
        rules + "}\n}\n"
    }
}

/// Runs a command line, which is split at spaces without quoting.
///
/// # Errors
/// The command failed. The message includes its standard error.
pub fn run(line: &str) -> Result<()> {
    feed(line, "")
}

/// Like [`run`], and writes `input` to the command's standard input.
fn feed(line: &str, input: &str) -> Result<()> {
    let mut words = line.split(' ');
    let mut command = Command::new(words.next().expect("a program"));
    command.args(words).stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped());
    let mut child = command.spawn().about(line)?;
    child.stdin.take().expect("piped").write_all(input.as_bytes()).about(line)?;
    let output = child.wait_with_output().about(line)?;
    if output.status.success() {
        Ok(())
    } else {
        Err(Error(format!("{line}: {}", String::from_utf8_lossy(&output.stderr).trim())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rules_name_what_is_cut_and_lost() {
        let network = Network {
            cuts: BTreeSet::from([(1, 2)]),
            losses: BTreeMap::from([(3, 20)]),
            ..Network::default()
        };
        let rules = network.rules();
        assert!(rules.contains("ip saddr 10.77.0.1 ip daddr 10.77.0.2 drop\n"));
        assert!(rules.contains("ip daddr 10.77.0.3 numgen random mod 100 < 20 drop\n"));
        assert!(!Network::default().rules().contains("drop"));
    }
}
