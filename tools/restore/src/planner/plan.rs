//! The chosen source, the loss of each other one, and the record of both in the new data.

use cobra::exit::{self, Failure};
use member::restart::recover::{self, Fate, Founder, Origin, Recovered, RecoveryPoint};
use units::MemberId;

use super::{
    Host,
    choice::{self, Loss},
    source::{Candidate, Data, Source, candidates},
};
use cobra::exit::refused;

/// The number of points that an [`Origin`] keeps beside its own. Members under `auto` send the points in each query,
/// whose size is limited. Data whose point was dropped needs the operator's consent again.
const POINTS_MAX: usize = 63;

/// Revisions stay below this if they can, because Lua clients such as APISIX print only 14 digits.
const REVISION_EXACT_MAX: i64 = 100_000_000_000_000;
/// The clock counts revisions from the start of 2026, in microseconds of Unix time.
const CLOCK_START_MICROS: i64 = 1_767_225_600_000_000;
/// The clock allows 100,000 revisions a second, and reaches [`REVISION_EXACT_MAX`] after 31 years.
const MICROS_PER_REVISION: i64 = 10;

/// Chooses a first revision above all that clients may have seen. `highest` is the highest in any source.
///
/// The sources may know nothing of an earlier restore. But no cluster outruns the clock for long, so the clock is
/// above all of that restore's revisions too. `margin` stands in for a clock that is behind, or absurd. On top of a
/// revision from the clock, it would put this restore ahead of the next one.
fn first_revision(highest: i64, margin: i64, unix_micros: i64) -> Option<i64> {
    let by_clock = unix_micros.saturating_sub(CLOCK_START_MICROS) / MICROS_PER_REVISION;
    let is_clock_usable = highest < by_clock && by_clock < REVISION_EXACT_MAX;
    if is_clock_usable { Some(by_clock) } else { highest.checked_add(margin) }
}

/// A source that was not chosen, and its loss.
pub(super) struct Rejected<'a> {
    pub source: &'a Source,
    pub data: &'a Data,
    pub loss: Loss,
    /// See [`choice::is_guess`].
    pub is_guess: bool,
}

pub struct Plan {
    pub sources: Vec<Source>,
    /// The position of the chosen source.
    at: usize,
    /// One for each source that was compared.
    losses: Vec<Loss>,
    /// The positions of the sources for which [`choice::is_guess`] holds.
    guesses: Vec<usize>,
    /// True if the operator has named a time or a revision to restore.
    pub is_point_in_time: bool,
    /// True for a second cluster beside the original.
    pub is_copy: bool,
}

impl Plan {
    /// The source at `at` must have data.
    pub fn new(sources: Vec<Source>, at: usize) -> Plan {
        let mut plan = Plan {
            sources,
            at,
            losses: Vec::new(),
            guesses: Vec::new(),
            is_point_in_time: false,
            is_copy: false,
        };
        let loss =
            |other: &Source| other.data.as_ref().map_or(Loss::Nothing, |it| choice::loss(plan.data(), it));
        plan.losses = plan.sources.iter().map(loss).collect();

        let unproven =
            candidates(&plan.sources).filter(|it| matches!(plan.losses[it.at], Loss::Unproven { .. }));
        plan.guesses = unproven
            .filter(|it| choice::is_guess(plan.data(), it.data, &plan.sources))
            .map(|it| it.at)
            .collect();
        plan
    }

    /// True if only its longer log puts the chosen source before a file or a backup.
    pub fn is_guess(&self) -> bool {
        self.rejected().any(|it| it.is_guess && it.source.kind.is_given() && !it.data.is_member())
    }

    /// See [`Origin::is_unconfirmed`]. Even a backup needs a member, since its writer may have missed a rollback.
    pub(super) fn is_unconfirmed(&self) -> bool {
        match self.data().unchanged_origin() {
            _ if self.is_guess() => true,
            Some(previous) => previous.is_unconfirmed,
            None => choice::witnesses(self.data(), &self.sources).next().is_none(),
        }
    }

    pub fn chosen(&self) -> &Source {
        &self.sources[self.at]
    }

    pub fn data(&self) -> &Data {
        self.chosen().data.as_ref().expect("only a source with data is chosen")
    }

