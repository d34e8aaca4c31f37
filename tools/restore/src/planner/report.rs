//! The texts that say what was found, what will be missing, and what to do next.

use cobra::flag::Flags;
use messages::log::Peer;
use notation::{Url, hex};
use terminal::{Align, Columns, Palette, argument, counted, name};

use super::{
    Plan,
    choice::{self, ChoiceError, Loss},
    host::{Host, identity_flags},
    plan::Rejected,
    running,
    source::{Candidate, Data, Kind, Source, candidates},
};
use session::Shell;

/// etcd's default port for clients.
const CLIENT_PORT: u16 = 2379;

/// Draws a row for each source, followed by the damage that was found.
pub fn table(sources: &[Source], chosen: Option<usize>) -> String {
    let row = |(at, source): (usize, &Source)| {
        let data = source.data.as_ref();
        // The result of a restore is easier to compare by its source.
        let point = data.map(|data| if data.is_just_restored() { data.last_write() } else { &data.point });
        let cells = [
            Some(argument(&source.name)),
            point.filter(|point| point.cluster_id != 0).map(|point| hex(point.cluster_id)),
            point.map(|point| format!("{}:{}", point.last.term, point.last.index)),
            point.map(|point| point.old_revision.to_string()),
            data.and_then(|data| data.remains.as_ref())
                .map(|it| it.state.mvcc().keys_of_clients().to_string()),
            source.backup.as_ref().map(|backup| backup.age.clone()),
            Some(format!("{}{}", state(source, sources), if chosen == Some(at) { ", chosen" } else { "" })),
        ];
        cells.map(|cell| cell.unwrap_or_else(|| "-".into()))
    };

    let headings = ["SOURCE", "CLUSTER", "TERM:INDEX", "REVISION", "KEYS", "AGE", "STATE"]
        .map(|text| (text, Align::Left));
    let mut text =
        Columns { headings, rows: sources.iter().enumerate().map(row).collect() }.draw(Palette::of_stdout());
    for source in sources {
        if let Some(damage) = &source.damage {
            text += &format!("\n{}: {}\n", argument(&source.name), damage.text);
        }
    }
    text
}

fn state(source: &Source, sources: &[Source]) -> &'static str {
    // A snapshot or a backup of a suspect member has its keys.
    let shares_suspicion = |data| {
        let mut suspects = candidates(sources).filter(|it| choice::is_suspect(it.data, sources));
        suspects.any(|it| !it.data.is_running() && choice::loss(data, it.data) != Loss::Other)
    };

    match (&source.data, &source.damage) {
        (None, Some(_)) => "damaged",
        (Some(data), _) if choice::is_suspect(data, sources) => "may differ from the majority",
        (Some(data), _) if shares_suspicion(data) => "agrees with doubtful data",
        (Some(_), Some(_)) => "partly corrupted",
        _ if source.kind == Kind::Running => "running",
        (Some(data), _) if data.is_just_restored() => "restored already",
        (Some(data), _) if !data.is_blank() => "intact",
        _ => "empty",
    }
}

/// Says what the source with this name loses. Returns `None` if `chosen` contains it.
pub fn given_up(chosen: &Data, name: &str, other: &Data, loss: Loss) -> Option<String> {
    let name = argument(name);
    let last = other.revision();
    Some(match (loss, u64::try_from(last - chosen.revision())) {
        (Loss::Nothing, _) => return None,
        (Loss::Unproven { missing: count, .. }, _) => format!(
            "The restored data lacks {} of {name}. They are lost unless later writes have replaced them. \
             This cannot be checked, because the history has been compacted.",
            counted(count, "write")
        ),
        (Loss::Overruled, _) => format!(
            "The restore discards the entries after revision {} in {name}. They are not known to be committed, and a later \
             leader has different entries.",
            other.facts.revision
        ),
        (Loss::Later, _)
            if !other.is_member() && matches!(choice::loss(other, chosen), Loss::Unproven { .. }) =>
        {
            format!("The restore discards later or abandoned data in {name}, up to revision {last}.")
        }
        (Loss::Later, Ok(count @ 1..)) if other.point.spans(chosen.revision()) => {
            format!("The restore discards {} in {name}.", counted(count, "later revision"))
        }
        (Loss::Later, _) => format!("The restore discards later changes in {name}, up to revision {last}."),
        (Loss::Other, _) => {
            let divergence = choice::divergence(chosen, other)
                .map(|first| format!(" The two sources diverged at revision {first} or earlier."));
            format!(
                "The restore discards diverged data in {name}, up to revision {last}.{}",
                divergence.unwrap_or_default()
            )
        }
    })
}

