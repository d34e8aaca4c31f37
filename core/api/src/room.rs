//! Decides whether a write fits into the size limits of its key prefixes, before it is proposed.
//!
//! A write is refused only because of the bytes that its prefix already stores. A write that is proposed but not applied yet
//! *reserves* its bytes. Each member knows only its own reservations, so it keeps them within a small share of the space left
//! under the limit. A write beyond that share is not refused, but *held* until earlier writes are applied. Together, the
//! members can exceed a limit by less than a quarter of it, plus one write for each member except one.
//!
//! A write that has timed out may still be applied, so its reservation outlasts its call. A member's proposals are applied in
//! the order of their request IDs, or never. So a reservation ends when its write or a later one is applied. Otherwise it ends
//! once its write is too old to be still in any queue, and a read index has proven that this member is up to date.

use crate::{call_map::KeyedHash, continuation::Postponed, status::Lack, waits::Ticket};
use call::{Budget, Charge, Purpose};
use member::{InternalRequester, Member, Outputs};
use rustc_hash::FxHashMap;
use state::limits::{Claim, Limits};
use std::{
    collections::{BTreeMap, VecDeque, hash_map::Entry},
    hash::BuildHasher,
};
use units::Time;

/// The proposed but unapplied writes of all members together may take 1/`SHARE_DIVISOR` of the space that is left under
/// a key prefix's size limit.
const SHARE_DIVISOR: u64 = 4;
/// The number of request timeouts after which a proposal can be in no queue any more. It can wait for one timeout on
/// this member, and for another one on the leader.
const TIMEOUTS_IN_FLIGHT_MAX: u64 = 2;

/// The hash that identifies a key prefix with a size limit. A collision is harmless: writes to the two prefixes would
/// only be delayed more often.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PrefixId(u64);

#[derive(Debug)]
struct Reservation {
    request_id: u64,
    prefix: PrefixId,
    bytes: u64,
    since: Time,
}

/// A write that is delayed by the size limit of its key prefix. `ticket` identifies its call in the API's table of
/// waiting calls, from which the call is removed if it times out.
#[derive(Debug)]
pub struct Held {
    pub ticket: Ticket,
    pub write: Box<Postponed>,
}

#[derive(Debug, Default)]
struct Queue {
    writes: VecDeque<Held>,
    bytes: usize,
}

#[derive(Debug)]
pub struct Room {
    hash: KeyedHash,
    /// The bytes reserved under prefix limits by this member's proposed but unapplied writes, in the order of their
    /// request IDs.
    reservations: VecDeque<Reservation>,
    /// For each key prefix, the total bytes of this member's proposed but unapplied writes. A prefix without such
    /// writes has no entry.
    reserved: FxHashMap<PrefixId, u64>,
    /// Set while a read index is pending to detect lost proposals. Once the read index is confirmed, writes that were
    /// proposed before this time and are still unapplied count as lost, and their reserved bytes are released.
    expiring_before: Option<Time>,
    held: BTreeMap<PrefixId, Queue>,
    held_bytes: usize,
    /// The key prefixes that may have gained space under their size limit, so that their first delayed write should be retried.
    woken: VecDeque<PrefixId>,
    /// Counts the memory that tracks the sizes of limited key prefixes against the member's memory budget for clients.
    table_charge: Charge,
}

/// True if tracking the sizes of limited key prefixes has used up its share of the memory budget. Keys under new
/// sub-prefixes of a wildcard limit (such as `/tenants/*/`) are then refused.
pub fn refuses_new_folders(limits: &Limits, budget: &Budget) -> bool {
    limits.bytes() >= budget.limit_table_bytes_max()
}

impl Room {
    pub fn new(seed: u64, budget: &Budget) -> Room {
        Room {
            hash: KeyedHash::new(seed),
            reservations: VecDeque::new(),
            reserved: FxHashMap::default(),
            expiring_before: None,
            held: BTreeMap::new(),
            held_bytes: 0,
            woken: VecDeque::new(),
            table_charge: budget.charge_for(Purpose::Limits, 0),
        }
    }

    fn id(&self, claim: &Claim<'_>) -> PrefixId {
        PrefixId(self.hash.hash_one(claim.prefix))
    }

    /// Returns the reason why a key prefix's size limit refuses a write, or `None` if it does not. `claim` describes
    /// what the write adds to that prefix.
    pub fn lack(claim: &Claim<'_>, limits: &Limits, budget: &Budget) -> Option<Lack> {
        match claim {
            _ if claim.used_bytes.saturating_add(claim.bytes) > claim.limit_bytes => Some(Lack::Bytes),
            Claim { has_unwanted_key: true, .. } => Some(Lack::NewKey),
            Claim { is_new_folder: true, .. } if refuses_new_folders(limits, budget) => Some(Lack::NewFolder),
            _ => None,
        }
    }

