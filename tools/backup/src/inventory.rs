//! Lists what a store can restore: the spans of time, the gaps between them, and the chains.

use std::cmp::Ordering;

use jiff::Timestamp;
use notation::si_size;

use crate::{
    archive::Archive,
    catalog::{self, Chain, Flaw, LogBranch, MARK_GAP_MAX, Span, Timeline, histories},
    error::Error,
    retention::last_chains,
};

#[derive(Clone, Debug, Default)]
pub struct Inventory {
    /// Ordered by their start.
    pub spans: Vec<Span>,
    pub gaps: Vec<Span>,
    /// The oldest comes first.
    pub chains: Vec<ChainSummary>,
    /// A chain that only a newer program can read.
    pub later_format: Option<String>,
}

#[derive(Clone, Debug)]
pub struct ChainSummary {
    pub name: String,
    pub cluster_id: u64,
    /// `restorable`, `unfinished` or `damaged`.
    pub state: &'static str,
    /// The part that can be restored.
    pub span: Option<Span>,
    pub stored_bytes: u64,
    pub verified: Option<Timestamp>,
    pub problem: Option<String>,
    /// The number of its history; 1 is the one that was written last. `None` for an unfinished chain of unknown
    /// ancestry.
    pub history: Option<usize>,
    /// True if it may hold the newest state of its history.
    pub is_last: bool,
}

/// A span of time that can be restored, or a gap.
#[derive(Clone, Debug)]
pub struct Period {
    pub span: Span,
    /// `restorable` or `GAP`.
    pub state: &'static str,
    /// Describes its revisions.
    pub revisions: String,
}

impl Period {
    fn new(span: Span, is_gap: bool) -> Period {
        let Span { first_revision: first, last_revision: last, .. } = span;
        let revisions = match first.cmp(&last) {
            Ordering::Equal if is_gap => "its revisions can be restored".to_owned(),
            Ordering::Greater => {
                format!("fell from {first} to {last}, because of a restore or another cluster")
            }
            _ => format!("{first} to {last}"),
        };
        Period { span, state: if is_gap { "GAP" } else { "restorable" }, revisions }
    }
}

impl ChainSummary {
    /// The reason why no writer deletes the chain; `None` if it expires.
    pub(crate) fn kept(&self) -> Option<&'static str> {
        if self.is_last {
            Some("last of its history")
        } else {
            (self.history > Some(1)).then_some("other history")
        }
    }

    /// The name, the state, the revisions, the size, the last verification, the timeline, and why the chain is always
    /// kept. `show` formats a time.
    pub fn cells(&self, show: impl Fn(Timestamp) -> String) -> [String; 7] {
        [
            self.name.clone(),
            self.state.into(),
            self.span.map(|span| Period::new(span, false).revisions).unwrap_or_default(),
            si_size(self.stored_bytes),
            self.verified.map_or("never".into(), show),
            self.history.map(|number| number.to_string()).unwrap_or_default(),
            // The JSON's values say "history", and scripts may match them.
            self.kept().unwrap_or_default().replace("history", "timeline"),
        ]
    }
}

impl Inventory {
    /// The spans and the gaps, in the order of time.
    #[must_use]
    pub fn periods(&self) -> Vec<Period> {
        let spans = self.spans.iter().map(|span| Period::new(*span, false));
        let mut periods: Vec<_> = spans.chain(self.gaps.iter().map(|gap| self.gap_period(*gap))).collect();
        periods.sort_by_key(|period| (period.span.from, period.span.until));
        periods
    }

    /// A restore gives the cluster a new ID, and usually raises its revision without any write.
    fn gap_period(&self, gap: Span) -> Period {
        let mut period = Period::new(gap, true);
        let is_new_cluster =
            self.spans.iter().any(|span| span.until == gap.from && span.cluster_id != gap.cluster_id);
        if is_new_cluster && gap.first_revision < gap.last_revision {
            period.revisions += "; the outage until a restored or new cluster started";
        }
        period
    }

    /// Names a chain that the listing leaves out.
    #[must_use]
    pub fn omission(&self) -> Option<String> {
        self.later_format
            .as_ref()
            .map(|later| format!("{later:?} has a newer format. Use a newer quorate to list it."))
    }

    /// The problems of the listed chains.
    #[must_use]
    pub fn warnings(&self) -> Vec<String> {
        let several = "The backup location holds several timelines. Timeline 1 was written last, but another one may have \
                       your data. To delete a timeline, use `quorate backup expire --history CHAIN`.";
        let has_several = self.chains.iter().any(|chain| chain.history > Some(1));
        let problems = self.chains.iter().filter_map(|chain| chain.problem.clone());
        problems.chain(has_several.then(|| several.to_owned())).collect()
    }