/// Like [`given_up`], for a choice that is made. Nearly every restore has a source whose writes were replaced since, so that
/// is no warning unless something speaks against it.
pub fn outcome(chosen: &Data, name: &str, other: &Data, loss: Loss, is_guess: bool) -> Option<String> {
    match loss {
        Loss::Unproven { missing, is_related: true } if !is_guess && !other.is_from_etcdutl => Some(format!(
            "According to its WAL, {} is an earlier state. It has {} that the restored data has changed or does not have.",
            argument(name),
            counted(missing, "key")
        )),
        _ => given_up(chosen, name, other, loss),
    }
}

/// Shows each choice with its loss. `flag` writes the text that chooses the source with this name.
pub fn choice_error(error: ChoiceError, sources: &[Source], flag: impl Fn(&str) -> String) -> String {
    let cause = match error {
        ChoiceError::NothingIntact => {
            return "no source has intact data. Name a backup or a snapshot with --from, or run this on a host that has data.".into();
        }
        ChoiceError::Damaged(at) => {
            return format!(
                "a corrupted source may have later writes. If you cannot repair it, add this flag to restore the newest usable state:\n  \
                 {}",
                flag(&sources[at].name)
            );
        }
        ChoiceError::Suspect => {
            "a source's data differs from the majority of its cluster, or the source has the CORRUPT alarm. A \
             snapshot from the same member has the same keys"
        }
        ChoiceError::Guess => {
            "cannot tell whether one source contains all writes of the others, because their history has \
             been compacted.\n\
             The source with the highest revision is the newest, unless the cluster was rolled back or \
             started empty in between"
        }
        ChoiceError::NewerAlreadyRestored => {
            "an earlier restore used newer data than the sources that you have named now"
        }
        ChoiceError::Unrelated => {
            "the data may be of different clusters, may have diverged, or may have been rolled back on purpose"
        }
    };

    let mut text = format!("{cause}. Choose a source, and add its flag:");
    for Candidate { source, data, .. } in candidates(sources) {
        text += &format!("\n  {}", flag(&source.name));
        let losses = candidates(sources).filter_map(|other| {
            given_up(data, &other.source.name, other.data, choice::loss(data, other.data))
        });
        text.extend(losses.map(|loss| format!("\n      {loss}")));
    }
    text
}

pub fn label(peer: &Peer) -> String {
    if peer.name.is_empty() { name(peer.peer_urls.join(",")) } else { name(&peer.name) }
}

/// The line that follows a printed command whose directory is a placeholder, because the member has not told its own.
pub fn placeholder_note(placeholder: &str) -> String {
    format!("\nReplace {placeholder} with that member's data directory, and add its --wal-dir if it has one.")
}

pub fn command(data_dir: &str, wal_dir: Option<&str>) -> String {
    let wal_dir = wal_dir.map(|dir| format!(" --wal-dir {}", argument(dir)));
    format!("quorate restore --data-dir {}{}", argument(data_dir), wal_dir.unwrap_or_default())
}

/// The voters of the old cluster, without this host's.
fn other_voters<'a>(host: &Host, plan: &'a Plan) -> Vec<&'a Peer> {
    others(host, plan, old_members(plan).iter().filter(|peer| peer.is_voter))
}

