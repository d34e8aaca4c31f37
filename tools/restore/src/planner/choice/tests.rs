//! The decision table of the restore's choice. [`source`] explains the notation.

use super::{
    ChoiceError::{self, NewerAlreadyRestored, NothingIntact, Suspect, Unrelated},
    Eligible::{self, All, Backups, Given},
    Loss::{self, Later, Nothing, Other, Overruled},
    examples::source,
    is_guess, loss, newest,
};
use crate::planner::Source;
use Verdict::{First, FirstByGuess, FirstOnRequest, Refused};

/// The outcome for two sources, of which the table lists the better one first.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Verdict {
    /// The first is restored. The second suffers this loss.
    First(Loss),
    /// Like `First`, but only the longer log speaks for it, so the operator must choose, if one is there.
    FirstByGuess(Loss),
    /// A damaged source may have had more. The operator is offered the first.
    FirstOnRequest,
    /// The operator must choose. The losses are the second's if the first is restored, and the reverse.
    Refused(ChoiceError, [Loss; 2]),
    Second,
}

/// One key's last write is missing, and the sources have a key in common.
const OVERWRITTEN: Loss = Loss::Unproven { missing: 1, is_related: true };
/// One key's last write is missing, and the sources have no key in common.
const VANISHED: Loss = Loss::Unproven { missing: 1, is_related: false };
const DIVERGED: Verdict = Refused(Unrelated, [Other, Other]);

#[rustfmt::skip]
const TABLE: &[(Eligible, &str, &str, Verdict)] = &[
    // One continues the other.
    (All, "file: a=1 a=2",                 "file: a=1",                  First(Nothing)),
    (All, "file: a=1 -a",                  "file: a=1",                  First(Nothing)),
    (All, "own: a=1 a=2",                  "backup: a=1",                First(Nothing)),
    (All, "backup: a=1 a=2",               "member: a=1",                First(Nothing)),
    (All, "member: a=1 a=2",               "own: a=1",                   First(Nothing)),
    (All, "own: a=1 a=2?",                 "file: a=1",                  First(Nothing)),
    // Users and leases change without a revision.
    (All, "file: a=1 role",                "own: a=1",                   First(Nothing)),
    (All, "file: a=1 lease",               "own: a=1",                   First(Nothing)),
    (All, "file: a=1 a=2",                 "file: a=1 role",             DIVERGED),
    // Among equal data, the log counts first, then damage, then the kind.
    (All, "file: a=1 elect",               "own: a=1",                   First(Nothing)),
    (All, "file: a=1",                     "backup worn: a=1",           First(Nothing)),
    (All, "own: a=1",                      "backup: a=1",                First(Nothing)),
    (All, "backup: a=1",                   "member: a=1",                First(Nothing)),
    (All, "member: a=1",                   "file: a=1",                  First(Nothing)),
    (All, "own: a=1",                      "running: a=1",               First(Nothing)),
    // An empty member has nothing to lose, however long its log is.
    (All, "file: a=1",                     "own: elect elect elect",     First(Nothing)),
    (All, "file: a=1",                     "own foreign:",               First(Nothing)),
    (All, "file: a=1",                     "own: role",                  DIVERGED),
    // Two pasts can have the same IDs, terms and indexes.
    (All, "file: a=1",                     "own: a=2",                   DIVERGED),
    (All, "own: a=1 b=1 b=2",              "file: a=1 c=1",              DIVERGED),
    (All, "file foreign: b=1 b=2",         "own: a=1",                   DIVERGED),
    (All, "file: a=1 b=1 b=2 compact",     "file: a=1 a=2",              DIVERGED),
    // Only a later leader overrules an entry, and only one that is not known to be committed.
    (All, "member: a=1 elect b=1",         "own: a=1 a=2?",              First(Overruled)),
    (All, "member: a=1 elect b=1",         "own: a=1 a=2",               DIVERGED),
    (All, "member: a=1 b=1",               "own: a=1 a=2?",              DIVERGED),
    (All, "file: a=1 elect b=1",           "own: a=1 a=2?",              Refused(Unrelated, [Overruled, Other])),
    // A compaction removes the proof. Then only a member vouches for the longer log.
    (All, "file: a=1 b=1 b=2 compact",     "file: a=1",                  First(Nothing)),
    (All, "own: a=1 a=2 a=3 compact",      "file: a=1",                  First(OVERWRITTEN)),
    (All, "member: a=1 a=2 a=3 compact",   "own: a=1",                   First(OVERWRITTEN)),
    (All, "file: a=1 a=2 a=3 compact",     "file: a=1",                  FirstByGuess(OVERWRITTEN)),
    (All, "backup: a=1 a=2 a=3 compact",   "file: a=1",                  FirstByGuess(OVERWRITTEN)),
    (All, "file: a=1 -a b=1 compact",      "file: a=1",                  FirstByGuess(VANISHED)),
    (All, "file: a=1 a=2 a=3 compact",     "own: a=1",                   Refused(Unrelated, [OVERWRITTEN, Later])),
    (All, "own foreign: a=1 a=2 compact",  "file: a=1",                  DIVERGED),
    // A running member shows only its log.
    (All, "running: a=1 a=2",              "own: a=1",                   First(Nothing)),
    (All, "own: a=1 a=2",                  "running: a=1",               First(Nothing)),
    (All, "running: a=1 a=2? a=3?",        "own: a=1 a=2",               First(Nothing)),
    (All, "running foreign: b=1 b=2",      "file: a=1",                  First(Other)),
    (All, "running foreign: b=1 b=2",      "own: a=1",                   DIVERGED),
    // The result of a restore continues its source.
    (All, "own: a=1 restore b=1",          "file: a=1",                  First(Nothing)),
    (All, "own: a=1 restore b=1",          "member: a=1",                First(Nothing)),
    (All, "own: a=1 restore",              "file: a=1",                  First(Nothing)),
    (All, "file: a=1 a=2",                 "own: a=1 restore",           First(Nothing)),
    (All, "file: a=1 a=2",                 "own: a=1 restore b=1",       DIVERGED),
    (All, "own: a=1 a=2 restore",          "file: a=1",                  Refused(NewerAlreadyRestored, [Nothing, Later])),
    // The abandoned past of a rollback is longer, and must not win by that.
    (All, "file: a=1 a=2",                 "own: a=1 rollback",          Refused(Unrelated, [Nothing, Later])),
    (All, "file: a=1 a=2",                 "own etcdutl: a=1",           Refused(Unrelated, [Nothing, Later])),
    (All, "member: a=1 a=2",               "own etcdutl: a=1",           First(Nothing)),
    // Data that a majority has contradicted is never chosen, nor passed over.
    (All, "own outvoted: a=1 a=2",         "file: a=1",                  Refused(Suspect, [Nothing, Later])),
    (All, "file: a=1 a=2",                 "own outvoted: a=1",          Refused(Suspect, [Nothing, Later])),
    (All, "own: a=1 a=2",                  "file outvoted: a=1",         Refused(Suspect, [Nothing, Later])),
    // The lost part of a damaged source may have been newer, unless it is this host's own data.
    (All, "file: a=1",                     "own unreadable:",            First(Nothing)),
    (All, "file: a=1",                     "file unreadable:",           FirstOnRequest),
    (All, "file: a=1 a=2",                 "backup cut: a=1",            FirstOnRequest),
    (All, "backup cut: a=1 a=2",           "file: a=1",                  FirstOnRequest),
    (All, "file: a=1 a=2",                 "backup worn: a=1",           First(Nothing)),
    (All, "file unreadable:",              "own unreadable:",            Refused(NothingIntact, [Nothing, Nothing])),
    // The flags exclude sources.
    (Given,   "file: a=1",                 "own: a=1 a=2",               First(Later)),
    (Given,   "file: a=1",                 "own foreign: b=1",           First(Other)),
    (Backups, "backup: a=1",               "own outvoted: a=1 a=2",      First(Later)),
    (Backups, "backup: a=1",               "file unreadable:",           First(Nothing)),
    (Backups, "file: a=1 a=2",             "own: a=1",                   Refused(NothingIntact, [Nothing, Later])),
];

