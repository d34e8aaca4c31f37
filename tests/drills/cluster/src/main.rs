//! Tests clusters of real member processes, each in its own network namespace. Members are observed only from outside,
//! so they can be Go etcd, Quorate or a mix of both.
//!
//! Everything runs in a [`sandbox`], which the kernel cleans up even if this program crashes. Each of the [`plans`] is
//! a subcommand that builds a [`testbed`], runs a scenario and reports the result. `tests/system/faults` runs them.

mod api;
mod audit;
mod autoscaling;
mod load;
mod member;
mod plans;
mod release;
mod testbed;

use kit::sandbox;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

const HELP: &str = "\
cluster runbook  --server ETCD --etcdctl ETCDCTL    three members started as an operator does, in several orders
cluster faults   --server ETCD...                   load, one fault a round, verification
                 [--rounds 50] [--seed S] [--fault NAME|hosts] [--etcdctl ETCDCTL]  Quorate's etcdctl adds the lost-host faults
                 [--minutes N]                      for at least that long; member 1 never ends, and must not grow
cluster doctor   --server ETCD... --quorate QUORATE  the same faults; `quorate doctor` must name each ill member,
                 [--rounds 100] [--seed S] [--fault NAME]  and be green afterwards
cluster mixed    --ours ETCD --go ETCD              Go's members and ours in one cluster
cluster restricted --ours ETCD --go DIR [--seed S]  random transactions of restricted users while 3.4 and 3.5 are migrated;
                                                    DIR has etcd, 3.4/etcd, 3.5/etcd and last-release/etcd
cluster corruption --server ETCD                    a value changed in one member's file is found
cluster damage   --server ETCD --etcdctl ETCDCTL    load, one member's files damaged a round, its repair, verification;
                 [--rounds 100] [--seed S]          with DIR as above, a fifth of the rounds (or N) have Go members
                 [--go DIR [--beside-go N]]
cluster roll     --from ETCD --to ETCD              an upgrade under load, member by member, and back
cluster failover --server ETCD --client DRILL       failed and slow calls of Go's client while the leader is killed or
                 [--rounds 20]                      paused; DRILL is built from tests/conformance/drill
cluster lagging  --server ETCD [--writes 1000000]   a member misses that many writes and catches up by snapshot
cluster auto     --server ETCD --etcdctl ETCDCTL    hosts with the packaged units are destroyed and replaced, without
                 --go DIR [--rounds 20]             a command; DIR has Go's etcd and etcdctl
cluster auto-mixed --server ETCD --etcdctl ETCDCTL --go DIR    likewise, with a Go member among five
cluster auto-life --server ETCD --etcdctl ETCDCTL --go DIR     likewise, converted from Go, resized and restored
                 --etcdutl ETCDUTL
cluster auto-rivals --server ETCD --etcdctl ETCDCTL --go DIR   likewise, with recoveries by mistake and a cloned disk

[--dir D] (target/cluster) holds data and logs, which are kept when a plan fails. Needs root, ip, tc, nft, unshare.
";

/// The error message of a failed test.
type Failure = String;

fn main() -> ExitCode {
    let mut words = std::env::args().skip(1);
    let Some(plan) = &words.next() else {
        eprint!("{HELP}");
        return ExitCode::from(2);
    };
    let arguments = match plans::parse(plan, words) {
        Ok(arguments) => arguments,
        Err(text) => {
            eprintln!("{text}\n\n{HELP}");
            return ExitCode::from(2);
        }
    };
    if !sandbox::is_inside() {
        return sandbox::enter()
            .inspect_err(|error| println!("cluster: {error}"))
            .unwrap_or(ExitCode::FAILURE);
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    match runtime.block_on(plans::run(plan, &arguments)) {
        Ok(text) => {
            println!("cluster {plan}: {text}");
            ExitCode::SUCCESS
        }
        Err(text) => {
            println!("cluster {plan}: FAILED: {text}");
            ExitCode::FAILURE
        }
    }
}

/// # Errors
/// The path does not exist.
fn absolute(path: &Path) -> Result<PathBuf, Failure> {
    path.canonicalize().map_err(|error| format!("{}: {error}", path.display()))
}
