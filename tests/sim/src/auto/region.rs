//! A region loses power, and the operator restores the cluster from a member elsewhere. Then the region boots with its quorum.
//!
//! The old members must elect no leader, and must keep their data, until the operator keeps one side.

use super::{AutoWorld, Count, ELECTION, safety::ensure};
use crate::{schedule::MS, simulation::Simulation};

impl AutoWorld {
    pub(super) fn region_returns(&mut self, is_static: bool) -> Result<(), String> {
        let size = *self.env.draw.pick(&[3, 5]);
        let voters = self.assemble(size, 0)?;
        let survivor = *self.env.draw.pick(&voters);
        if is_static {
            // The survivor drops `auto` only with the restore, so that the old cluster can replace it in the end.
            self.hosts[survivor].lacks_auto = true;
            for slot in voters.iter().filter(|slot| **slot != survivor) {
                self.hosts[*slot].lacks_auto = true;
                self.restart(*slot, ELECTION);
            }
            self.await_write()?;
        }

        // The region has a write that the restore lacks, so no member may join the restored cluster by itself.
        let split = self.split_off(survivor, &voters)?;
        let [old, new] = [split.survivor.cluster_id, split.recovered.cluster_id];
        let region = self.hosts_of(old);
        region.iter().for_each(|slot| self.crash(*slot));
        self.env.heal_links();
        self.cue("the restored cluster's leader", |world| world.leader_of(new).is_some())?;

        let spread = *self.env.draw.pick(&[2 * MS, 5 * ELECTION]);
        region.iter().for_each(|slot| self.env.start_after(MS, spread, *slot));
        for _ in 0..200 {
            self.run_for(ELECTION / 10);
            ensure(self.leader_of(old).is_none(), || "the lost region has come back to life".into())?;
        }

        let all_wait = region.iter().all(|slot| self.is_superseded(*slot));
        ensure(all_wait, || "an old member does not wait for the operator".into())?;
        ensure(self.present().all(|slot| self.has_dispute(slot)), || {
            "a member reports no split brain".into()
        })?;

        let winner = *self.env.draw.pick(&[old, new]);
        self.keep_soon(winner)?;
        self.cue("a leader of the kept cluster", |world| world.leader_of(winner).is_some())?;
        self.run_for(20 * ELECTION);
        ensure(winner == old || self.leader_of(old).is_none(), || {
            "the discarded cluster has a leader".into()
        })?;
        ensure((self.counted(Count::SetAside) == 0) == is_static, || {
            "a member must move its data aside under auto, and only there".into()
        })?;

        // The static members of the discarded cluster join the other one once they have `auto`.
        for slot in voters {
            if std::mem::take(&mut self.hosts[slot].lacks_auto) {
                self.restart(slot, ELECTION);
            }
        }
        self.cue("the losers to join", |world| world.hosts_of(winner).len() == size)?;
        self.forget_losing_writes(winner, &split);
        Ok(())
    }
}
