//! The operator who answers the alerts: chooses a side, and follows the manual's steps for keeping it.

use super::{World, ledger::Writes};
use crate::{
    report::Count,
    schedule::{Micros, SECOND},
    simulation::Simulation,
    world::Event,
};

/// The time in which members must have noticed that they differ.
const NOTICED_WITHIN: Micros = 15 * SECOND;
const AGREED_WITHIN: Micros = 60 * SECOND;

impl World {
    pub(super) fn decide(&mut self) {
        self.have_faults_ended = true;
        self.ledger().copies.iter_mut().for_each(|copy| copy.has_alerted = false);
        self.env.at(self.env.now + NOTICED_WITHIN, Event::Nothing);
        self.run_for(NOTICED_WITHIN);
        if self.env.is_over() || self.agreement(&Writes::new()).is_ok() {
            return;
        }
        let has_alert = self.ledger().copies.iter().any(|copy| copy.has_alerted);
        if !has_alert && self.slots().all(|slot| self.is_ready(slot)) {
            return self.env.fail("the members differ in silence");
        }
        let outvoted = self.slots().filter(|slot| self.is_outvoted(*slot)).count();
        self.env.report.add(Count::Outvoted, outvoted as u64);
        let chosen = self.any_machine();
        let writes = self.writes_of(chosen);
        let (side, others): (Vec<usize>, Vec<usize>) =
            self.slots().partition(|slot| self.is_ready(*slot) && self.writes_of(*slot) == writes);
        self.env.tell(format_args!("The operator keeps the data of m{chosen}."));
        self.ledger().is_bug_mended = true;
        if side.len() > others.len() {
            self.env.count(Count::KeptMajority);
            others.iter().for_each(|slot| self.empty(*slot, true));
            others.into_iter().for_each(|slot| self.release(slot));
            self.await_agreement(&writes);
        } else if let Some(backup) = self.back_up(chosen) {
            self.env.count(Count::KeptMinority);
            self.slots().for_each(|slot| self.restore(slot, &backup));
            self.write_for(SECOND);
            self.slots().for_each(|slot| self.release(slot));
            self.await_agreement(&backup.writes);
        }
    }

    pub(in crate::world) fn await_agreement(&mut self, kept: &Writes) {
        if let Err(missing) = self.until(AGREED_WITHIN, |world| world.agreement(kept)) {
            self.env.fail(format!("no agreement {missing}"));
        }
    }

    /// As `/readyz`: the member has caught up with a leader, and no majority contradicts it.
    fn is_ready(&self, slot: usize) -> bool {
        let applied = |slot| self.env.member(slot).map(|member| member.applied_index());
        self.serves(slot) && !self.is_outvoted(slot) && applied(slot) == self.leader().and_then(applied)
    }

    fn agreement(&mut self, kept: &Writes) -> Result<(), String> {
        let first = self.writes_of(0);
        match self.slots().find(|slot| !self.is_ready(*slot) || self.writes_of(*slot) != first) {
            Some(slot) => Err(format!("m{slot} is not ready, or differs from m0")),
            None if !first.is_superset(kept) => Err("writes of the kept side are missing".into()),
            None => Ok(()),
        }
    }
}
