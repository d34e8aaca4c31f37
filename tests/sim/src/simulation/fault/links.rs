//! Faults of the network. The end of one fault heals all links.

use super::Timer;
use crate::{
    network::{LinkQuality, Slow},
    schedule::{MS, Micros, SECOND},
    simulation::Environment,
};

impl<E> Environment<E> {
    pub fn heal_links(&mut self) {
        self.tell(format_args!("All links work again."));
        self.network.heal();
    }

    fn heal_later(&mut self, longest: Option<Micros>) {
        let duration = self.draw.between(300 * MS, longest.unwrap_or(4 * SECOND));
        self.set_timer(duration, Timer::Heal);
    }

    pub(super) fn partition(&mut self, longest: Option<Micros>) {
        let (near, far): (Vec<_>, Vec<_>) = (0..self.machines.len()).partition(|_| self.draw.percent(50));
        self.separate(&near, &far);
        self.heal_later(longest);
    }

    pub(super) fn break_link(&mut self, slot: usize, other: usize, longest: Option<Micros>) {
        self.separate(&[slot], &[other]);
        self.heal_later(longest);
    }

    /// Cuts all links between two groups of machines.
    pub fn separate(&mut self, near: &[usize], far: &[usize]) {
        if !near.is_empty() && !far.is_empty() && near != far {
            self.tell(format_args!("The machines {near:?} and {far:?} cannot reach each other."));
        }
        for (a, b) in near.iter().flat_map(|a| far.iter().map(move |b| (*a, *b))) {
            self.network.cut((a, b));
            self.network.cut((b, a));
        }
    }

    pub fn cut_off(&mut self, slot: usize, inwards: bool, outwards: bool, longest: Option<Micros>) {
        self.cut_links(slot, inwards, outwards);
        self.heal_later(longest);
    }

    pub fn cut_links(&mut self, slot: usize, inwards: bool, outwards: bool) {
        let lost = match (inwards, outwards) {
            (true, true) => "send or receive",
            (true, false) => "receive",
            (false, _) => "send",
        };
        self.tell(format_args!("m{slot} cannot {lost} messages."));
        for other in (0..self.machines.len()).filter(|other| *other != slot) {
            if inwards {
                self.network.cut((other, slot));
            }
            if outwards {
                self.network.cut((slot, other));
            }
        }
    }

    /// Delays the messages to or from one machine.
    pub fn delay_links(&mut self, slot: usize, inwards: bool, slow: Slow) {
        for other in 0..self.machines.len() {
            self.network.slow_down(if inwards { (other, slot) } else { (slot, other) }, slow);
        }
    }

    pub(super) fn slow_links(&mut self, slot: usize, inwards: bool, longest: Option<Micros>) {
        let delay_ms = self.draw.between(100, 3000);
        let direction = if inwards { "to" } else { "from" };
        self.tell(format_args!("Messages {direction} m{slot} are delayed by {delay_ms} ms."));
        self.delay_links(slot, inwards, Slow::By(delay_ms * MS));
        self.heal_later(longest);
    }

    pub(super) fn delay_then_mute(&mut self, slot: usize) {
        self.tell(format_args!("Messages to m{slot} arrive later and later."));
        self.delay_links(slot, true, Slow::More { since: self.now });
        let delay = self.draw.between(4, 7) * SECOND;
        self.set_timer(delay, Timer::Mute(slot));
    }

    pub(super) fn change_link_quality(&mut self) {
        let quality = LinkQuality::draw(&mut self.draw);
        self.tell(format_args!("The network now loses {} % of all messages.", quality.lost_permille / 10));
        self.network.set_link_quality(quality);
    }
}
