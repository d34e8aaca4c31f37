//! Answers before their values are looked up: rows are named by their revisions, which never change.
//!
//! So an apply never waits for an old value, and a reader thread can finish what is long or not in memory. It never
//! decides what is answered, except for ranges sorted by value.

use super::select;
use mvcc::{Hits, KeyInfo, Revision};
use proto::etcdserverpb::RangeRequest;

/// An answer, or one within a transaction's.
#[derive(Clone, Debug)]
pub(super) struct Draft {
    /// For the header; 0 leaves it empty.
    pub revision: i64,
    pub part: Part,
}

#[derive(Clone, Debug)]
pub(super) enum Part {
    /// A range that is still to be read, as the keys were before this change: see [`super::unread`].
    Deferred(Box<RangeRequest>, Revision),
    /// What a range has found, not filtered, sorted and cut yet.
    Found(Box<RangeRequest>, Hits),
    Range {
        rows: Rows,
        more: bool,
        count: i64,
    },
    Put {
        previous: Option<Revision>,
    },
    DeleteRange {
        deleted: i64,
        previous: Vec<Revision>,
    },
    Txn {
        succeeded: bool,
        responses: Vec<Option<Draft>>,
    },
}

/// The KeyValues of a range.
#[derive(Clone, Debug)]
pub(super) enum Rows {
    /// Keys without values. A row is read only where the lease is not filled in.
    Keys(Vec<KeyInfo>),
    Stored(Vec<Revision>),
    /// Values decide the order, or are taken out.
    Decoded(Box<RangeRequest>, Vec<Revision>),
}

impl Part {
    /// The answer of what a scan has found by [`select::note`].
    fn of(request: RangeRequest, hits: Hits) -> Part {
        let Hits { count, mut keys, mut rows, .. } = hits;
        if keys.is_empty() {
            let more = select::apply_limit(&request, &mut rows);
            return Part::Range { rows: Rows::stored(request, rows), more, count };
        }
        let more = select::select(&request, &mut keys);
        Part::Range { rows: Rows::of(request, keys), more, count }
    }
}

impl Rows {
    /// The KeyValues of selected keys.
    pub fn of(request: RangeRequest, keys: Vec<KeyInfo>) -> Rows {
        if !select::needs_rows(&request) {
            return Rows::Keys(keys);
        }
        Rows::stored(request, keys.iter().map(|info| info.modified).collect())
    }

    fn stored(request: RangeRequest, rows: Vec<Revision>) -> Rows {
        if request.keys_only || select::sorts_by_value(&request) {
            Rows::Decoded(Box::new(request), rows)
        } else {
            Rows::Stored(rows)
        }
    }
}

impl Draft {
    pub fn range(revision: i64, request: RangeRequest, hits: Hits) -> Draft {
        Draft { revision, part: Part::Found(Box::new(request), hits) }
    }

    /// Keys and rows the answer is made of.
    pub fn len(&self) -> usize {
        match &self.part {
            Part::Deferred(..) => 0,
            Part::Found(_, hits) => hits.keys.len() + hits.rows.len(),
            Part::Range { rows: Rows::Keys(keys), .. } => keys.len(),
            Part::Range { rows: Rows::Stored(rows) | Rows::Decoded(_, rows), .. } => rows.len(),
            Part::Put { previous } => usize::from(previous.is_some()),
            Part::DeleteRange { previous, .. } => previous.len(),
            Part::Txn { responses, .. } => responses.iter().flatten().map(Draft::len).sum(),
        }
    }

    /// Memory it holds, about.
    pub fn bytes(&self) -> usize {
        let within = match &self.part {
            Part::Found(_, hits) => hits.bytes(),
            Part::Txn { responses, .. } => responses.iter().flatten().map(Draft::bytes).sum(),
            _ => self.len() * size_of::<KeyInfo>(),
        };
        size_of::<Draft>() + within
    }

    /// Filters, sorts and cuts what ranges have found.
    pub fn select(&mut self) {
        match &mut self.part {
            Part::Found(request, hits) => {
                self.part = Part::of(std::mem::take(&mut **request), std::mem::take(hits));
            }
            Part::Txn { responses, .. } => responses.iter_mut().flatten().for_each(Draft::select),
            Part::Deferred(..) | Part::Range { .. } | Part::Put { .. } | Part::DeleteRange { .. } => {}
        }
    }

    /// The ranges that are to be read, in order.
    pub fn each_deferred(&self, visit: &mut impl FnMut(&RangeRequest, Revision)) {
        match &self.part {
            Part::Deferred(request, before) => visit(request, *before),
            Part::Txn { responses, .. } => {
                responses.iter().flatten().for_each(|draft| draft.each_deferred(visit))
            }
            _ => {}
        }
    }

    /// Puts what was found in their places, in the same order.
    pub fn fill(&mut self, found: &mut impl Iterator<Item = Part>) {
        match &mut self.part {
            Part::Deferred(..) => self.part = found.next().expect("all ranges were read"),
            Part::Txn { responses, .. } => responses.iter_mut().flatten().for_each(|draft| draft.fill(found)),
            _ => {}
        }
    }
}
