//! Decides which survivor is recovered, and whether recovery is safe. It does no I/O.

use messages::log::{EntryId, Peer, Survivor};

use super::Claims;
use crate::program;

/// The refusal for an endpoint that knows a leader.
pub fn has_leader(endpoint: &str) -> String {
    format!(
        "{endpoint} has a leader, so the cluster needs no recovery.\nReplace a lost member with `{} member replace`. \
         If members have only just failed, try again in a few seconds.",
        program::name()
    )
}

/// The origin of a survivor's report.
#[derive(Debug, PartialEq, Eq)]
pub enum Source {
    Directory,
    Endpoint(String),
}

/// The command's knowledge of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status<'a> {
    Examined(&'a Source, &'a Survivor),
    /// The member is named in `--survivor`.
    Claimed(EntryId),
    /// The member is named in `--lost`.
    Lost,
    Missing,
}

/// A member of the old cluster.
#[derive(Debug)]
pub struct Row<'a> {
    pub peer: &'a Peer,
    /// The member's name, or its ID if the name is empty or ambiguous.
    pub label: String,
    pub status: Status<'a>,
}

impl Row<'_> {
    /// The last entry of the member's log; `None` unless it survives.
    pub fn last(&self) -> Option<EntryId> {
        match self.status {
            Status::Examined(_, survivor) => Some(survivor.last),
            Status::Claimed(last) => Some(last),
            Status::Lost | Status::Missing => None,
        }
    }
}

/// A peer URL of member `id` that accepts connections.
#[derive(Debug)]
pub struct Listener {
    pub id: u64,
    pub url: String,
    pub occupant: Occupant,
}

/// The process that listens at a member's peer URL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Occupant {
    Member,
    /// It belongs to a cluster that does not list the member.
    Stranger,
    /// It lists no members, for example because it requires a peer certificate.
    Unidentified,
}

#[derive(Debug)]
pub struct Plan<'a> {
    /// The examined survivor with the most up-to-date log. Its list of members counts.
    pub newest: &'a Survivor,
    pub rows: Vec<Row<'a>>,
    /// The member of the first `--data-dir`.
    chosen: Option<u64>,
}

impl<'a> Plan<'a> {
    /// Matches the survivors and the claims with the members. Directories come first in `survivors`.
    pub fn new(survivors: &'a [(Source, Survivor)], claims: &Claims) -> Result<Plan<'a>, String> {
        let (newest_source, newest) = survivors.iter().max_by_key(|(_, found)| (found.last, found.commit)).ok_or_else(|| {
            format!(
                "no survivor answers.\nCheck --endpoints and the TLS flags. A member that was restarted without a quorum \
                 serves no clients: stop it, and run on its host:\n  {} cluster recover --dry-run --data-dir DATA_DIR",
                program::name()
            )
        })?;
        let row = |peer: &'a Peer| {
            let is_unique = newest.members.iter().filter(|other| other.name == peer.name).count() == 1;
            let label =
                if is_unique && !peer.name.is_empty() { peer.name.clone() } else { notation::hex(peer.id) };
            Row { peer, label, status: Status::Missing }
        };
        let chosen =
            survivors.first().filter(|first| first.0 == Source::Directory).map(|first| first.1.member_id);
        let mut plan = Plan { newest, rows: newest.members.iter().map(row).collect(), chosen };
        plan.rows.sort_by(|a, b| a.label.cmp(&b.label));
        for (source, survivor) in survivors {
            let at = place(source, survivor);
            if survivor.cluster_id != newest.cluster_id {
                return Err(format!(
                    "{at} belongs to cluster {:x}, but {} to cluster {:x}.\nGive the survivors of one cluster. If one \
                     of them is recovered already, add the others to it instead of recovering again.",
                    survivor.cluster_id,
                    place(newest_source, newest),
                    newest.cluster_id
                ));
            }
            // A learner never campaigns, so it remembers a dead leader.
            if survivor.leader != 0 && survivor.peer(survivor.member_id).is_some_and(|own| own.is_voter) {
                return Err(has_leader(at));
            }
            if newest.peer(survivor.member_id).is_none() {
                return Err(format!(
                    "{at} was removed from the cluster, or never finished joining it.\nLeave it out."
                ));
            }
            plan.set(&notation::hex(survivor.member_id), Status::Examined(source, survivor))?;
        }
        // Check this before the names, which a recovered member no longer knows.
        if plan.rows.len() == 1 {
            plan.check_quorum()?;
        }
        claims.survivors.iter().try_for_each(|(name, last)| plan.set(name, Status::Claimed(*last)))?;
        claims.lost.iter().try_for_each(|name| plan.set(name, Status::Lost))?;
        Ok(plan)
    }