/// The members whose hosts must join a restored cluster: the voters. If a voter has lost its address to an empty host
/// that has become a learner, that learner takes its place.
fn joining(members: &[Peer]) -> impl Iterator<Item = &Peer> {
    let has_successor =
        members.iter().any(|peer| !peer.has_address()) && members.iter().any(|peer| !peer.is_voter);
    members.iter().filter(move |peer| if has_successor { peer.has_address() } else { peer.is_voter })
}

fn old_members(plan: &Plan) -> &[Peer] {
    // If a member's data is given up for older data, that member still has the more recent membership.
    let member = plan.rejected().find(|it| it.loss >= Loss::Later && it.data.is_member());
    member.map_or(plan.data(), |it| it.data).hosts()
}

/// Leaves out this host's member, and sorts the rest by name. A copy has no other hosts.
fn others<'a>(host: &Host, plan: &Plan, members: impl Iterator<Item = &'a Peer>) -> Vec<&'a Peer> {
    let is_own =
        |peer: &Peer| peer.peer_urls == host.peer_urls || !peer.name.is_empty() && peer.name == host.name;
    let mut others: Vec<&Peer> = members.filter(|peer| !plan.is_copy && !is_own(peer)).collect();
    others.sort_by_key(|peer| &peer.name);
    others
}

/// Names the requests whose fate depends on the release of Go etcd that has logged them.
pub fn disputed(source: &Source) -> Option<String> {
    let count = source.data.as_ref()?.remains.as_ref()?.disputed;
    (count > 0).then(|| {
        format!(
            "The restore discards {count} requests in {}. etcd 3.7 forbids them, but an older Go etcd may \
             have accepted them.\n\
             To keep the requests that this member knows to be committed, run that version of Go etcd on \
             this data for ten seconds before you restore.\n\
             Do the same on each other host before you run `quorate restore --join` there.",
            argument(&source.name)
        )
    })
}

/// Says that a source has other users or roles than `chosen`. They have no history, so either may have the later ones.
pub fn other_users(chosen: &Data, name: &str, other: &Data) -> Option<String> {
    let [kept, lost] = [chosen.remains.as_ref()?, other.remains.as_ref()?].map(|it| it.state.auth());
    (lost.was_changed() && !kept.has_same_users(lost)).then(|| {
        format!(
            "{} has other users or roles than the restored data. If it has later changes to them, such as a deleted user, \
             make those again.",
            argument(name)
        )
    })
}

/// The losses of the sources, and the reasons why the operator may want another choice.
pub fn losses(plan: &Plan) -> Vec<String> {
    let chosen = argument(&plan.chosen().name);
    let mut lines = Vec::new();
    if plan.is_point_in_time && !plan.is_copy {
        lines.push(format!(
            "The restore discards the later writes in {chosen}, and those on all hosts of the old cluster."
        ));
        // An old member under `auto` is judged by its revision, which these changes do not raise.
        if candidates(&plan.sources).any(|it| it.data.may_be_auto()) {
            lines.push(
                "The restore also discards the old cluster's later changes of users, roles and leases, and \
                 the writes that its members have not applied. This includes any that the old cluster \
                 accepts from now on.\n\
                 If you decide to keep the old cluster instead, move the restored directory away. \
                 Otherwise, with --initial-cluster-state=auto, the old members may join the restored cluster."
                    .into(),
            );
        }
    }

    lines.extend(
        plan.rejected().filter_map(|it| outcome(plan.data(), &it.source.name, it.data, it.loss, it.is_guess)),
    );

    let members = plan.rejected().filter(|it| it.data.is_member());
    lines.extend(members.filter_map(|it| other_users(plan.data(), &it.source.name, it.data)));

    for source in &plan.sources {
        let name = argument(&source.name);
        if source.damage.is_some() {
            lines.push(format!("{name} is corrupted, and may have had later writes."));
        }
        lines.extend(disputed(source));
        if source.backup.as_ref().is_some_and(|backup| backup.has_other_history) {
            lines.push(format!(
                "The restore discards the writes of any other timeline in {name}. `quorate backup list` \
                 shows the timelines."
            ));
        }
    }

    let has_other_past = plan.rejected().any(|it| it.loss == Loss::Other || it.is_guess);
    let judges_by_log = candidates(&plan.sources).any(|it| it.data.is_running() || it.data.may_be_auto());
    if !plan.is_copy
        && plan.data().hosts().len() > 1
        && (has_other_past || judges_by_log && plan.is_unconfirmed())
    {
        // A history that has diverged in these ways keeps its IDs, so its shorter log looks like a prefix of the longer one.
        lines.push(
            "Members on other hosts are compared only by their last log entry. If one was started from a \
             volume snapshot or an etcdutl restore,\n\
             its writes since then may be lost. Stop such a member, even with --initial-cluster-state=auto, and use --join, which \
             compares the keys and the users."
                .into(),
        );
    }
    if plan.data().facts.members.is_empty() {
        lines.push(format!(
            "{chosen} lists no members. If it was salvaged, it also lacks what the salvage reported as lost."
        ));
    }
    lines
}