/// Judges two sources, of which the table's first is at the position `first`.
fn verdict(sources: &[Source; 2], first: usize, eligible: Eligible) -> Verdict {
    let pair = sources[first].data.as_ref().zip(sources[1 - first].data.as_ref());
    let losses = pair.map_or([Nothing; 2], |(first, second)| [loss(first, second), loss(second, first)]);
    let is_guessed = matches!(losses[0], Loss::Unproven { .. })
        && pair.is_some_and(|(first, second)| is_guess(first, second, sources));

    match newest(sources, eligible) {
        Ok(at) | Err(ChoiceError::Damaged(at)) if at != first => Verdict::Second,
        Ok(_) if is_guessed => FirstByGuess(losses[0]),
        Ok(_) => First(losses[0]),
        Err(ChoiceError::Damaged(_)) => FirstOnRequest,
        Err(error) => Refused(error, losses),
    }
}

#[test]
fn each_pair_of_sources_has_its_verdict_in_either_order() {
    let mut wrong = Vec::new();
    for &(eligible, first, second, expected) in TABLE {
        let dir = tempfile::tempdir().unwrap();
        let mut sources = [source(&dir.path().join("1"), first), source(&dir.path().join("2"), second)];

        for at in 0..2 {
            let found = verdict(&sources, at, eligible);
            if found != expected {
                wrong.push(format!("{first:?} at {at}, and {second:?}: {found:?} instead of {expected:?}"));
            }
            sources.reverse();
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