    /// The sources with data, apart from the chosen one.
    pub(super) fn rejected(&self) -> impl Iterator<Item = Rejected<'_>> {
        candidates(&self.sources).filter(|it| it.at != self.at).map(|Candidate { at, source, data }| {
            Rejected { source, data, loss: self.losses[at], is_guess: self.guesses.contains(&at) }
        })
    }

    /// Builds the record of this restore: the sources that [`super::report::plan`] has shown, and the points that they
    /// have inherited from earlier restores.
    fn origin(&self, revision: i64) -> Origin {
        let chosen = self.data();
        let previous = chosen.unchanged_origin();
        let mut point = chosen.last_write().clone();
        if self.is_copy {
            // The original must not take a copy for its successor, so the point has no IDs. It serves only a later
            // command that corrects this one.
            let point = RecoveryPoint {
                cluster_id: 0,
                member_id: MemberId::NONE,
                member_ids: Vec::new(),
                revision,
                ..point
            };
            return Origin { point, ..Origin::default() };
        }

        let mut points: Vec<RecoveryPoint> = chosen.points().filter(|it| **it != point).cloned().collect();

        for Rejected { data: other, loss, is_guess, .. } in self.rejected() {
            let is_same_cluster = choice::is_same_cluster(&other.point, &point);
            // A database file has no cluster ID, so take it from another source of the same history.
            if point.cluster_id == 0 && is_same_cluster && loss != Loss::Other {
                point.cluster_id = other.point.cluster_id;
            }

            let fate = match loss {
                // A member that has restarted empty has the old IDs, but its log is not the old cluster's.
                _ if is_same_cluster && other.is_blank() => continue,
                // A guess is no consent to set aside a member that has the data of this file.
                _ if is_guess && !other.is_member() => continue,
                Loss::Nothing => Fate::Kept,
                Loss::Later => Fate::Later,
                Loss::Unproven { .. } | Loss::Overruled | Loss::Other => Fate::Other,
            };

            // A point-in-time restore whose result is not chosen again is undone, and gives up nothing.
            for inherited in other.points().filter(|it| it.last != choice::ANY_END) {
                let listed = RecoveryPoint { fate: fate.max(inherited.fate), ..inherited.clone() };
                if !points.contains(&listed) && !points.contains(inherited) {
                    points.push(listed);
                }
            }
        }

        if self.is_point_in_time {
            // The old cluster may go on if this restore is abandoned. So the point ends at the highest revision seen here,
            // and an old member with later writes does not give up its data automatically.
            let seen = self
                .rejected()
                .map(|other| other.data.last_write())
                .filter(|it| choice::is_same_cluster(it, &point));
            let highest = seen.map(|it| it.old_revision).fold(chosen.revision(), i64::max);
            points.push(RecoveryPoint {
                last: choice::ANY_END,
                old_revision: highest,
                digest: None,
                fate: Fate::Later,
                ..chosen.point.clone()
            });
        }
        points.drain(..points.len().saturating_sub(POINTS_MAX));

        // The points of earlier restores keep their revision.
        point.revision = revision;
        for other in points.iter_mut().filter(|it| it.revision == 0) {
            other.revision = revision;
        }

        let is_rollback = self.is_point_in_time || previous.is_some_and(|origin| !origin.is_newest);
        let gives_up_writes = self.losses.iter().any(|loss| *loss > Loss::Overruled);
        Origin {
            point,
            members: previous.map_or(&chosen.facts.members, |origin| &origin.members).clone(),
            others: points,
            is_newest: !is_rollback && !gives_up_writes,
            is_unconfirmed: self.is_unconfirmed(),
        }
    }

    /// Makes `host` the only member of a new cluster, whose revision is above all that clients may have seen.
    pub fn write(mut self, host: &Host, margin: i64) -> Result<Recovered, Failure> {
        let backed_up = self.sources.iter().flat_map(|source| &source.backup).map(|it| it.revision_max);
        let stored = self.sources.iter().flat_map(|source| &source.data).map(Data::revision);
        let highest = backed_up.chain(stored).max().unwrap_or(0);
        let now = jiff::Timestamp::now().as_microsecond();
        let revision =
            first_revision(highest, margin, now).ok_or_else(|| refused("the revision is too large"))?;

        let same_history = self.rejected().filter(|it| it.loss != Loss::Other).map(|it| it.source);
        let backup = [self.chosen()].into_iter().chain(same_history).find_map(|it| it.backup.as_ref());
        let founder = Founder {
            name: host.name.clone(),
            peer_urls: host.peer_urls.clone(),
            random: random_number()?,
            revision,
            origin: self.origin(revision),
            label: if self.is_copy { Some(Vec::new()) } else { backup.map(|it| it.label.clone()) },
        };

        let remains = self.sources[self.at].data.take().and_then(|data| data.remains);
        let remains = remains.expect("a running member is restored on its own host");
        // SMB cannot move the old data aside while it is open as another source.
        self.sources.iter_mut().for_each(|source| source.data = None);
        host.replace_data(|disk, layout, on_progress| {
            recover::prepare_from(disk, layout, remains, founder, on_progress)
        })
    }
}