/// Says what the restore will do, and what will be missing.
pub fn plan(host: &Host, plan: &Plan) -> String {
    let revision = plan.data().last_write().old_revision;
    let time = plan.chosen().backup.as_ref().map(|backup| format!(" ({})", backup.time));
    let mut lines = vec![
        format!(
            "{} becomes the only member of a new cluster, at {}.",
            host.label(),
            name(host.peer_urls.join(","))
        ),
        format!("Any writes after revision {revision}{} will be missing.", time.unwrap_or_default()),
    ];
    lines.extend(losses(plan));

    for Rejected { source, data, loss, is_guess } in plan.rejected().filter(|it| it.source.kind.is_given()) {
        let name = argument(&source.name);
        if is_guess {
            lines.push(format!(
                "{name} has a shorter log, but after a rollback it may be the newer one. To restore it, add \
                 --use {name}."
            ));
        } else if loss < Loss::Overruled && data.point.digest != plan.data().point.digest {
            lines.push(format!("{name} is older, and is not used. To go back to it, add --use {name}."));
        }
    }

    if let Some(advice) = host.unread_backup.clone() {
        lines.push(advice);
    } else if plan.sources.iter().all(|source| source.kind != Kind::Backup) {
        lines.push("If you have a continuous backup, name it with --from: it may be newer.".into());
    }

    let knows_current_members = candidates(&plan.sources)
        .any(|it| !it.source.kind.is_given() && it.data.is_member() && !it.data.is_just_restored());
    if !plan.is_copy && !knows_current_members {
        lines.push(
            "Members that were added after these sources were written may still have a quorum. If there are \
             any, name them in --endpoints."
                .into(),
        );
    }

    let is_unseen = |peer: &&Peer| candidates(&plan.sources).all(|it| it.data.facts.member_id != peer.id);
    let unseen: Vec<String> = other_voters(host, plan).into_iter().filter(is_unseen).map(label).collect();
    if !unseen.is_empty() {
        lines.push(format!(
            "Not compared: {}. Make sure that they are down, and not just unreachable. If one still has data, run this \
             command there with --dry-run, and compare.",
            unseen.join(", ")
        ));
    }
    lines.join("\n")
}

/// The URL at which the other hosts can reach the restored member. Without better knowledge, it has the usual port.
fn client_url(host: &Host, plan: &Plan) -> String {
    let peer_url = &host.peer_urls[0];
    let known = [host.client_urls.clone(), running::client_urls(peer_url, &plan.sources)].concat();
    let host_of = |url: &str| Url::parse(url).ok().map(|url| url.host().to_owned());

    match known.iter().find(|url| host_of(url) == host_of(peer_url)).or(known.first()) {
        Some(url) => url.clone(),
        // The original may have that port on this very host.
        None if plan.is_copy => "CLIENT_URL".into(),
        None => {
            let (scheme_and_host, _port) = peer_url.rsplit_once(':').unwrap_or_default();
            format!("{scheme_and_host}:{CLIENT_PORT}")
        }
    }
}

