//! Reads the keys of one member of each side, to find those that differ.
//!
//! One request is in flight at a time, and memory holds one page for each side. The reads are serializable, so they need
//! no leader.

use proto::keys::KeyRange;
use std::collections::VecDeque;

use client::{CallOptions, Config};
use futures_util::future::join_all;
use keys::{Cluster, Pages};
use proto::mvccpb::KeyValue;
use tokio::time::{Instant, timeout};

use super::{Options, probe::Probe};
use crate::{
    comparison::KeyComparison,
    survey::{CallError, Member, Position, Survey},
};

/// The most keys in a page. It bounds a member's work where large values follow small ones.
const PAGE_KEYS_MAX: usize = 256;
const HINT: &str =
    "`quorate doctor --compare` compares databases of any size, and runs for up to ten minutes";

/// Returns `None` if the members agree.
pub async fn find(
    survey: &Survey,
    answered: &[(Probe, Instant)],
    config: &Config,
    options: Options,
) -> Option<KeyComparison> {
    let (_, sides) = survey.sides()?;
    let direct = |member: &&Member| {
        let (probe, _) =
            answered.iter().find(|(it, _)| it.member == Some(member.id) && !it.is_shared.get())?;
        Some((member.label(), probe))
    };
    let chosen: Option<(Vec<String>, Vec<&Probe>)> =
        sides.iter().map(|side| side.iter().find_map(direct)).collect();
    let Some((members, probes)) = chosen else {
        let reason = "the endpoint leads to several members; give their own URLs in --endpoints";
        return Some(KeyComparison { stopped: Some(reason.into()), ..KeyComparison::default() });
    };

    let mut comparison = KeyComparison { members, ..KeyComparison::default() };
    let work = async {
        choose_revisions(&mut comparison, survey, &probes, options).await?;
        let mut members = Vec::new();
        for probe in &probes {
            let config = Config { endpoints: vec![probe.endpoint.clone()], ..config.clone() };
            let member =
                Cluster::connect(config, options.compare_timeout).await.map_err(|it| it.to_string())?;
            members.push(Cluster { allows_stale_reads: true, ..member });
        }
        merge(&mut comparison, &members, options.hash_bytes_max).await
    };

    let outcome = timeout(options.compare_timeout, work).await;
    comparison.stopped =
        outcome.map_or_else(|_| Some(format!("the time limit is reached; {HINT}")), Result::err);
    Some(comparison)
}

/// Chooses the newest revision that all have. If the sides count revisions differently, each is read at its own.
async fn choose_revisions(
    comparison: &mut KeyComparison,
    survey: &Survey,
    probes: &[&Probe],
    options: Options,
) -> Result<(), String> {
    let call = CallOptions::with_timeout(options.timeout / 3);
    let positions: Option<Vec<Position>> =
        join_all(probes.iter().map(|probe| probe.position(call))).await.into_iter().collect();
    let positions = positions.ok_or("a member does not report its status")?;

    comparison.revisions = positions.iter().map(|it| it.revision).collect();
    if survey.revision_sides().is_empty() {
        comparison.revisions.fill(positions.iter().map(|it| it.revision).min().unwrap_or(0));
    } else {
        let index = *positions[0].indexes.start();
        comparison.writes_in_flight = positions.iter().any(|it| it.indexes != (index..=index));
    }
    Ok(())
}

struct Reader<'a> {
    pages: Pages<'a>,
    page: VecDeque<KeyValue>,
    compared_bytes: u64,
}

impl Reader<'_> {
    fn take(&mut self, key: &[u8]) -> Option<KeyValue> {
        let row = self.page.front().filter(|row| row.key == key)?;
        self.compared_bytes += (row.key.len() + row.value.len()) as u64;
        self.page.pop_front()
    }
}

/// Compares the keys in ascending order, until one member has given `bytes_max`.
async fn merge(comparison: &mut KeyComparison, members: &[Cluster], bytes_max: u64) -> Result<(), String> {
    let readers = members.iter().zip(&comparison.revisions).map(|(member, revision)| Reader {
        pages: Pages::with_values(member, KeyRange::prefix(b""), *revision),
        page: VecDeque::new(),
        compared_bytes: 0,
    });
    let mut readers: Vec<Reader> = readers.collect();
    let reason = |error| match error {
        keys::Error::Client(error) => CallError(error).to_string(),
        error => error.to_string(),
    };

    loop {
        for reader in readers.iter_mut().filter(|reader| reader.page.is_empty()) {
            reader.page = reader.pages.next(PAGE_KEYS_MAX).await.map_err(reason)?.into();
        }

        let Some(key) = readers.iter().filter_map(|it| Some(it.page.front()?.key.clone())).min() else {
            return Ok(());
        };
        if readers.iter().any(|reader| reader.compared_bytes >= bytes_max) {
            return Err(format!("the limit of {} is reached; {HINT}", notation::si_size(bytes_max)));
        }
        comparison.add(&readers.iter_mut().map(|reader| reader.take(&key)).collect::<Vec<_>>());
    }
}
