//! Chooses the line that holds a target, or says why there is none.
//!
//! A restored cluster repeats the revisions of its source, and two clusters may write to one store. So several lines
//! that hold the target must agree on an entry, which by raft's rules makes all entries before it equal.

use follow::Position;
use jiff::{SignedDuration, Timestamp};

use super::{Chain, Flaw, HOLE, Line, spans};
use crate::{archive::Archive, error::Error, moment::show};

/// Lines that end within this time of the newest may all be the latest. A writer takes less to stand down.
const RIVALRY: SignedDuration = SignedDuration::from_secs(60);
/// Digits of a digest that select a line.
const SELECTOR_DIGITS: usize = 8;
/// An error lists this many of the newest spans.
const SPANS_SHOWN: usize = 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    Latest,
    Time(Timestamp),
    Revision(i64),
}

/// Returns a restorable line that ends with the object that holds `target`. `selector` is empty, `CHAIN` or
/// `CHAIN/DIGEST`, with the first digits of a log object's digest.
pub fn choose(archive: &Archive, chains: &[Chain], target: Target, selector: &str) -> Result<Line, Error> {
    if let Some(later) = archive.later_format()?.filter(|_| selector.is_empty()) {
        return Err(Error::Target(format!(
            "{later:?} has a later format; use a newer quorate, or name a --chain"
        )));
    }
    let lines = select(chains, selector)?;
    let sound = lines.iter().filter(|line| line.flaw.is_none());
    let mut holders: Vec<Line> = match target {
        Target::Latest => latest(archive, &lines)?,
        Target::Time(time) => sound.filter_map(|line| line.up_to(time)).collect(),
        Target::Revision(revision) => {
            let holders =
                sound.filter(|line| (line.first().revision..=line.last().revision).contains(&revision));
            holders.map(|line| line.clone().cut(|stretch| stretch.revision >= revision)).collect()
        }
    };
    let merit = |line: &Line| match target {
        Target::Latest => line.last().last.index,
        Target::Time(_) => 0,
        // A base at the revision itself may hold later changes to leases and users.
        Target::Revision(revision) if line.first().revision == revision => {
            u64::MAX - 1 - line.first().last.index
        }
        Target::Revision(_) => u64::MAX,
    };
    // The newest base leaves the least to replay.
    holders.sort_by_key(|line| (merit(line), line.chain().started, line.reach()));
    let Some(best) = holders.pop() else { return Err(outside(&lines, target)) };
    for other in &holders {
        if !is_one_history(archive, &best, other)? {
            return Err(ambiguous([other, &best]));
        }
    }
    Ok(best)
}

fn select(chains: &[Chain], selector: &str) -> Result<Vec<Line>, Error> {
    let (name, digest) = selector.split_once('/').unwrap_or((selector, ""));
    let chosen = chains.iter().filter(|chain| name.is_empty() || chain.name.to_string() == name);
    let mut lines: Vec<Line> = chosen.flat_map(Chain::lines).collect();
    lines.retain(|line| {
        line.logs.iter().any(|log| digest.is_empty() || log.digest.to_string().starts_with(digest))
    });
    match (lines.is_empty(), selector) {
        (false, _) => Ok(lines),
        (true, "") => Err(Error::Target("the store holds no backup".into())),
        (true, _) => {
            Err(Error::Target(format!("the store holds no chain {selector:?}; see `quorate backup list`")))
        }
    }
}

