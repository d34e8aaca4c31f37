//! Tells members that a peer's connections have closed, and that it refuses new ones.
//!
//! Only the host of a killed process says so; a host without power and a cut link are silent. The news can arrive after
//! the process has started again, and a firewall can make it up. It must cost no safety in either case.

use super::{Event, World};
use crate::{
    process::Due,
    schedule::{MS, Micros, SECOND},
};
use server::PeerEvent;

impl World {
    /// Reports the end of the process on `slot` to the members that can reach its host.
    pub(super) fn report_death(&mut self, slot: usize) {
        for other in (0..self.machines.len()).filter(|other| *other != slot) {
            let links = [(slot, other), (other, slot)];
            if links.iter().any(|link| self.network.is_cut(*link)) {
                continue;
            }
            let longest = if self.draw.percent(10) { 3 * SECOND } else { 20 * MS };
            let slow: Micros = links.iter().map(|link| self.network.delay(*link, self.now)).sum();
            let delay = slow + self.draw.between(100, longest);
            self.refuse(other, slot, delay);
        }
    }

    /// Makes some members believe that the running process on `slot` has ended.
    pub(super) fn feign_death(&mut self, slot: usize) {
        for other in (0..self.machines.len()).filter(|other| *other != slot) {
            if self.draw.percent(60) {
                self.trace
                    .tell(self.now, format_args!("A firewall refuses m{other} a connection to m{slot}."));
                let delay = self.draw.between(100, 20 * MS);
                self.refuse(other, slot, delay);
            }
        }
    }

    fn refuse(&mut self, slot: usize, peer: usize, delay: Micros) {
        let (id, incarnation) = (self.machines[peer].member_id, self.machines[slot].incarnation);
        for event in [PeerEvent::Disconnected(id), PeerEvent::Refused(id)] {
            self.schedule.at(self.now + delay, Event::Due { slot, incarnation, due: Due::Peer(event) });
        }
    }
}
