//! The texts that say what was found, what will be missing, and what to do next.

use cobra::flag::Flags;
use ctl::Shell;
use messages::log::{Peer, Survivor};
use notation::{Url, hex};
use terminal::{Align, Columns, Palette, argument, counted, name};

use crate::{
    choice::{Doubt, continues, is_one_cluster},
    host::{Host, identity_flags},
    running,
    source::{Kind, Source},
};

const CLIENT_PORT: u16 = 2379;

pub fn table(sources: &[Source], chosen: Option<usize>) -> String {
    let row = |(at, source): (usize, &Source)| {
        let facts = source.facts.as_ref();
        let cells = [
            Some(argument(&source.name)),
            facts.filter(|facts| facts.cluster_id != 0).map(|facts| hex(facts.cluster_id)),
            facts.map(|facts| format!("{}:{}", facts.last.term, facts.last.index)),
            facts.map(|_| source.revision.to_string()),
            source.remains.as_ref().map(|it| it.state.mvcc().keys_of_clients().to_string()),
            source.as_of.map(backup::age),
            Some(format!("{}{}", state(source), if chosen == Some(at) { ", chosen" } else { "" })),
        ];
        cells.map(|cell| cell.unwrap_or_else(|| "-".into()))
    };
    let headings = ["SOURCE", "CLUSTER", "TERM:INDEX", "REVISION", "KEYS", "AGE", "STATE"]
        .map(|text| (text, Align::Left));
    let mut text =
        Columns { headings, rows: sources.iter().enumerate().map(row).collect() }.draw(Palette::of_stdout());
    for source in sources {
        text.extend(
            source.damage.iter().map(|damage| format!("\n{}: {}\n", argument(&source.name), damage.text)),
        );
    }
    text
}

fn state(source: &Source) -> &'static str {
    match (&source.facts, &source.damage) {
        (None, Some(_)) => "damaged",
        (Some(_), Some(_)) => "partly damaged",
        _ if source.kind == Kind::Running => "running",
        _ if source.is_blank() => "empty",
        _ if source.is_outvoted => "differs from the majority",
        _ if source.is_unstarted => "restored",
        _ => "intact",
    }
}

pub fn doubt(doubt: Doubt, sources: &[Source]) -> String {
    let flag = |source: &Source| format!("\n  --use {}", argument(&source.name));
    let flags: String = sources.iter().filter(|source| source.facts.is_some()).map(flag).collect();
    match doubt {
        Doubt::NothingIntact => {
            "no source has intact data. Name a backup or a snapshot with --from, or run this on a host that has data.".into()
        }
        Doubt::Outvoted => {
            format!("the newest data differs from that of its cluster's majority. Choose a source, and add its flag:{flags}")
        }
        Doubt::Unrelated => {
            format!("the data is of different clusters, or has different pasts. Choose a source, and add its flag:{flags}")
        }
        Doubt::Damaged(at) => format!(
            "a damaged source may have later writes. If you cannot mend it, take the newest state that works, by adding:{}",
            flag(&sources[at])
        ),
    }
}

fn label(peer: &Peer) -> String {
    if peer.name.is_empty() { name(peer.peer_urls.join(",")) } else { name(&peer.name) }
}

fn command(data_dir: &str, wal_dir: Option<&str>) -> String {
    let wal_dir = wal_dir.map(|dir| format!(" --wal-dir {}", argument(dir)));
    format!("quorate restore --data-dir {}{}", argument(data_dir), wal_dir.unwrap_or_default())
}

/// Sends the operator to the host of a running member. A backup comes along, so that the new cluster continues its history.
pub fn elsewhere(survivor: &Survivor, flags: &Flags) -> String {
    let mut words = command(survivor.data_dir.as_deref().unwrap_or("DIR"), survivor.wal_dir.as_deref());
    let backups =
        flags.strings("from").iter().filter(|name| Kind::of(name).is_ok_and(|kind| kind == Kind::Backup));
    words.extend(backups.map(|name| format!(" --from {}", argument(name))));
    words.extend(flags.strings("identity").iter().map(|file| format!(" --identity {}", argument(file))));
    for flag in ["chain", "instance-credentials", "skip-hash-check", "force"]
        .into_iter()
        .filter(|flag| flags.changed(flag))
    {
        words += &format!(" --{flag}={}", argument(flags.text(flag)));
    }
    let member = survivor.peer(survivor.member_id).map_or_else(|| hex(survivor.member_id), label);
    format!(
        "the chosen data is that of {member}. Stop that member, and run on its host:\n  {}",
        Shell::of_caller(flags).again(&words)
    )
}

/// The voters of the old cluster, without this host's.
fn others<'a>(host: &Host, sources: &'a [Source], at: usize) -> Vec<&'a Peer> {
    let related = sources.iter().filter(|other| is_one_cluster(&sources[at], other)).chain([&sources[at]]);
    let newest = related.flat_map(|source| &source.facts).max_by_key(|facts| facts.last);
    let is_own =
        |peer: &Peer| peer.peer_urls == host.peer_urls || !peer.name.is_empty() && peer.name == host.name;
    let mut others: Vec<&Peer> = newest
        .iter()
        .flat_map(|facts| &facts.members)
        .filter(|peer| peer.is_voter && !is_own(peer))
        .collect();
    others.sort_by_key(|peer| &peer.name);
    others
}

