//! The members of the old cluster, each as a survivor, as lost or as missing. It does no I/O.

#[cfg(test)]
mod tests;

use cobra::exit::{Failure, Outcome};
use messages::log::{EntryId, Peer};
use notation::hex;
use terminal::{Align, Columns, Palette, name};
use units::MemberId;

use crate::planner::running::{self, Listener, Occupant};
use crate::planner::{Kind, Plan, Source, refused};
use crate::program;

#[derive(Clone, Copy)]
enum Status<'a> {
    Examined(&'a Source),
    /// The member is named in `--survivor`.
    Claimed(EntryId),
    Lost,
    Missing,
}

struct Row<'a> {
    peer: &'a Peer,
    /// The member's name, or its ID if the name is empty or ambiguous.
    label: String,
    status: Status<'a>,
}

impl Row<'_> {
    /// The last entry of the member's log; `None` unless it survives.
    fn last(&self) -> Option<EntryId> {
        match self.status {
            Status::Examined(source) => source.data.as_ref().map(|data| data.facts.last),
            Status::Claimed(last) => Some(last),
            Status::Lost | Status::Missing => None,
        }
    }
}

pub struct Roster<'a> {
    plan: &'a Plan,
    rows: Vec<Row<'a>>,
}

impl<'a> Roster<'a> {
    pub fn new(plan: &'a Plan, stopped: &[(&str, EntryId)], lost: &[String]) -> Result<Roster<'a>, Failure> {
        let newest = &plan.data().facts;
        let row = |peer: &'a Peer| {
            let is_unique = newest.members.iter().filter(|other| other.name == peer.name).count() == 1;
            let label = if is_unique && !peer.name.is_empty() { peer.name.clone() } else { hex(peer.id) };
            Row { peer, label, status: Status::Missing }
        };
        let mut roster = Roster { plan, rows: newest.members.iter().map(row).collect() };
        roster.rows.sort_by(|a, b| a.label.cmp(&b.label));

        for (source, facts) in plan.sources.iter().filter_map(|it| Some((it, &it.data.as_ref()?.facts))) {
            if facts.cluster_id != newest.cluster_id || newest.peer(facts.member_id).is_none() {
                return Err(refused(format!(
                    "{} belongs to cluster {:x}, and is not in the newest survivor's member list of the \
                     cluster {:x}.\n\
                     Leave it out of this command. If the newest survivor has already been recovered, add \
                     the other hosts to its cluster.",
                    name(&source.name),
                    facts.cluster_id,
                    newest.cluster_id
                )));
            }
            roster.set(&hex(facts.member_id), Status::Examined(source))?;
        }

        // Check this before the names, which a recovered member no longer knows.
        if roster.rows.len() == 1 {
            roster.check_minority()?;
        }

        for (word, last) in stopped {
            roster.set(word, Status::Claimed(*last))?;
        }
        for word in lost {
            roster.set(word, Status::Lost)?;
        }
        Ok(roster)
    }

    /// Sets the status of the member whose label or hexadecimal ID is `word`.
    fn set(&mut self, word: &str, status: Status<'a>) -> Outcome {
        let id = u64::from_str_radix(word, 16).ok().map(MemberId);
        let Some(row) = self.rows.iter_mut().find(|row| row.label == word || Some(row.peer.id) == id) else {
            return Err(refused(format!(
                "there is no member {word:?}.\nChoose from {}.",
                self.labels(|_| true)
            )));
        };

        match (row.status, status) {
            (Status::Missing, _) => row.status = status,
            // A running member's own report counts. `ETCDCTL_ENDPOINTS` may name it beside a printed command.
            (Status::Examined(source), Status::Claimed(_)) if source.kind == Kind::Running => {}
            _ => return Err(refused(format!("{} is given twice. Give each member once.", name(&row.label)))),
        }
        Ok(())
    }

    fn labels(&self, select: impl Fn(&Row) -> bool) -> String {
        self.rows.iter().filter(|row| select(row)).map(|row| name(&row.label)).collect::<Vec<_>>().join(",")
    }