    fn set(&mut self, name: &str, status: Status<'a>) -> Result<(), String> {
        let id = u64::from_str_radix(name, 16).ok();
        let Some(row) = self.rows.iter_mut().find(|row| row.label == name || Some(row.peer.id) == id) else {
            return Err(format!("there is no member {name:?}.\nChoose from {}.", self.labels(|_| true)));
        };
        match (row.status, status) {
            (Status::Missing, _) => row.status = status,
            // A running member's own report counts. `ETCDCTL_ENDPOINTS` may name it beside a printed command.
            (Status::Examined(Source::Endpoint(_), _), Status::Claimed(_) | Status::Examined(..)) => {}
            _ => {
                return Err(format!(
                    "{} is given twice.\nGive each member once: in --endpoints, --data-dir, --survivor or --lost.",
                    row.label
                ));
            }
        }
        Ok(())
    }

    /// Lists the selected members, separated by commas.
    pub fn labels(&self, select: impl Fn(&Row) -> bool) -> String {
        self.rows.iter().filter(|row| select(row)).map(|row| row.label.as_str()).collect::<Vec<_>>().join(",")
    }

    /// The survivor with the most up-to-date log. Among equals, the chosen one wins, and then the first by name.
    pub fn best(&self) -> &Row<'a> {
        let rank = |row: &&Row| (row.last(), Some(row.peer.id) == self.chosen);
        self.rows.iter().rev().max_by_key(rank).expect("a plan has a survivor")
    }

    /// Returns the numbers of surviving voters and of all voters.
    pub fn voters(&self) -> (usize, usize) {
        let voters = self.rows.iter().filter(|row| row.peer.is_voter);
        (voters.clone().filter(|row| row.last().is_some()).count(), voters.count())
    }

    /// True if every majority includes a survivor, so that the best log holds all committed entries.
    pub fn is_lossless(&self) -> bool {
        let (surviving, all) = self.voters();
        2 * surviving >= all && !self.newest.has_pending_change
    }

    pub fn check_quorum(&self) -> Result<(), String> {
        let (surviving, all) = self.voters();
        if 2 * surviving <= all {
            return Ok(());
        }
        let advice = match all {
            1 => "If you have just recovered it, the recovery is complete.",
            _ => "If they run but elect no leader, check the network and the certificates of the peer port.",
        };
        Err(format!(
            "the survivors are a majority ({surviving} of {all} voters), so the cluster needs no recovery.\n\
             Start {} with the usual flags. {advice}",
            self.labels(|row| row.last().is_some())
        ))
    }

    /// Refuses if a member that is taken for lost may be running, or if a new cluster may exist already.
    pub fn check_listeners(&self, listeners: &[Listener], forced: bool) -> Result<(), String> {
        for Listener { id, url, occupant } in listeners {
            let Some(Row { label, status, .. }) = self.rows.iter().find(|row| row.peer.id == *id) else {
                continue;
            };
            let include = format!(
                "add its client URL to --endpoints; or stop it, run a dry run with its --data-dir on its host, and add \
                 --survivor {label}=TERM:INDEX here"
            );
            return Err(match (occupant, status) {
                (Occupant::Stranger, _) => format!(
                    "the peer URL of {label}, {url}, answers for a cluster without that member.\nIf the cluster is \
                     recovered already, add this host to it instead of recovering again. Otherwise stop that process."
                ),
                (_, Status::Examined(..) | Status::Claimed(_)) => continue,
                (Occupant::Unidentified, Status::Lost) if forced => continue,
                (Occupant::Member, _) => {
                    format!("{label} is not lost: it answers at {url}.\nTo include it, {include}.")
                }
                (Occupant::Unidentified, _) => format!(
                    "{label} may not be lost: a process listens at {url}.\nIf it has its data, {include}.\n\
                     If it has no data, stop it, or name it in --lost and add --force."
                ),
            });
        }
        Ok(())
    }

    /// Refuses unless all members are accounted for, and the first `--data-dir` holds the best log.
    pub fn check_choice(&self) -> Result<(), String> {
        let missing = self.labels(|row| row.status == Status::Missing);
        let best = self.best();
        match self.chosen {
            _ if !missing.is_empty() => Err(format!("--lost does not name {missing}")),
            None => Err(format!("recovery needs the data directory of {}", best.label)),
            Some(id) if id == best.peer.id => Ok(()),
            Some(_) => Err(format!("{} has a more up-to-date log than the first --data-dir", best.label)),
        }
    }
}

