//! Upgrades a cluster under load member by member, and downgrades it again.
//!
//! After a member has switched binaries, it is made the leader for a while, so that each binary is tested as the leader
//! of the other. An [`Audit`] verifies the clients' history after every switch. If the upgrade raises the cluster
//! version, the way back begins with a downgrade request.

use super::faults::with_flags;
use super::users::at;
use crate::Failure;
use crate::audit::Audit;
use crate::load::{Clock, Load};
use crate::release::Release;
use crate::testbed::{Setup, Testbed, wait_for_version};
use arguments::Arguments;
use client::method;
use kit::Layout;
use proto::etcdserverpb as pb;
use seeded::Rng;
use std::path::Path;

const MEMBERS: usize = 3;
/// The number of operations that must succeed before a member stops, while it is down, and after it has become leader.
const OPERATIONS: u64 = 1000;

pub async fn run(arguments: &Arguments, directory: &Path) -> Result<String, Failure> {
    let old = arguments.file("from")?;
    let new = arguments.file("to")?;
    let setup = Setup { servers: with_flags(vec![old.clone(); MEMBERS])?, ..Setup::default() };
    let mut testbed = Testbed::new(directory, &setup)?;
    (1..=MEMBERS).for_each(|number| testbed.member(number).process.layout = Layout::mixed(number - 1));
    testbed.boot().await?;
    let clock = Clock::start();
    let mut random = Rng::new(Clock::seed());
    let mut audit = Audit::start(&testbed.numbers(), clock);
    let steps = [&new, &old].into_iter().flat_map(|server| (1..=MEMBERS).map(move |number| (number, server)));
    for (round, (number, server)) in (0..).zip(steps) {
        let failed = |text| format!("member {number} to {}: {text}", server.display());
        let load = Load::start(&testbed.numbers(), round, clock, &mut random);
        if round == MEMBERS as u64 {
            downgrade(&new, &old).await.map_err(failed)?;
        }
        exchange(&mut testbed, &load, number, server).await.map_err(failed)?;
        audit.check(&mut testbed, load.stop().await?).await.map_err(failed)?;
    }
    audit.check_lease_expiry(&mut testbed).await?;
    let revision = testbed.compare_hashes().await?;
    testbed.remove_files();
    Ok(format!(
        "upgraded and downgraded: {} successful operations, none lost, equal hashes at revision {revision}",
        audit.succeeded()
    ))
}

/// Waits until all members have the cluster version of `new`, and lowers it to that of `old`.
async fn downgrade(new: &Path, old: &Path) -> Result<(), Failure> {
    let (high, low) = (Release::of(new)?.to_string(), Release::of(old)?.to_string());
    wait_for_all(&high).await?;
    if high != low {
        let action = pb::downgrade_request::DowngradeAction::Enable.into();
        at(1).call(&method::DOWNGRADE, pb::DowngradeRequest { action, version: low.clone() }).await?;
    }
    wait_for_all(&low).await
}

async fn wait_for_all(release: &str) -> Result<(), Failure> {
    for number in 1..=MEMBERS {
        wait_for_version(number, release).await?;
    }
    Ok(())
}

async fn exchange(testbed: &mut Testbed, load: &Load, number: usize, server: &Path) -> Result<(), Failure> {
    load.wait_for_operations(OPERATIONS).await?;
    // Kill the last member instead of stopping it, so that `server` must recover from a crash of the previous binary.
    match number {
        MEMBERS => testbed.member(number).kill()?,
        _ => testbed.member(number).stop().await?,
    }
    load.wait_for_operations(OPERATIONS).await?;
    testbed.member(number).process.program = server.to_owned();
    testbed.member(number).start()?;
    testbed.wait_all_serving().await?;
    testbed.make_leader(number).await?;
    load.wait_for_operations(OPERATIONS).await
}
