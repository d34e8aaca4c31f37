//! The rows of a member whose data is corrupt, or in the middle of a repair.

use super::{Case, Row, answer};
use crate::{Decision, Identity, Listing, Obstacle, Opening, Question, Refusal, Step};
use call::peer;
use data_dir::{Admission, Damage, DamageMarker, Ids, Marker, Part, Stage};

impl Case<'_> {
    /// Continues the repair that a marker records. The files themselves may no longer show the corruption.
    pub(super) fn unfinished_repair(&self, is_forced: bool) -> Row<Option<Opening>> {
        let Some(DamageMarker { damage, stage, admission }) = self.found.repair.clone() else {
            return Ok(None);
        };

        match (stage, admission) {
            // The WAL's volume was only unmounted.
            (Stage::NoLog, _) if self.found.data.has_log() => Err(Decision::Take(Step::CancelRepair)),
            (_, _) if is_forced => Ok(None),
            (Stage::NoLog | Stage::Found, Some(_)) | (_, None) => self.repair(&damage, false).map(Some),
            // The permission to discard the WAL was read from a file, so check it again before any data is moved.
            (Stage::RemoveOldCopies | Stage::MoveAside, Some(admission))
                if let Some(reason) = admission.flaw(self.found.ids) =>
            {
                Err(Refusal::WrongAdmission { marker: self.flags.layout.marker(Marker::Damaged), reason }
                    .into())
            }
            (
                Stage::RemoveOldCopies | Stage::MoveAside | Stage::CreateLog | Stage::Refill,
                Some(admission),
            ) => Ok(Some(Opening::Refill { damage, stage, admission })),
        }
    }

    /// Begins a repair, unless it is impossible or forbidden.
    pub(super) fn repair(&self, damage: &Damage, is_forced: bool) -> Row<Opening> {
        let Case { flags, found, learned } = self;
        if damage.is_failed_read && !learned.has_read_again {
            return Err(Decision::Take(Step::ReadAgain(damage.clone())));
        }

        // If a repair of the WAL is unfinished, the member still lacks entries, whichever file has failed this time.
        let lacks_entries = found.repair.as_ref().is_some_and(|marker| marker.damage.part == Part::Log);
        let damage = Damage { part: if lacks_entries { Part::Log } else { damage.part }, ..damage.clone() };

        let (ids, mut contacts) = self.known_members();
        let is_alone = match ids {
            Some(ids) => {
                !contacts.is_empty() && contacts.iter().all(|it| it.is_learner || it.id == ids.member_id)
            }
            None => contacts.len() == 1,
        };
        if is_alone || is_forced || learned.is_sole_voter {
            return Err(self.give_up(damage, Obstacle::Alone));
        }
        if flags.repairs_max == 0 {
            return Err(self.give_up(damage, Obstacle::Disabled));
        }
        if found.recent_repairs >= flags.repairs_max {
            return Err(self.give_up(damage, Obstacle::TooOften(found.recent_repairs)));
        }

        let seed = |urls: &Vec<String>| peer::Member { peer_urls: urls.clone(), ..Default::default() };
        contacts.extend(flags.seeds.iter().map(seed));

        let needs_refill =
            damage.is_failed_read && found.failed_read.as_ref().is_some_and(|it| it.needs_refill);
        match damage.part {
            Part::Database if !needs_refill => Ok(Opening::FetchDatabase { damage, contacts }),
            Part::Database | Part::Log => {
                self.repair_log(Damage { part: Part::Log, ..damage }, ids, contacts)
            }
        }
    }

    fn repair_log(&self, damage: Damage, ids: Option<Ids>, contacts: Vec<peer::Member>) -> Row<Opening> {
        let urls: Vec<String> = contacts.iter().flat_map(|contact| contact.peer_urls.clone()).collect();
        if urls.is_empty() {
            return Err(self.give_up(damage, Obstacle::Alone));
        }

        let identity = match ids {
            Some(ids) => Identity::Known(ids),
            None => *answer(&self.learned.answers.identity, || Question::Identity(urls))?,
        };
        match identity {
            Identity::Known(ids) => Ok(Opening::AwaitAdmission { damage, contacts, ids }),
            Identity::Unlisted { cluster_id } => {
                Err(self.give_up(damage, Obstacle::Unidentified { cluster_id }))
            }
            Identity::Silent => Err(Decision::Take(Step::StartOver)),
        }
    }

    /// The IDs and the members, as far as the corrupt files, the marker of an earlier repair and the peers tell them.
    fn known_members(&self) -> (Option<Ids>, Vec<peer::Member>) {
        let admission = self.found.repair.as_ref().and_then(|marker| marker.admission.as_ref());
        let mut ids = self.found.ids.or(admission.map(Admission::ids));
        let mut members: Vec<_> =
            self.members().chain(admission.into_iter().flat_map(|it| it.members.clone())).collect();

        if let Some(Listing::Listed { cluster, own_id }) = &self.learned.answers.listing {
            ids = ids.or(Some(Ids { member_id: *own_id, cluster_id: cluster.id }));
            members.extend(cluster.members.clone());
        }
        (ids, members)
    }

    fn give_up(&self, damage: Damage, obstacle: Obstacle) -> Decision {
        let is_database_marked =
            self.found.repair.as_ref().is_some_and(|it| it.damage.part == Part::Database);
        match obstacle {
            Obstacle::Alone if is_database_marked => Decision::Take(Step::DropMarker(damage)),
            Obstacle::Alone | Obstacle::Disabled | Obstacle::TooOften(_) | Obstacle::Unidentified { .. } => {
                Refusal::Unrepaired { damage, obstacle }.into()
            }
        }
    }
}