    /// Returns the ID of the claim's key prefix if the write must be delayed, because too many bytes for it are
    /// proposed but unapplied. Call it only if [`Room::lack`] has found no reason to refuse the write.
    pub fn must_wait(&self, claim: &Claim<'_>, members: usize) -> Option<PrefixId> {
        let prefix = self.id(claim);

        // Only the bytes of earlier unapplied writes are compared with this member's share of the prefix's free space.
        // If this write's own size counted too, small writes could starve a large one.
        let reserved = *self.reserved.get(&prefix)?;
        let room = claim.limit_bytes - claim.used_bytes;
        (reserved > room / SHARE_DIVISOR / members.max(1) as u64 || reserved + claim.bytes > room)
            .then_some(prefix)
    }

    pub fn reserve(&mut self, request_id: u64, claim: &Claim<'_>, member: &Member, now: Time) {
        let value_bytes_max = if claim.repeats_value { member.settings().request_bytes_max } else { 0 };
        let (prefix, bytes) = (self.id(claim), claim.bytes + value_bytes_max as u64);
        *self.reserved.entry(prefix).or_default() += bytes;
        self.reservations.push_back(Reservation { request_id, prefix, bytes, since: now });
    }

    /// Releases the bytes that this member's proposals have reserved under prefix limits, up to and including the applied
    /// request `request_id`. Another member's request releases nothing, because its ID lies below or above all reserved IDs.
    #[inline]
    pub fn on_applied(&mut self, request_id: u64) {
        if self.reservations.back().is_some_and(|newest| request_id <= newest.request_id) {
            self.release_while(|oldest| oldest.request_id <= request_id);
        }
    }

    fn release_while(&mut self, has_ended: impl Fn(&Reservation) -> bool) {
        while let Some(Reservation { prefix, bytes, .. }) =
            self.reservations.pop_front_if(|first| has_ended(first))
        {
            if let Entry::Occupied(mut reserved) = self.reserved.entry(prefix) {
                *reserved.get_mut() -= bytes;
                if *reserved.get() == 0 {
                    reserved.remove();
                }
            }
            if self.held.contains_key(&prefix) && self.woken.back() != Some(&prefix) {
                self.woken.push_back(prefix);
            }
        }
    }

    /// Releases the bytes that lost proposals have reserved under prefix limits, if the read index that [`Room::tick`]
    /// has requested is confirmed. That read index proves that this member has not merely fallen behind.
    #[inline]
    pub fn take_read(&mut self, out: &mut Outputs) {
        if let Some(cutoff) = self.expiring_before
            && let Some(is_confirmed) = out.take_read(InternalRequester::Reservations.token())
        {
            self.expiring_before = None;
            self.release_while(|oldest| is_confirmed && oldest.since < cutoff);
        }
    }

    pub fn tick(&mut self, member: &mut Member, budget: &Budget, now: Time) {
        // The table of prefix sizes can outgrow its share of the memory budget, through sub-prefixes that existed
        // before their wildcard limit or were written through Go members. Charge no more than that share, so that
        // clients are not left without memory. The excess is bounded like the key index.
        self.table_charge.set(member.state().limits().bytes().min(budget.limit_table_bytes_max()));

        // Retry the delayed writes of every prefix at each tick: a compaction may have freed space, or the limit may
        // have changed.
        self.woken = self.held.keys().copied().collect();

        let cutoff = now.saturating_sub(TIMEOUTS_IN_FLIGHT_MAX * member.settings().request_timeout_ms);
        if self.expiring_before.is_none()
            && self.reservations.front().is_some_and(|oldest| oldest.since < cutoff)
        {
            self.expiring_before = Some(cutoff);
            member.read(InternalRequester::Reservations.token());
        }
    }

    /// True if there is memory to queue another delayed write of this size for `prefix`, which is its holder.
    pub fn may_hold(&self, prefix: PrefixId, bytes: usize, budget: &Budget) -> bool {
        let own_bytes = self.held.get(&prefix).map_or(0, |queue| queue.bytes);
        shares::admits(budget.waiting_request_bytes_max(), self.held_bytes + bytes, own_bytes + bytes)
    }

    /// Queues a write that the size limit of `prefix` delays. It goes to the back of that prefix's queue, or to the
    /// front if `was_first` says that it was just taken from there for a retry that failed.
    pub fn hold(&mut self, prefix: PrefixId, held: Held, was_first: bool) {
        let queue = self.held.entry(prefix).or_default();
        queue.bytes += held.write.charge.bytes();
        self.held_bytes += held.write.charge.bytes();
        if was_first {
            queue.writes.push_front(held);
            self.woken.pop_front();
        } else {
            queue.writes.push_back(held);
        }
    }

    #[inline]
    pub fn has_woken(&self) -> bool {
        !self.woken.is_empty()
    }

    /// Takes the next delayed write whose key prefix may have gained space. Later calls take writes of the same prefix,
    /// until none is left or [`Room::hold`] puts one back with `was_first` set.
    pub fn take_woken(&mut self) -> Option<(PrefixId, Held)> {
        loop {
            let prefix = *self.woken.front()?;
            if let Some(queue) = self.held.get_mut(&prefix)
                && let Some(held) = queue.writes.pop_front()
            {
                queue.bytes -= held.write.charge.bytes();
                self.held_bytes -= held.write.charge.bytes();
                return Some((prefix, held));
            }
            self.held.remove(&prefix);
            self.woken.pop_front();
        }
    }
}
