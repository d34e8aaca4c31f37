//! Decides which chains of one history to delete. A chain needs no other, so deleting one breaks none.

use jiff::{SignedDuration, Timestamp};

use crate::{
    archive::Archive,
    catalog::{Chain, MARK_GAP_MAX, Timeline, histories, timelines},
    error::Error,
    format::name::{ChainName, Kind, Note},
};

/// A chain that was written within this time may be another writer's, and stays whatever the settings are.
const IN_USE: SignedDuration = SignedDuration::from_mins(2);

/// A chain stays if either rule keeps it.
#[derive(Clone, Copy, Debug)]
pub struct Retention {
    /// Keeps the chains that hold any moment of this time before now.
    pub age: SignedDuration,
    /// Keeps this many of the newest restorable chains; at least 1.
    pub count: usize,
}

impl Retention {
    /// Returns the chains to delete, oldest first. `history` has the newest timeline first.
    pub fn expired(&self, history: &[Timeline<'_>], now: Timestamp) -> Vec<ChainName> {
        let chains: Vec<&Chain> =
            history.iter().flat_map(|timeline| timeline.chains.iter().rev().copied()).collect();
        let restorable: Vec<&Chain> = chains.iter().copied().filter(|chain| chain.is_restorable()).collect();
        let verified = restorable.iter().find(|chain| chain.verified().is_some());
        let mut kept = last_chains(history);
        kept.extend(restorable.iter().take(self.count).chain(verified).map(|chain| chain.name));

        let old =
            chains.iter().rev().filter(|chain| now.duration_since(chain.until()) > self.age.max(IN_USE));
        old.map(|chain| chain.name).filter(|name| !kept.contains(name)).collect()
    }

    /// True if the history was silent for longer than chains are kept, and has been written for less than `length` since.
    /// All its older chains would expire at once, and the cause may be a clock.
    pub fn follows_gap(&self, history: &[Timeline<'_>], now: Timestamp, length: SignedDuration) -> bool {
        let logs = history.iter().flat_map(|timeline| &timeline.chains).flat_map(|chain| chain.logs());
        let mut times: Vec<Timestamp> =
            logs.map(|log| log.range().until).filter(|time| *time < now).chain([now]).collect();
        times.sort_unstable();

        let pauses: Vec<SignedDuration> =
            times.windows(2).map(|pair| pair[1].duration_since(pair[0])).collect();
        let gap = pauses.iter().rposition(|pause| *pause > self.age.max(IN_USE));
        gap.is_some_and(|gap| {
            pauses[gap + 1..].iter().map(|pause| MARK_GAP_MAX.min(*pause)).sum::<SignedDuration>() < length
        })
    }
}

/// The chains that may hold the newest state of a history, which no setting deletes: those that no newer, restorable chain has overtaken.
pub fn last_chains(history: &[Timeline<'_>]) -> Vec<ChainName> {
    let mut last = Vec::new();
    for timeline in history {
        let mut reached = None;
        for chain in timeline.chains.iter().rev().filter(|chain| chain.base().is_ok()) {
            if reached < Some(chain.end().index) {
                last.push(chain.name);
            }
            reached = reached.max(
                chain
                    .best_branch()
                    .filter(|branch| !branch.is_unsound)
                    .map(|branch| branch.last().last.index),
            );
        }

        if reached.is_some() {
            break;
        }
    }
    last
}

/// The last check before a rule deletes the chain `name`: its history keeps a restorable chain that is not `expired`. The listing
/// in `chains` may be minutes old, so this lists that chain again.
pub fn check_other_chain_remains(
    archive: &Archive,
    chains: &[Chain],
    name: ChainName,
    expired: &[ChainName],
) -> Result<(), Error> {
    if !chains.iter().any(|chain| chain.name == name && chain.is_restorable()) {
        return Ok(());
    }

    let histories = histories(chains);
    let timelines =
        histories.iter().filter(|history| history.iter().any(|timeline| timeline.holds(name))).flatten();
    for remaining in timelines
        .flat_map(|timeline| timeline.chains.iter().rev())
        .filter(|chain| !expired.contains(&chain.name))
    {
        if Chain::load(archive, remaining.name)?.is_restorable() {
            return Ok(());
        }
    }
    Err(Error::LastChain(name.to_string()))
}

/// Deletes one of `chains`, from the store and from the list.
///
/// The base goes first, so that an interrupted deletion leaves nothing that looks like a shorter chain. The notes go last, after
/// the other chains have got those that keep them together.
pub fn delete(archive: &Archive, chains: &mut Vec<Chain>, name: ChainName) -> Result<(), Error> {
    let Some(at) = chains.iter().position(|chain| chain.name == name) else { return Ok(()) };
    let delete = |chain: &Chain, is_selected: fn(Kind) -> bool| {
        archive.delete(name, chain.objects().filter(|object| is_selected(object.kind)))
    };

    delete(&chains[at], |kind| matches!(kind, Kind::Base { .. }))?;

    for (remaining, note) in relinking_notes(chains, name) {
        let stored = archive.note(remaining, note)?;
        for chain in chains.iter_mut().filter(|chain| chain.name == remaining) {
            chain.add(vec![stored]);
        }
    }

    delete(&chains[at], |kind| !matches!(kind, Kind::Base { .. } | Kind::Note(_)))?;
    delete(&chains[at], |kind| matches!(kind, Kind::Note(_)))?;
    chains.remove(at);
    Ok(())
}

/// Two chains may be linked only through the notes of `to_delete`. Returns the notes that keep such links after its
/// deletion, each with the chain that must get it.
fn relinking_notes(chains: &[Chain], to_delete: ChainName) -> Vec<(ChainName, Note)> {
    let before = timelines(chains);
    let after = timelines(chains.iter().filter(|chain| chain.name != to_delete));
    let split = before.iter().find(|timeline| timeline.holds(to_delete)).expect("each chain has a timeline");
    // Only the deleted chain's timeline changes.
    let after: Vec<_> = after
        .iter()
        .map(|timeline| (timeline, split.holds(timeline.newest().name).then_some(split)))
        .collect();

    let mut notes = Vec::new();
    for (at, (remaining, remaining_was)) in after.iter().enumerate() {
        for (older, older_was) in after[..at].iter().filter(|(_, was)| remaining_was.or(*was).is_some()) {
            let relation = remaining_was.unwrap_or(remaining).relation(older_was.unwrap_or(older));
            if remaining.relation(older) < relation {
                notes.extend(older.note_for(relation).map(|note| (remaining.newest().name, note)));
            }
        }
    }
    notes
}

#[cfg(test)]
mod tests {
    use follow::Position;
    use units::{Index, MemberId, Term};

    use super::*;
    use crate::format::name::{Digest, LogRange, Object};

    fn day(number: u32) -> Timestamp {
        Timestamp::from_second(i64::from(number) * 86_400).unwrap()
    }

    fn chain((random, letter): (u32, char)) -> Chain {
        let time = day(random);
        let last = Position { index: Index(random.into()), term: Term(1), request: 1 };
        let mut chain = Chain::empty(ChainName { started: time, cluster_id: 1, key: None, random });
        let kinds = [
            (letter != 'x').then_some(Kind::Base { part: 1, parts: 1 }),
            Some(Kind::Log(LogRange {
                from: time,
                until: time,
                revision: 1,
                last,
                writer: MemberId(1),
                previous: Digest::NONE,
            })),
            Some(Kind::Note(Note::Follows(0))),
            (letter == 'u').then_some(Kind::Note(Note::Unsound(time))),
            (letter != 'r').then_some(Kind::Verified { time, at: Digest::NONE }),
        ];
        let object =
            |(number, kind)| Object { chain: chain.name, kind, digest: Digest(number), stored_bytes: 0 };
        chain.add((1..).zip(kinds.into_iter().flatten()).map(object).collect());
        chain
    }

    /// Each letter is a chain, a day newer than the one before: `r` restorable, `v` verified, `x` without its base, `u` unsound.
    /// The last one ends now.
    fn expired(letters: &str, days: i64, count: usize) -> Vec<u32> {
        let chains: Vec<Chain> = (0..).zip(letters.chars()).map(chain).collect();
        let retention = Retention { age: SignedDuration::from_hours(24 * days), count };
        retention
            .expired(&timelines(&chains), day(chains.len() as u32 - 1))
            .iter()
            .map(|name| name.random)
            .collect()
    }

    #[test]
    fn either_rule_keeps_a_chain() {
        assert_eq!(expired("rrrrr", 2, 1), [0, 1]);
        assert_eq!(expired("rrrrr", 0, 4), [0]);
        assert_eq!(expired("rrrrr", 1, 3), [0, 1]);
    }

    #[test]
    fn the_newest_verified_chain_stays_and_a_damaged_one_does_not_count() {
        assert_eq!(expired("vvrrr", 0, 1), [0, 2, 3]);
        assert_eq!(expired("vrxxx", 0, 1), [2, 3]);
        assert_eq!(expired("ururux", 0, 1), [0, 1, 2]);
    }
}