fn random_number() -> Result<u64, Failure> {
    let mut number = [0; 8];
    aws_lc_rs::rand::fill(&mut number)
        .map_err(|_| Failure::new(exit::ERROR, "the system has no random numbers"))?;
    Ok(u64::from_le_bytes(number))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::planner::report;
    use messages::log::{EntryId, Peer, Survivor};
    use units::{Index, Term};

    fn source(cluster_id: u64, revision: i64) -> Source {
        let members = vec![Peer {
            id: MemberId(cluster_id),
            name: String::new(),
            peer_urls: Vec::new(),
            is_voter: true,
        }];
        let last = EntryId { term: Term(2), index: Index(revision.unsigned_abs()) };
        Source::running(
            "source",
            Survivor { cluster_id, last, commit: last.index, revision, members, ..Survivor::default() },
        )
    }

    /// Takes cluster 1 back to revision 5.
    fn earlier(others: impl IntoIterator<Item = Source>) -> Plan {
        Plan { is_point_in_time: true, ..Plan::new([source(1, 5)].into_iter().chain(others).collect(), 0) }
    }

    /// The data that `plan` would write, as cluster 2.
    fn result(plan: &Plan) -> Source {
        let mut result = source(2, 1000);
        result.data.as_mut().unwrap().origin = Some(plan.origin(1000));
        result
    }

    /// The revisions up to which old members yield with any log.
    fn bounds(plan: &Plan) -> Vec<i64> {
        plan.origin(2000).points().filter(|it| it.last == choice::ANY_END).map(|it| it.old_revision).collect()
    }

    #[test]
    fn an_earlier_moment_gives_up_only_the_revisions_that_were_seen_in_its_cluster() {
        assert_eq!(bounds(&earlier([])), [5]);
        assert_eq!(bounds(&earlier([source(1, 9), source(3, 70), result(&earlier([]))])), [9]);
    }

    #[test]
    fn the_limit_of_judging_other_hosts_is_printed_only_beside_another_past() {
        let mut plan = Plan::new(vec![source(1, 5)], 0);
        let facts = &mut plan.sources[0].data.as_mut().unwrap().facts;
        facts.member_id = MemberId(1);
        facts.members.push(Peer { id: MemberId(2), ..facts.members[0].clone() });
        assert!(report::losses(&plan).is_empty());

        plan.sources.push(source(3, 9));
        assert!(report::losses(&Plan::new(plan.sources, 0)).concat().contains("volume snapshot"));
    }

    #[test]
    fn a_running_member_confirms_a_backup_only_at_its_end() {
        for (revision, is_confirmed) in [(9, true), (5, false)] {
            let mut sources = vec![source(1, 9), source(1, revision)];
            sources[1].data.as_mut().unwrap().facts.member_id = MemberId(1);
            let members = &mut sources[0].data.as_mut().unwrap().facts.members;
            members.push(Peer { id: MemberId(2), ..members[0].clone() });

            let plan = Plan::new(sources, 0);
            assert_eq!(plan.origin(1000).is_unconfirmed, !is_confirmed);
            assert_eq!(report::losses(&plan).is_empty(), is_confirmed);
        }
    }

    #[test]
    fn a_later_restore_begins_above_an_earlier_one_that_it_does_not_know() {
        const SECOND: i64 = 1_000_000;
        let now = 1_800_000_000 * SECOND;
        let first = first_revision(50, 1000 * SECOND, now).unwrap();
        let second = first_revision(first + 7, 1000 * SECOND, now + SECOND).unwrap();
        let third = first_revision(50, 1000 * SECOND, now + 2 * SECOND).unwrap();
        assert!([50, first + 7, second + 50_000, third, REVISION_EXACT_MAX].is_sorted_by(|a, b| a < b));

        for wrong_clock in [0, 50, 1 << 53] {
            assert_eq!(first_revision(50, 1000, wrong_clock), Some(1050));
        }
    }

    #[test]
    fn a_corrected_moment_gives_up_nothing() {
        let sources = || vec![result(&earlier([source(1, 9)])), source(1, 9)];
        assert_eq!(bounds(&Plan::new(sources(), 0)), [9]);
        assert!(bounds(&Plan::new(sources(), 1)).is_empty());
    }

    #[test]
    fn the_loss_that_no_revision_bounds_is_printed_except_for_a_copy() {
        assert!(
            report::losses(&earlier([])).concat().contains("users, roles and leases, and the writes that")
        );
        assert!(report::losses(&Plan { is_copy: true, ..earlier([]) }).is_empty());
    }
}
