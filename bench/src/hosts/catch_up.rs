//! Measures the time from the start of a follower that has missed writes until it serves the last of them.

use super::calls;
use super::site::Site;
use super::table::Figure;
use crate::request::{self, path};
use hosts::{FileSystem, Volume, gateway};
use std::{io, time::Instant};

/// The follower misses 10 MB, which take 8 seconds on the narrow link.
const PUTS: u64 = 1000;
const VALUE_BYTES: usize = 10_000;

pub fn by_log(site: &Site) -> io::Result<Vec<Figure>> {
    Ok(vec![Figure::new("catching up 10 MB by log, s", catch_up(site, false)?)])
}

pub fn by_snapshot(site: &Site) -> io::Result<Vec<Figure>> {
    Ok(vec![Figure::new("catching up 10 MB by snapshot, s", catch_up(site, true)?)])
}

fn catch_up(site: &Site, needs_snapshot: bool) -> io::Result<f64> {
    let flags: &[&str] =
        if needs_snapshot { &["--snapshot-count=300", "--snapshot-catchup-entries=300"] } else { &[] };
    let (links, mut cluster) = site.cluster(flags)?;
    let volume =
        site.host.caps.map(|_| Volume::new(&cluster.members[2].data, FileSystem::Ext4)).transpose()?;
    let mut follower = cluster.members.remove(2);
    follower.data.push("data");
    // The others elect their leader first.
    cluster.found()?;
    follower.start()?;
    follower.wait_healthy()?;
    follower.stop()?;
    let leader = cluster.leader()?;
    calls::complete(&cluster.members[leader], 200, PUTS, |number| {
        let mut body = Vec::new();
        request::put_sized(number, VALUE_BYTES, &mut body);
        (path::PUT, body)
    })?;
    site.wait_for_others();
    volume.iter().for_each(|volume| volume.set_caps(site.host.caps));
    if let Some(bandwidth) = site.host.bandwidth {
        links.iter().for_each(|link| link.narrow(bandwidth));
    }
    let _turn = site.host.bandwidth.is_none().then(|| site.stage.take_turn());
    let begun = Instant::now();
    follower.start()?;
    follower.wait_for(|member| {
        let response = gateway::call(
            &mut member.endpoint()?.connect()?,
            "kv/range",
            r#"{"key":"none","serializable":true}"#,
        )?;
        (gateway::revision(&response) > PUTS).then_some(()).ok_or(io::Error::other("it has not caught up"))
    })?;
    let seconds = begun.elapsed().as_secs_f64();
    let has_snapshot = follower.metrics()?.matching("snapshot_receive_success").any(|(_, count)| count > 0.0);
    // The next turn must not share the CPU with this cleanup.
    drop((follower, cluster, volume));
    if has_snapshot != needs_snapshot {
        return Err(io::Error::other("the follower has caught up in the other way"));
    }
    Ok(seconds)
}
