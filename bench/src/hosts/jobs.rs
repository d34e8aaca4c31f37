//! Measures the latency of puts on an aged database, alone and during each background job.

use super::calls::{self, Call};
use super::site::Site;
use super::storage;
use super::table::{Figure, Limit, quantile};
use crate::request::{self, path};
use kit::Member;
use std::time::{Duration, Instant};
use std::{io, thread};

/// The least time for which a job repeats. It gives 80 samples on the small volume.
const WINDOW: Duration = Duration::from_secs(8);
/// A job repeats after this pause, so that a short one meets enough puts.
const PAUSE: Duration = Duration::from_secs(1);
/// The length of the other measurements. It is enough to copy the database several times on the small volume.
const LONG_WINDOW: Duration = Duration::from_secs(30);

pub fn steady(site: &Site) -> io::Result<Vec<Figure>> {
    let (volume, mut member) = site.aged_member(site.server)?;
    storage::settle(site, &volume, &mut member)?;
    site.wait_for_others();
    let latencies = puts(site, &member, |time| time >= LONG_WINDOW)?;
    Ok([50, 90].map(|percentile| figure(site, "steady", percentile, &latencies)).into())
}

pub fn during_jobs(site: &Site) -> io::Result<Vec<Figure>> {
    let (volume, mut member) = site.aged_member(site.server)?;
    storage::settle(site, &volume, &mut member)?;
    site.wait_for_others();
    let history = &site.server.history;
    let compact = |run: u64| {
        let step = (history.end - history.start + 1) / WINDOW.div_duration_f64(PAUSE) as u64;
        let mut body = Vec::new();
        request::compact(history.start + step * run, &mut body);
        (path::COMPACT, body)
    };
    Ok(vec![
        during(site, &member, "during hashes", |_| (path::HASH_KV, Vec::new()))?,
        during(site, &member, "during snapshots", |_| (path::SNAPSHOT, Vec::new()))?,
        during(site, &member, "during compactions", compact)?,
        // This job is the last, because it undoes the aging.
        during(site, &member, "during defragmentations", |_| (path::DEFRAGMENT, Vec::new()))?,
    ])
}

pub fn during_scrub(site: &Site) -> io::Result<Vec<Figure>> {
    let (volume, mut member) = site.aged_member(site.server)?;
    if site.server.is_ours {
        // With so short an interval, the scrub always runs as fast as it allows itself.
        member.flags.push("--quorate-scrub-interval=2s".into());
    }
    storage::settle(site, &volume, &mut member)?;
    site.wait_for_others();
    let before = volume.counters().read_bytes;
    let latencies = puts(site, &member, |time| time >= LONG_WINDOW)?;
    match volume.counters().read_bytes - before {
        _ if !site.server.is_ours => {}
        0 => return Err(io::Error::other("the scrub has read nothing from the device")),
        bytes => eprintln!("{}: the scrub has read {} kB in {LONG_WINDOW:?}", site.host.name, bytes / 1000),
    }
    Ok(vec![figure(site, "during the scrub", 90, &latencies)])
}

/// Go runs first, so that the page cache is as a swap finds it.
pub fn after_swap(site: &Site) -> io::Result<Vec<Figure>> {
    let (volume, mut member) = site.aged_member(site.stage.go)?;
    member.program.clone_from(&site.stage.go.program);
    storage::settle(site, &volume, &mut member)?;
    site.wait_for_others();
    if site.server.is_ours {
        member.stop()?;
        member.program.clone_from(&site.server.program);
        calls::start(&mut member)?;
    }
    Ok(vec![figure(site, "after a swap from Go", 90, &puts(site, &member, |time| time >= LONG_WINDOW)?)])
}

/// Repeats a job for [`WINDOW`], and measures until its last run has ended.
fn during(site: &Site, member: &Member, name: &str, job: impl Fn(u64) -> Call + Sync) -> io::Result<Figure> {
    let begun = Instant::now();
    thread::scope(|scope| {
        let worker = scope.spawn(|| {
            (0..).take_while(|_| begun.elapsed() < WINDOW).try_for_each(|run| {
                calls::complete(member, 1, 1, |_| job(run)).map(|()| thread::sleep(PAUSE))
            })
        });
        let latencies = puts(site, member, |_| worker.is_finished());
        worker.join().expect("no panic")?;
        Ok(figure(site, name, 90, &latencies?))
    })
}

fn puts(site: &Site, member: &Member, is_over: impl Fn(Duration) -> bool) -> io::Result<Vec<f64>> {
    calls::open_loop(member, site.host.rate(), is_over, calls::put)
}

fn figure(site: &Site, name: &str, percentile: u8, latencies: &[f64]) -> Figure {
    Figure::new(format!("put {name}, p{percentile} ms"), quantile(latencies, f64::from(percentile) / 100.0))
        .with_limit(Limit::NearGo { floor: site.host.operation_ms() })
}
