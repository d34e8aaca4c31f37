//! The branches that a host writes: none, one, or two while a new base is on its way.

use super::shipper::Shipper;
use crate::format::name::{ChainName, Note};

#[derive(Default)]
pub enum Phase {
    #[default]
    StandingBy,
    Writing(Box<Shipper>),
    /// This host goes on writing the old chain until the new one has its base.
    HandingOver {
        old: Box<Shipper>,
        new: Box<Shipper>,
        /// The marks that `old` had taken when `new` began.
        marks: usize,
    },
}

impl Phase {
    /// Oldest first.
    pub fn shippers(&self) -> impl DoubleEndedIterator<Item = &Shipper> {
        let slots = match self {
            Phase::StandingBy => [None, None],
            Phase::Writing(only) => [Some(only), None],
            Phase::HandingOver { old, new, .. } => [Some(old), Some(new)],
        };
        slots.into_iter().flatten().map(Box::as_ref)
    }

    pub fn shippers_mut(&mut self) -> impl Iterator<Item = &mut Shipper> {
        let slots = match self {
            Phase::StandingBy => [None, None],
            Phase::Writing(only) => [Some(only), None],
            Phase::HandingOver { old, new, .. } => [Some(old), Some(new)],
        };
        slots.into_iter().flatten().map(Box::as_mut)
    }

    pub fn shipper_of(&mut self, chain: ChainName) -> Option<&mut Shipper> {
        self.shippers_mut().find(|shipper| shipper.chain() == chain)
    }

    pub fn add(&mut self, shipper: Shipper) {
        let new = Box::new(shipper);
        *self = match std::mem::take(self) {
            Phase::StandingBy => Phase::Writing(new),
            Phase::Writing(old) => Phase::HandingOver { marks: old.marks_taken(), old, new },
            Phase::HandingOver { .. } => unreachable!("no base is taken during a handover"),
        };
    }

    pub fn remove(&mut self, chain: ChainName) -> Option<Box<Shipper>> {
        let (next, removed) = match std::mem::take(self) {
            Phase::Writing(only) if only.chain() == chain => (Phase::StandingBy, Some(only)),
            Phase::HandingOver { old, new, .. } if old.chain() == chain => (Phase::Writing(new), Some(old)),
            Phase::HandingOver { old, new, .. } if new.chain() == chain => (Phase::Writing(old), Some(new)),
            unchanged => (unchanged, None),
        };
        *self = next;
        removed
    }

    /// The last part of a new base waits until the old chain has stored a mark from after that snapshot. A host that
    /// takes over resumes only the new chain, so the time between the two would otherwise be in neither.
    pub fn may_complete_base(&self) -> bool {
        match self {
            Phase::HandingOver { old, marks, .. } => old.marks_stored() > *marks,
            Phase::StandingBy | Phase::Writing(_) => true,
        }
    }

    /// Records that the new chain continues the old one, once the old one has been extended after the new snapshot. A
    /// restore in between would have replaced the member's log, and so have ended the old chain.
    pub fn link_chains(&mut self) {
        if self.may_complete_base()
            && let Phase::HandingOver { old, new, .. } = self
        {
            new.add_note(Note::Follows(old.chain().token()));
        }
    }
}
