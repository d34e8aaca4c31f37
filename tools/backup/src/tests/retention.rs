//! The exact limits of retention, on chains that consist only of names.

use follow::Position;
use jiff::{SignedDuration, Timestamp};
use units::{Index, MemberId, Term};

use super::memory::Memory;
use crate::{
    archive::Archive,
    catalog::{Chain, histories, timelines},
    format::name::{ChainName, Digest, Kind, LogRange, Note, Object},
    retention::{Retention, delete, last_chains},
};

fn at(second: i64) -> Timestamp {
    Timestamp::from_second(second).unwrap()
}

/// A restorable chain that begins and ends at this second and index.
fn chain(second: i64, index: u64, note: Note) -> Chain {
    let time = at(second);
    let last = Position { index: Index(index), term: Term(1), request: 1 };
    let name = ChainName { started: time, cluster_id: 1, key: None, random: second as u32 };
    let log =
        LogRange { from: time, until: time, revision: 1, last, writer: MemberId(1), previous: Digest::NONE };
    let kinds = [Kind::Base { part: 1, parts: 1 }, Kind::Log(log), Kind::Note(note)];
    let object = |(number, kind)| Object { chain: name, kind, digest: Digest(number), stored_bytes: 0 };
    let mut chain = Chain::empty(name);
    chain.add((1..).zip(kinds).map(object).collect());
    chain
}

#[test]
fn a_chain_is_overtaken_by_a_newer_one_that_ends_at_the_same_entry() {
    for (index, last) in [(6, 2), (7, 1)] {
        let chains = [chain(0, 7, Note::Follows(0)), chain(1000, index, Note::Follows(0))];
        assert_eq!(last_chains(&timelines(&chains)).len(), last, "{index}");
    }
}

#[test]
fn a_gap_counts_until_the_history_has_been_written_for_the_whole_length_after_it() {
    let chains = [0, 5, 1005, 1010].map(|second| chain(second, 7, Note::Follows(0)));
    let follows_gap = |age_s, now| {
        let retention = Retention { age: SignedDuration::from_secs(age_s), count: 1 };
        retention.follows_gap(&timelines(&chains), at(now), SignedDuration::from_secs(8))
    };
    assert!(follows_gap(999, 1012));
    assert!(!follows_gap(999, 1013));
    assert!(!follows_gap(1000, 1012), "the silence is no longer than chains are kept");
}

#[test]
fn a_deletion_writes_a_note_only_if_the_history_would_fall_apart_without_it() {
    for (to_delete, notes) in [(0, 0), (1, 1)] {
        let mut chains = vec![chain(1, 5, Note::Follows(0)), chain(1000, 7, Note::Follows(0))];
        let token = chains[1].name.token();
        let end = chains[1].end();
        chains.push(chain(2000, 1, Note::Replaces { token, end, is_source: true }));
        let store = Memory::new(0);
        let name = chains[to_delete].name;
        let archive = Archive { store: Box::new(store.clone()), keys: Default::default() };
        delete(&archive, &mut chains, name).unwrap();
        assert_eq!((histories(&chains).len(), store.content().objects.len()), (1, notes), "{to_delete}");
    }
}