    pub(crate) fn of(archive: &Archive, chains: &[Chain]) -> Result<Inventory, Error> {
        let branches: Vec<Vec<LogBranch>> = chains.iter().map(Chain::branches).collect();
        let spans = catalog::spans(branches.iter().flatten());

        let mut histories = histories(chains);
        histories.retain(|history| !history.iter().all(Timeline::is_unfinished));
        let last: Vec<_> = histories.iter().flat_map(|history| last_chains(history)).collect();

        let summary = |(chain, branches): (&Chain, &Vec<LogBranch>)| {
            let newer = histories
                .iter()
                .position(|history| history.iter().any(|timeline| timeline.holds(chain.name)));
            summary(chain, branches, newer.map(|count| count + 1), last.contains(&chain.name))
        };
        let chains = chains.iter().zip(&branches).map(summary).collect();
        Ok(Inventory { gaps: gaps(&spans), spans, chains, later_format: archive.later_format()? })
    }
}

/// Writers that start together begin a chain each, and all but one stop after their base. That interrupts no backup.
fn is_false_start(before: &Span, next: &Span) -> bool {
    before.from == before.until
        && next.from.duration_since(before.until) <= MARK_GAP_MAX
        && before.cluster_id == next.cluster_id
        && before.last_revision <= next.first_revision
}

fn gaps(spans: &[Span]) -> Vec<Span> {
    let mut gaps = Vec::new();
    let mut furthest = None::<&Span>;
    for span in spans {
        if let Some(before) =
            furthest.filter(|before| before.until < span.from && !is_false_start(before, span))
        {
            let first_revision = before.last_revision;
            let last_revision = span.first_revision;
            gaps.push(Span { from: before.until, until: span.from, first_revision, last_revision, ..*span });
        }
        furthest = furthest.filter(|before| before.until > span.until).or(Some(span));
    }
    gaps
}

fn summary(chain: &Chain, branches: &[LogBranch], history: Option<usize>, is_last: bool) -> ChainSummary {
    let best = branches
        .iter()
        .filter(|branch| branch.flaw.is_none() && !branch.is_unsound)
        .max_by_key(|branch| branch.reach());
    let flawed = branches.iter().find_map(|branch| Some((branch, branch.flaw?)));
    let (state, problem) = match (flawed, chain.describe_unsound()) {
        (Some((_, Flaw::NoPart { was_complete: false, .. })), None) => ("unfinished", None),
        (Some((branch, flaw)), _) => ("damaged", Some(branch.describe(flaw))),
        (None, Some(problem)) => ("damaged", Some(problem)),
        (None, None) => (if best.is_some() { "restorable" } else { "unfinished" }, None),
    };

    let cluster_id = chain.name.cluster_id;
    let span = best.map(|branch| (branch.first(), branch.last())).map(|(first, last)| Span {
        from: first.from,
        until: last.until,
        first_revision: first.revision,
        last_revision: last.revision,
        cluster_id,
    });

    let name = chain.name.to_string();
    let stored_bytes = chain.objects().map(|object| object.stored_bytes).sum();
    ChainSummary {
        name,
        cluster_id,
        state,
        span,
        stored_bytes,
        verified: chain.verified(),
        problem,
        history,
        is_last,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn count_gaps(seconds: [(i64, i64); 2]) -> usize {
        let span = |(from, until)| Span {
            from: Timestamp::from_second(from).unwrap(),
            until: Timestamp::from_second(until).unwrap(),
            first_revision: from,
            last_revision: until,
            cluster_id: 1,
        };
        gaps(&seconds.map(span)).len()
    }

    #[test]
    fn the_gap_before_a_restored_cluster_is_called_an_outage() {
        let describe = |later_id| {
            let span = |start, cluster_id| Span {
                from: Timestamp::from_second(start).unwrap(),
                until: Timestamp::from_second(start + 1).unwrap(),
                first_revision: start,
                last_revision: start,
                cluster_id,
            };
            let spans = vec![span(1, 1), span(90, later_id)];
            Inventory { gaps: gaps(&spans), spans, ..Inventory::default() }.periods().remove(1).revisions
        };
        assert_eq!(describe(1), "1 to 90");
        assert!(describe(2).starts_with("1 to 90; the outage"));
    }

    #[test]
    fn a_lone_base_just_before_the_backup_begins_leaves_no_gap() {
        assert_eq!(count_gaps([(1, 1), (2, 90)]), 0);
        assert_eq!(count_gaps([(1, 1), (20, 90)]), 1);
        assert_eq!(count_gaps([(0, 1), (2, 90)]), 1);
    }
}