    /// The planner's choice, unless a member that it could not read claims a later entry.
    fn best(&self) -> &Row<'a> {
        let is_chosen = |row: &Row| row.peer.id == self.plan.data().facts.member_id;
        let candidates =
            self.rows.iter().filter(|row| is_chosen(row) || matches!(row.status, Status::Claimed(_)));
        candidates.max_by_key(|row| (row.last(), is_chosen(row))).expect("the chosen source is a member")
    }

    fn surviving_voters(&self) -> Vec<MemberId> {
        self.rows
            .iter()
            .filter(|row| row.peer.is_voter && row.last().is_some())
            .map(|row| row.peer.id)
            .collect()
    }

    pub fn check_minority(&self) -> Outcome {
        let advice = "If you have just recovered this member, the recovery is complete.";
        running::check_minority(self.plan.data(), &self.surviving_voters(), advice)
    }

    /// Refuses if a member that is taken for lost may be running, or if a new cluster may exist already.
    pub fn check_listeners(&self, listeners: &[Listener], is_forced: bool) -> Outcome {
        for row in &self.rows {
            for Listener { url, occupant, .. } in listeners.iter().filter(|it| it.id == row.peer.id) {
                let (finding, advice) = match (occupant, row.status) {
                    (Occupant::OtherCluster, _) => (
                        "cannot be reached, because a member of another cluster answers",
                        "If that is the recovered cluster, add this host to it. Otherwise stop the process \
                         at that address.",
                    ),
                    (_, Status::Examined(_) | Status::Claimed(_)) => continue,
                    (Occupant::Unidentified | Occupant::Unresolved(_), Status::Lost) if is_forced => continue,
                    (Occupant::Unresolved(cause), Status::Lost) => {
                        return Err(refused(running::unresolved(url, cause)));
                    }
                    (Occupant::Unresolved(cause), _) => {
                        let finding = running::unresolved(url, cause);
                        return Err(refused(format!(
                            "{finding} With --force, you must also name {} in --lost.",
                            name(&row.label)
                        )));
                    }
                    (Occupant::Member, _) => {
                        ("is not lost: it answers", "Give it in --endpoints or --survivor.")
                    }
                    (Occupant::Unidentified, _) => (
                        "may not be lost: a process listens",
                        "This command cannot identify that process; check --secret-file and the TLS flags. If the member still has its data, add the member to --endpoints or --survivor. If its data is gone, name the member in --lost, and add --force.",
                    ),
                };
                return Err(refused(format!("{} {finding} at {}.\n{advice}", name(&row.label), name(url))));
            }
        }
        Ok(())
    }

    /// The member of the first `--data-dir`, if it has the best log and all others are accounted for.
    pub fn own_member(&self) -> Result<&Peer, String> {
        let missing = self.labels(|row| matches!(row.status, Status::Missing));
        let best = self.best();
        match best.status {
            _ if !missing.is_empty() => Err(format!("--lost does not name {missing}")),
            Status::Examined(source) if source.kind == Kind::Own => Ok(best.peer),
            _ => Err(format!(
                "{} has a more up-to-date log, and must be the first --data-dir",
                name(&best.label)
            )),
        }
    }

    pub fn table(&self) -> String {
        let cells = |row: &Row| {
            let status = match row.status {
                Status::Examined(it) if it.kind == Kind::Running => format!("running at {}", name(&it.name)),
                Status::Examined(it) => format!("stopped, in {}", name(&it.name)),
                Status::Claimed(_) => "named in --survivor".to_owned(),
                Status::Lost => "named in --lost".to_owned(),
                Status::Missing => format!("missing ({})", name(row.peer.peer_urls.join(","))),
            };
            let role = if row.peer.is_voter { "voter" } else { "learner" };
            [name(&row.label), hex(row.peer.id), role.into(), row.last().map_or("-".into(), entry), status]
        };

        let headings = ["MEMBER", "ID", "ROLE", "LAST TERM:INDEX", "STATUS"].map(|text| (text, Align::Left));
        format!(
            "Cluster {:x}: found {} of {} voters.\n{}",
            self.plan.data().facts.cluster_id,
            self.surviving_voters().len(),
            self.plan.data().voters().count(),
            Columns { headings, rows: self.rows.iter().map(cells).collect() }.draw(Palette::of_stdout())
        )
    }

    /// Names the best log, and says which writes may be lost.
    pub fn loss(&self) -> String {
        let data = self.plan.data();
        // Half of the voters intersect every quorum, unless a pending membership change has altered the quorums.
        let intersects_every_quorum =
            2 * self.surviving_voters().len() >= data.voters().count() && !data.facts.has_pending_change;

        let loss = if matches!(self.best().status, Status::Claimed(_)) {
            "To see which writes may be lost, run this command with --dry-run on that member's host."
                .to_owned()
        } else if data.remains.as_ref().is_some_and(|remains| remains.disputed > 0) {
            "May be lost: requests that only an older Go etcd accepts, and writes that reached no survivor."
                .to_owned()
        } else if intersects_every_quorum {
            "No acknowledged write is lost: each one reached at least one survivor. This does not hold if a \
             survivor's data directory is an older copy."
                .to_owned()
        } else {
            format!(
                "May be lost: writes after revision {} that reached only {}.\n\
                 A backup may have them: `quorate restore --data-dir DIR --from BACKUP` restores the backup \
                 or the survivor's data, whichever is newer.",
                data.revision(),
                self.labels(|row| row.last().is_none())
            )
        };
        format!("{} has the most up-to-date log.\n{loss}", name(&self.best().label))
    }

    /// The steps that lead to the recovery, with the exact command.
    pub fn steps(&self, repeated_flags: &str) -> String {
        let best = self.best();
        let facts = Some(&self.plan.data().facts).filter(|facts| facts.member_id == best.peer.id);
        let data_dir = facts.and_then(|facts| facts.data_dir.as_deref()).unwrap_or("DATA_DIR");

        let mut command = format!("{} cluster recover --data-dir {}", program::name(), list_item(data_dir));
        if let Some(wal_dir) = facts.and_then(|facts| facts.wal_dir.as_ref()) {
            command += &format!(" --wal-dir {}", list_item(wal_dir));
        }
        for row in self.rows.iter().filter(|row| row.peer.id != best.peer.id) {
            command += &match row.last() {
                Some(last) => format!(" --survivor {}", list_item(&format!("{}={}", row.label, entry(last)))),
                None => format!(" --lost {}", list_item(&row.label)),
            };
        }
        command += repeated_flags;

        format!(
            "Next:\n  \
             1. Make sure that {} will never start with the old data, because that could form a second \
             cluster.\n  \
             2. Keep {} stopped, and run on its host:\n     \
             {command}",
            self.labels(|row| row.last().is_none()),
            name(&best.label)
        )
    }
}

fn entry(id: EntryId) -> String {
    format!("{}:{}", id.term, id.index)
}

/// Quotes one value of a flag that takes a comma-separated list.
fn list_item(text: &str) -> String {
    if text.contains([',', '"']) {
        terminal::argument(format!("\"{}\"", text.replace('"', "\"\"")))
    } else {
        terminal::argument(text)
    }
}
