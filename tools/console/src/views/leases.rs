//! The leases, each with its time and its keys.

use client::{CallOptions, method};
use jiff::Timestamp;
use keys::{Cluster, Error};
use maud::{Html, html};
use proto::etcdserverpb::{LeaseLeasesRequest, LeaseTimeToLiveRequest};
use terminal::counted;

use super::{
    Part, Reply,
    frame::{self, Tab},
    keys::to_key,
    trouble,
    widgets::{Icon, clock, empty, key_link, loading, number, region},
};
use crate::{
    link::{Link, Params},
    state::Console,
};

/// Each lease of a page takes a call to the leader.
const LEASES_MAX: usize = 25;
/// The most keys that are listed for a lease.
const KEYS_MAX: usize = 10;
/// The shortest pause between two listings.
const LIST_MS: u64 = 3000;
/// The pause has a millisecond for this many leases, so a million are listed every 50 s. The time that a listing has taken
/// would not show its cost, because it may have waited for a member.
const LEASES_PER_MS: u64 = 20;

fn part_link(params: &Params) -> Link {
    Link::to("leases.part").keeping(params, &["from"])
}

pub fn page(console: &Console, params: &Params) -> Reply {
    let list = region(&part_link(params), loading("Listing the leases"));
    frame::page(
        console,
        Tab::Leases,
        "Leases",
        html! { section.card { header.title { h1 { "Leases" } } (list) } },
    )
}

pub async fn part(console: &Console, params: &Params) -> Part {
    let from = u64::from_str_radix(params.text("from"), 16).unwrap_or(0);
    let listed = async { table(&console.long_reader().await?.cluster, from).await };
    match listed.await {
        Ok((table, count)) => Part::from(table).then(LIST_MS.max(count / LEASES_PER_MS), part_link(params)),
        Err(error) => trouble::part(console, &error, part_link(params)),
    }
}

/// Also returns the number of all leases.
async fn table(cluster: &Cluster, from: u64) -> Result<(Html, u64), Error> {
    let all = cluster
        .client
        .call(&method::LEASE_LEASES, CallOptions::with_timeout(cluster.timeout), LeaseLeasesRequest {})
        .await?
        .leases;
    if all.is_empty() {
        let advice = html! { "A key with a lease is deleted when its client stops renewing the lease." };
        return Ok((empty(Icon::CLOCK, "There are no leases", advice), 0));
    }

    let mut ids: Vec<u64> = all.iter().map(|lease| lease.id as u64).filter(|id| *id >= from).collect();
    ids.sort_unstable();

    let count = all.len() as u64;
    let table = html! {
        p.muted { (counted(count, "lease")) ", listed at " (clock(Timestamp::now())) }
        table.listing {
            thead { tr { th { "Lease" } th.number { "Left" } th.number.optional { "Granted" } th.grow { "Keys" } } }
            tbody { @for id in ids.iter().take(LEASES_MAX) { (row(cluster, *id).await?) } }
        }
        div.actions {
            @if from > 0 { a.button href="leases" { "First leases" } }
            @if let Some(id) = ids.get(LEASES_MAX) {
                a.button href=(Link::to("leases").with("from", notation::hex(*id))) { "Next leases" }
            }
        }
    };
    Ok((table, count))
}

async fn row(cluster: &Cluster, id: u64) -> Result<Html, Error> {
    let call = CallOptions::with_timeout(cluster.timeout);
    let ask = |keys| {
        cluster.client.call(&method::LEASE_TIME_TO_LIVE, call, LeaseTimeToLiveRequest { id: id as i64, keys })
    };
    let (mut lease, excuse) = match ask(true).await {
        Err(error) if error.is_denied() => (ask(false).await?, "this user may not read all of them"),
        Err(error) if error.is_too_large() => (ask(false).await?, "too many to list"),
        lease => (lease?, "none"),
    };
    lease.keys.sort_unstable();

    Ok(html! {
        tr {
            td { code { (format!("{id:016x}")) } }
            td.number { @if lease.ttl < 0 { "ended" } @else { (number(lease.ttl)) " s" } }
            td.number.optional { (number(lease.granted_ttl)) " s" }
            td.grow {
                @for key in lease.keys.iter().take(KEYS_MAX) { p { (key_link(key, || to_key(key, &Params::default()))) } }
                @if lease.keys.is_empty() { span.muted { (excuse) } }
                @if lease.keys.len() > KEYS_MAX {
                    p.muted { "and " (counted((lease.keys.len() - KEYS_MAX) as u64, "more key")) }
                }
            }
        }
    })
}