/// Returns the endpoint or directory at which a survivor was examined.
pub fn place<'a>(source: &'a Source, survivor: &'a Survivor) -> &'a str {
    match source {
        Source::Endpoint(endpoint) => endpoint,
        Source::Directory => survivor.data_dir.as_deref().unwrap_or_default(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Stopped members `m1`, `m2`, … with these last terms and indexes, in a cluster of five with so many `voters`.
    fn stopped(voters: u64, logs: &[(u64, u64)]) -> Vec<(Source, Survivor)> {
        let peer = |id| Peer { id, name: format!("m{id}"), peer_urls: Vec::new(), is_voter: id + voters > 5 };
        let survivor = |(member_id, &(term, index))| {
            let (last, members) = (EntryId { term, index }, (1..=5).map(peer).collect());
            (Source::Directory, Survivor { member_id, last, members, ..Survivor::default() })
        };
        (1..).zip(logs).map(survivor).collect()
    }

    fn lost(names: &str) -> Claims {
        Claims { lost: names.split_whitespace().map(String::from).collect(), ..Claims::default() }
    }

    #[test]
    fn the_term_counts_before_the_index() {
        for (logs, best) in [([(2, 90), (3, 10)], "m2"), ([(3, 9), (3, 10)], "m2"), ([(3, 9), (3, 9)], "m1")]
        {
            let survivors = stopped(5, &logs);
            let plan = Plan::new(&survivors, &lost("m3 m4 5")).unwrap();
            assert_eq!((plan.best().label.as_str(), plan.check_choice().is_ok()), (best, best == "m1"));
        }
    }

    #[test]
    fn only_voters_count_for_the_quorum_and_the_loss() {
        for (voters, count, expected) in
            [(5, 2, Some(false)), (5, 3, None), (4, 2, Some(false)), (4, 3, Some(true)), (1, 4, Some(false))]
        {
            let mut survivors = stopped(voters, &vec![(2, 9); count]);
            let plan = Plan::new(&survivors, &lost("")).unwrap();
            assert_eq!(plan.check_quorum().ok().map(|()| plan.is_lossless()), expected, "{voters} {count}");
            survivors.iter_mut().for_each(|(_, survivor)| survivor.has_pending_change = true);
            assert!(!Plan::new(&survivors, &lost("")).unwrap().is_lossless());
        }
    }

    #[test]
    fn only_a_voter_proves_that_a_leader_exists() {
        for (voters, accepted) in [(5, false), (4, true)] {
            let mut survivors = stopped(voters, &[(2, 9)]);
            survivors[0].1.leader = 2;
            assert_eq!(Plan::new(&survivors, &lost("")).is_ok(), accepted);
        }
    }

    #[test]
    fn force_covers_only_an_unidentified_process_at_a_lost_member() {
        let survivors = stopped(5, &[(2, 9)]);
        let plan = Plan::new(&survivors, &lost("m2")).unwrap();
        for (id, occupant, expected) in [
            (2, Occupant::Unidentified, [false, true]),
            (3, Occupant::Unidentified, [false, false]),
            (2, Occupant::Member, [false, false]),
            (1, Occupant::Stranger, [false, false]),
        ] {
            let listeners = [Listener { id, url: String::new(), occupant }];
            assert_eq!(
                [false, true].map(|forced| plan.check_listeners(&listeners, forced).is_ok()),
                expected
            );
        }
    }
}
