//! The source that tells hosts where the others are, such as DNS or a cloud's API.

use super::AutoWorld;
use crate::{
    process::Due,
    schedule::{MS, SECOND},
};
use auto::{LookupError, Urls};
use server::PeerEvent;
use std::{io, sync::Arc};

impl AutoWorld {
    fn true_list(&self) -> Vec<Urls> {
        let listed = self.present().filter(|slot| !self.hosts[*slot].is_unlisted);
        listed.map(|slot| vec![self.hosts[slot].url.clone()]).collect()
    }

    pub(super) fn look_up(&mut self, slot: usize) {
        self.hosts[slot].lookups += 1;
        let addresses = match &self.hosts[slot].wrong_list {
            Some((until, addresses)) if self.env.now < *until => addresses.clone(),
            _ => Ok(self.true_list()),
        };
        let at = self.env.now + self.env.draw.between(MS, 300 * MS);
        self.env.due_at(at, slot, Due::Peer(PeerEvent::Addresses(addresses)));
    }

    /// Freezes each host's list for a while. Hosts share one of two partial lists, so that groups of them can agree.
    pub(super) fn distort_lists(&mut self) {
        self.env.tell(format_args!("The source gives partial or stale lists for a while."));
        let whole = self.true_list();
        // A third choice omits a host from neither part, so that the parts overlap.
        let choices = self.env.draw.between(2, 3);
        let mut parts = [Vec::new(), Vec::new()];
        for urls in &whole {
            // With a size of one, every part would be a complete list for a cluster of its own.
            let omitted = if self.plan.size == 1 { 2 } else { self.env.draw.below(choices) as usize };
            (0..2).filter(|part| *part != omitted).for_each(|part| parts[part].push(urls.clone()));
        }
        for host in &mut self.hosts {
            let own: Vec<_> =
                parts.iter().filter(|part| part.iter().any(|urls| urls[0] == host.url)).collect();
            let addresses = match self.env.draw.below(10) {
                0 => Err(Arc::new(io::Error::other("the source is down")) as LookupError),
                1 => Ok(self.env.draw.pick(&parts).clone()),
                2 | 3 => Ok(whole.clone()),
                _ => Ok(self.env.draw.try_pick(&own).map_or_else(Vec::new, |part| part.to_vec())),
            };
            host.wrong_list = Some((self.env.now + self.env.draw.between(SECOND, 10 * SECOND), addresses));
        }
    }
}