/// `line` completes a command, on a line of its own.
fn other_hosts_step(host: &Host, plan: &Plan, line: impl Fn(&str) -> String) -> String {
    let hosts = others(host, plan, joining(old_members(plan)));
    let mut identities: Vec<String> = hosts.into_iter().map(identity_flags).collect();
    if identities.is_empty() {
        identities.push("--name NAME --peer-urls URL".into());
    }
    let restore = command(&host.directory.data, host.directory.wal.as_deref());
    let joins: String = match host.has_settings {
        true => line("quorate restore --join"),
        false => identities.iter().map(|identity| line(&format!("{restore} --join {identity}"))).collect(),
    };

    if host.is_auto && host.has_settings {
        return format!(
            "Start the member on each other host that has lost its data. It joins by itself, as does a member that is still running.\n\
             On a host whose member is stopped and has its old data, run this instead. It tells you when to start the member:{joins}"
        );
    }
    format!(
        "On each other host, stop the member and run that host's command below, which tells you when to start the member.\n\
         Correct the command if that host has a new address or different directories. Never start a member on its old data.\n\
         With --initial-cluster-state=auto, an empty host that you start and a member that is still running both join by themselves.\n\
         If such a member fails to join, the doctor reports a split brain (rival-cluster).{joins}"
    )
}

pub fn next_steps(host: &Host, plan: &Plan, flags: &Flags) -> String {
    let is_any_given = |names: &[&str]| names.iter().any(|name| flags.changed(name));
    let has_users = plan.data().remains.as_ref().is_some_and(|it| it.state.auth().is_enabled());
    let user = if has_users && !is_any_given(&["user", "secret-file", "cert"]) { " --user root" } else { "" };
    let endpoint = client_url(host, plan);
    let line = |words: &str| format!("\n  {}{user}", Shell::of_caller(flags).line(words, &[&endpoint], &[]));

    let mut steps = Vec::new();
    if plan.is_copy {
        steps.push(
            "Give the copy its own --initial-cluster-token, list of hosts and backup location.".to_owned(),
        );
    }
    steps.push(format!("Start {} as usual. It serves clients at once.", host.label()));
    if plan.data().facts.has_alarm {
        steps.push(format!(
            "An alarm of the old cluster still blocks writes. Disarm it:{}",
            line("etcdctl alarm disarm")
        ));
    }

    steps.extend([
        other_hosts_step(host, plan, line),
        format!("Check the cluster:{}", line("quorate doctor")),
        "Restart the clients that cache keys, such as kube-apiserver and its controllers.".to_owned(),
        format!(
            "Start the continuous backup if it is stopped, or save a snapshot:{}",
            line("etcdctl snapshot save after-restore.db")
        ),
    ]);

    let mut text = "Next:".to_owned();
    text.extend(
        (1..).zip(steps).map(|(number, step)| format!("\n  {number}. {}", step.replace('\n', "\n     "))),
    );
    if endpoint.starts_with("https:") && !is_any_given(&["secret-file", "cacert"]) {
        text += "\nAdd --secret-file, or --cacert, --cert and --key, to these commands.";
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use messages::members::placeholder_urls;
    use units::MemberId;

    #[test]
    fn no_host_is_told_to_join_at_a_placeholder() {
        let peer = |id, name: &str, peer_urls, is_voter| Peer {
            id: MemberId(id),
            name: name.into(),
            peer_urls,
            is_voter,
        };
        let voter = peer(2, "m2", vec!["http://h2:2380".into()], true);
        let vacated = peer(3, "m3", placeholder_urls(MemberId(3)), true);
        let learner = peer(4, "m3", vec!["http://h3:2380".into()], false);
        let flags = |members: &[Peer]| joining(members).map(identity_flags).collect::<Vec<_>>();

        assert_eq!(flags(&[voter, learner.clone()]), ["--name m2 --peer-urls http://h2:2380"]);
        assert_eq!(flags(&[vacated.clone(), learner]), ["--name m3 --peer-urls http://h3:2380"]);
        assert_eq!(flags(&[vacated]), ["--name m3 --peer-urls URL"]);
    }
}