/// Returns the lines that were being written at the end. Refuses to pass over a newer line that is damaged.
fn latest(archive: &Archive, lines: &[Line]) -> Result<Vec<Line>, Error> {
    let sound = || lines.iter().filter(|line| line.flaw.is_none());
    let Some(newest) = sound().max_by_key(|line| line.reach()) else { return Ok(Vec::new()) };
    let until = newest.last().until;
    // A line that goes beyond the newest with earlier times has a writer whose clock is behind.
    let is_further =
        |line: &Line| line.chain() == newest.chain() && line.last().last.index > newest.last().last.index;
    for line in lines {
        let is_newer = match line.flaw {
            None => continue,
            // The previous chain goes on while a base is written, but its last object may be a moment older.
            Some(Flaw::NoPart { was_whole: false, .. }) => line.last().until.duration_since(until) > HOLE,
            Some(_) => line.reach() > newest.reach() || is_further(line),
        };
        if let Some(flaw) = line.flaw.filter(|_| is_newer) {
            return Err(Error::Missing(format!(
                "{}. The backup reaches {}, but can be restored only up to --to-time {}",
                line.describe(flaw),
                show(line.last().until),
                show(until)
            )));
        }
    }
    let mut rivals = Vec::new();
    for line in sound() {
        let last = line.last();
        let is_recent = last.until >= newest.chain().started && until.duration_since(last.until) <= RIVALRY;
        if line.tip() == newest.tip()
            || is_recent
            || is_further(line) && is_one_history(archive, newest, line)?
        {
            rivals.push(line.clone());
        }
    }
    Ok(rivals)
}

fn is_one_history(archive: &Archive, one: &Line, other: &Line) -> Result<bool, Error> {
    let (short, long) =
        if one.last().last.index <= other.last().last.index { (one, other) } else { (other, one) };
    let (end, start) = (short.last(), long.first());
    if short.chain().cluster_id != long.chain().cluster_id {
        return Ok(false);
    }
    if end.last.index < start.last.index {
        // They share no entry, so one must have begun where the other has ended.
        return Ok(end.revision <= start.revision && end.until.duration_since(start.from) <= HOLE);
    }
    let holder = long.clone().cut(|stretch| stretch.last.index >= end.last.index).tip();
    if holder.stretch().last.index == end.last.index {
        return Ok(holder.stretch().last.agrees(end.last));
    }
    let entries = archive.read_log(&holder)?.entries;
    Ok(entries.iter().any(|entry| entry.index() == end.last.index && Position::of(entry).agrees(end.last)))
}

fn ambiguous(lines: [&Line; 2]) -> Error {
    let mut text = "two different histories hold this target; choose one:".to_owned();
    for line in lines {
        let (first, last, digest) = (line.first(), line.last(), line.tip().digest.to_string());
        text += &format!(
            "\n  --chain {}/{}    cluster {:x}, begins at {} with revision {}; member {:x} wrote revision {} by {}",
            line.chain(),
            &digest[..SELECTOR_DIGITS],
            line.chain().cluster_id,
            show(first.from),
            first.revision,
            last.writer,
            last.revision,
            show(last.until),
        );
    }
    Error::Target(text)
}

fn outside(lines: &[Line], target: Target) -> Error {
    let reaches = |line: &&Line| match target {
        Target::Latest => true,
        Target::Time(time) => (line.chain().started..=line.last().until).contains(&time),
        Target::Revision(revision) => {
            revision <= line.last().revision
                && (line.flaw == Some(Flaw::NoPredecessor) || revision >= line.first().revision)
        }
    };
    let flawed = lines
        .iter()
        .filter(reaches)
        .filter_map(|line| Some((line, line.flaw?)))
        .min_by_key(|(line, _)| line.reach());
    let mut text = match (flawed, target) {
        (Some((line, flaw)), _) => line.describe(flaw),
        (None, Target::Time(time)) => format!("the backup does not hold the time {}", show(time)),
        (None, Target::Revision(revision)) => format!("the backup does not hold revision {revision}"),
        (None, Target::Latest) => "the store holds no backup".into(),
    };
    let spans = spans(lines);
    text += if spans.is_empty() { ". Nothing can be restored." } else { ". These spans can be restored:" };
    if spans.len() > SPANS_SHOWN {
        text += "\n  (`quorate backup list` has the earlier ones)";
    }
    for span in &spans[spans.len().saturating_sub(SPANS_SHOWN)..] {
        let (from, until) = (show(span.from), show(span.until));
        text +=
            &format!("\n  {from} to {until}, revisions {} to {}", span.first_revision, span.last_revision);
    }
    if flawed.is_some() { Error::Missing(text) } else { Error::Target(text) }
}
