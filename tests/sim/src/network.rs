//! Links between members. They delay, drop, duplicate and reorder messages, and can be cut in one direction.
//!
//! The caller must mark forwarded proposals as not repeatable, because real connections never duplicate them.

use crate::schedule::{MS, Micros};
use seeded::Rng;
use std::collections::{BTreeMap, BTreeSet};

/// How links behave while nothing is cut.
#[derive(Clone, Copy, Debug)]
pub struct LinkQuality {
    pub delay_max: Micros,
    pub lost_permille: u64,
    pub repeated_permille: u64,
    /// The number of messages per thousand that may overtake earlier ones.
    pub reordered_permille: u64,
}

impl LinkQuality {
    pub const RELIABLE: LinkQuality =
        LinkQuality { delay_max: 2 * MS, lost_permille: 0, repeated_permille: 0, reordered_permille: 0 };

    pub fn draw(draw: &mut Rng) -> LinkQuality {
        if draw.percent(40) {
            return LinkQuality::RELIABLE;
        }
        LinkQuality {
            delay_max: draw.between(1, 60) * MS,
            lost_permille: [0, 10, 100, 300][draw.below(4) as usize],
            repeated_permille: [0, 10, 100][draw.below(3) as usize],
            reordered_permille: [0, 10, 200][draw.below(3) as usize],
        }
    }
}

/// One direction of a connection: the indexes of the sending and the receiving machine.
pub type Link = (usize, usize);

/// Extra delay on a link.
#[derive(Clone, Copy, Debug)]
pub enum Slow {
    By(Micros),
    /// A growing delay: a message sent at time `now` is delayed by `(now - since) / 2`.
    More {
        since: Micros,
    },
}

#[derive(Debug)]
pub struct Network {
    link_quality: LinkQuality,
    cut: BTreeSet<Link>,
    slow: BTreeMap<Link, Slow>,
    /// For each link, the arrival time of the last in-order message. The next in-order message must arrive after it.
    last: BTreeMap<Link, Micros>,
    /// The time by which all messages that were sent over slow links have arrived, not counting duplicates.
    pub delayed_until: Micros,
    /// If true, a machine's requests to itself do not use a link.
    pub has_loopback: bool,
}

impl Network {
    pub fn new(link_quality: LinkQuality) -> Network {
        Network {
            link_quality,
            cut: BTreeSet::new(),
            slow: BTreeMap::new(),
            last: BTreeMap::new(),
            delayed_until: 0,
            has_loopback: false,
        }
    }

    pub fn link_quality(&self) -> LinkQuality {
        self.link_quality
    }

    pub fn set_link_quality(&mut self, link_quality: LinkQuality) {
        self.link_quality = link_quality;
    }

    pub fn cut(&mut self, link: Link) {
        self.cut.insert(link);
    }

    pub fn slow_down(&mut self, link: Link, slow: Slow) {
        self.slow.insert(link, slow);
    }

    /// Restores all cut and slow links. Messages in flight keep their arrival times.
    pub fn heal(&mut self) {
        self.cut.clear();
        self.slow.clear();
    }

    pub fn is_cut(&self, link: Link) -> bool {
        self.cut.contains(&link)
    }

    /// The extra delay of a slow link at `now`.
    pub fn delay(&self, link: Link, now: Micros) -> Micros {
        match self.slow.get(&link) {
            None => 0,
            Some(Slow::By(time)) => *time,
            Some(Slow::More { since }) => (now - since) / 2,
        }
    }

    /// Returns the arrival times of a message that is sent at `now`: none if it is lost, and two if it is duplicated.
    /// Only a `repeatable` message can be duplicated.
    pub fn send(&mut self, link: Link, now: Micros, repeatable: bool, draw: &mut Rng) -> Vec<Micros> {
        if self.cut.contains(&link) || draw.permille(self.link_quality.lost_permille) {
            return Vec::new();
        }
        let slow = self.delay(link, now);
        let mut arrivals = vec![now + slow + draw.between(50, self.link_quality.delay_max)];
        if !draw.permille(self.link_quality.reordered_permille) {
            let last = self.last.entry(link).or_default();
            *last = arrivals[0].max(*last + 1);
            arrivals[0] = *last;
        }
        if slow > 0 {
            self.delayed_until = self.delayed_until.max(arrivals[0]);
        }
        if repeatable && draw.permille(self.link_quality.repeated_permille) {
            arrivals.push(arrivals[0] + draw.between(1, 500 * MS));
        }
        arrivals
    }
}