/// Says what the restore will do, and what will be missing.
pub fn plan(host: &Host, sources: &[Source], at: usize) -> String {
    let chosen = &sources[at];
    let time = chosen
        .as_of
        .filter(|_| chosen.kind == Kind::Backup)
        .map(|time| format!(" ({})", backup::moment::show(time)));
    let mut lines = vec![
        format!(
            "{} becomes the only member of a new cluster, at {}.",
            host.label(),
            name(host.peer_urls.join(","))
        ),
        format!("Any writes after revision {}{} will be missing.", chosen.revision, time.unwrap_or_default()),
    ];
    for other in sources.iter().filter(|other| !continues(chosen, other)) {
        let lost = match u64::try_from(other.revision - chosen.revision) {
            Ok(count @ 1..) if continues(other, chosen) => counted(count, "later revision"),
            _ => "other data".to_owned(),
        };
        lines.push(format!("You give up {lost} in {}.", argument(&other.name)));
    }
    lines.extend(sources.iter().filter_map(|source| caution(source, chosen)));
    if sources.iter().all(|source| source.kind != Kind::Backup) {
        lines.push("If you have a continuous backup, name it with --from: it may be newer.".into());
    }
    let is_seen =
        |peer: &Peer| sources.iter().flat_map(|source| &source.facts).any(|facts| facts.member_id == peer.id);
    let unseen: Vec<String> =
        others(host, sources, at).into_iter().filter(|peer| !is_seen(peer)).map(label).collect();
    if !unseen.is_empty() {
        lines.push(format!(
            "Not compared: {}. Make sure that they are down, and not just cut off. If one still has data, compare a --dry-run there.",
            unseen.join(", ")
        ));
    }
    lines.join("\n")
}

/// Says why the operator may want another choice.
fn caution(source: &Source, chosen: &Source) -> Option<String> {
    let name = argument(&source.name);
    let is_passed_over =
        chosen.kind == Kind::Own && source.facts.is_some() && source.revision < chosen.revision;
    Some(match source.kind {
        Kind::Own if source.damage.is_some() => format!("{name} is damaged, and may have had later writes."),
        Kind::File if source.facts.as_ref().is_some_and(|facts| facts.members.is_empty()) => {
            format!(
                "{name} lists no members. If it was salvaged, it also lacks what the salvage reported as lost."
            )
        }
        Kind::File | Kind::Directory | Kind::Backup if is_passed_over => {
            format!("{name} is older, and is not used. To go back to it, add --use {name}.")
        }
        _ => return None,
    })
}

/// The URL at which the other hosts can reach the restored member. Without better knowledge, it has the usual port.
fn client_url(host: &Host, sources: &[Source]) -> String {
    let members = running::known_members(sources);
    let published = members
        .iter()
        .filter(|peer| peer.peer_urls == host.peer_urls)
        .flat_map(|peer| running::client_urls(peer.id, sources));
    let known: Vec<String> = host.client_urls.iter().cloned().chain(published).collect();
    let peer_url = &host.peer_urls[0];
    let host_of = |url: &str| Url::parse(url).ok().map(|url| url.host().to_owned());
    let best = known.iter().find(|url| host_of(url) == host_of(peer_url)).or(known.first());
    best.cloned()
        .unwrap_or_else(|| format!("{}:{CLIENT_PORT}", peer_url.rsplit_once(':').unwrap_or_default().0))
}

pub fn next_steps(host: &Host, sources: &[Source], at: usize, flags: &Flags) -> String {
    let state = sources[at].remains.as_ref().map(|remains| &remains.state);
    let is_any_given = |names: &[&str]| names.iter().any(|name| flags.changed(name));
    let needs_user = state.is_some_and(|state| state.auth().is_enabled())
        && !is_any_given(&["user", "secret-file", "cert"]);
    let endpoint = client_url(host, sources);
    let line = |words: &str| {
        Shell::of_caller(flags).line(words, &[&endpoint], &[]) + if needs_user { " --user root" } else { "" }
    };
    let join = command(&host.directory.data, host.directory.wal.as_deref()) + " --join";
    let mut identities: Vec<String> = others(host, sources, at).into_iter().map(identity_flags).collect();
    if identities.is_empty() {
        identities.push("--name NAME --peer-urls URL".into());
    }
    let mut text = format!(
        "Next:\n  1. Start {} as usual. It serves clients at once.\n  2. On each other host, stop the member and run its line, which \
         says when to start it.\n     Correct the line if that host has a new address or other directories.\n     \
         Never start one on its old data. Under auto, a host that is empty or still runs joins by itself.\n",
        host.label()
    );
    text.extend(
        identities.iter().map(|identity| format!("       {}\n", line(&format!("{join} {identity}")))),
    );
    text += &format!("  3. Check the cluster:\n       {}", line("quorate doctor"));
    if endpoint.starts_with("https:") && !is_any_given(&["secret-file", "cacert"]) {
        text += "\nAdd --secret-file, or --cacert, --cert and --key, to these commands.";
    }
    text
}
