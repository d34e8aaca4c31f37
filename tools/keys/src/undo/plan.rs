//! Finds what an undo would change, and writes nothing.

use std::{
    hash::{DefaultHasher, Hash as _, Hasher as _},
    ops::ControlFlow,
};

use serde::Serialize;
use terminal::{Raw, counted};

use super::{
    comparison::{Action, Comparison, Mismatch},
    request::Undo,
    warnings::{Signs, Warning},
};
use crate::{
    cluster::Cluster,
    difference::{Line, difference},
    error::Error,
    pages::count,
    progress::{OnProgress, report},
    room::Room,
    show::lease_name,
    value::{Reveal, Value},
};

/// A plan with at most this many keys has their differences without being asked.
const FEW_KEYS: usize = 5;

/// How much a plan says about single keys.
#[derive(Clone, Copy, Debug)]
pub struct Detail {
    /// The most steps to list for each action.
    pub limit: Option<usize>,
    /// `None` includes differences if there are few keys.
    pub has_differences: Option<bool>,
    pub reveal: Reveal,
}

#[derive(Clone, Debug, Serialize)]
pub struct Plan {
    pub prefix: Raw,
    pub to_revision: i64,
    /// The revision of the cluster that the past was compared with.
    pub revision: i64,
    /// Differs between the plans of two clusters, or of two histories.
    #[serde(skip)]
    pub fingerprint: u64,
    /// True if the backup has a state that this cluster never had.
    pub is_other_history: bool,
    /// True if the limit of a prefix has no room for the writes. One of the warnings then names it.
    pub lacks_room: bool,
    pub counts: Counts,
    /// Ordered by action, then by key.
    pub steps: Vec<Step>,
    pub warnings: Vec<Warning>,
}

/// The number of keys for each [`Action`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Counts {
    pub restore: u64,
    pub change_back: u64,
    pub delete: u64,
    pub keep: u64,
    pub lease_ended: u64,
    pub unchanged: u64,
    pub leased: u64,
    pub terminating: u64,
    pub written_later: u64,
}

#[derive(Clone, Debug, Serialize)]
pub struct Step {
    pub key: Raw,
    pub action: Action,
    /// The lease that the key had in the past, in hexadecimal.
    pub lease: Option<String>,
    /// The difference from the present to the past.
    pub difference: Option<Vec<Line>>,
    /// True if the difference leaves out the values of a Secret.
    pub has_hidden_values: bool,
}

impl Counts {
    #[must_use]
    pub fn writes(&self) -> u64 {
        self.restore + self.change_back + self.delete
    }

    /// Returns the actions that occur, each with its count and a heading.
    pub fn headings(&self) -> impl Iterator<Item = (Action, u64, String)> + use<> {
        let all = [
            (Action::Restore, self.restore, "Restore", "deleted since"),
            (Action::ChangeBack, self.change_back, "Change back", "changed since"),
            (Action::Delete, self.delete, "Delete", "created since"),
            (Action::Keep, self.keep, "Keep", "created since"),
            (Action::LeaseEnded, self.lease_ended, "Cannot restore", "whose lease has ended"),
            (Action::Leased, self.leased, "Leave out", "with a lease, as locks and leaders have"),
            (
                Action::Terminating,
                self.terminating,
                "Cannot restore",
                "which Kubernetes was already deleting then",
            ),
            (Action::WrittenLater, self.written_later, "Keep", "written again later"),
        ];

        let occurring = all.into_iter().filter(|(_, count, ..)| *count > 0);
        occurring.map(|(action, count, verb, reason)| {
            (action, count, format!("{verb} {}, {reason}", counted(count, "key")))
        })
    }

    /// Counts one more key, and returns the new count of its action.
    fn add(&mut self, action: Action) -> u64 {
        let count = match action {
            Action::Restore => &mut self.restore,
            Action::ChangeBack => &mut self.change_back,
            Action::Delete => &mut self.delete,
            Action::Keep => &mut self.keep,
            Action::LeaseEnded => &mut self.lease_ended,
            Action::Leased => &mut self.leased,
            Action::Terminating => &mut self.terminating,
            Action::WrittenLater => &mut self.written_later,
        };
        *count += 1;
        *count
    }
}

/// Compares the past with the cluster at `revision`, or now if that is 0. The progress is in keys.
///
/// # Errors
/// One of the two revisions cannot be read, or a call fails.
pub async fn plan(
    cluster: &Cluster,
    undo: Undo<'_>,
    revision: i64,
    detail: Detail,
    on_progress: OnProgress<'_>,
) -> Result<Plan, Error> {
    let present = count(cluster, &undo.span(), revision).await?;
    let revision = if revision == 0 { present.current_revision } else { revision };
    let mut comparison = Comparison::begin(cluster, undo, revision).await?;

    let mut counts = Counts::default();
    let mut steps = Vec::new();
    let mut mismatches = 0;
    let mut signs = Signs::default();
    let mut room = Room::ask(cluster, undo.prefix).await;
    let mut fingerprint = DefaultHasher::new();
    present.cluster_id.hash(&mut fingerprint);

    while let ControlFlow::Continue(mismatch) = comparison.step().await? {
        report(on_progress, comparison.compared, 0)?;
        let Some(mismatch) = mismatch else {
            continue;
        };

        mismatches += usize::from(mismatch.action != Action::Keep);
        if counts.add(mismatch.action) <= detail.limit.map_or(u64::MAX, |limit| limit as u64) {
            let has_difference = detail.has_differences.unwrap_or(mismatches <= FEW_KEYS);
            steps.push(step(&mismatch, has_difference.then_some(detail.reveal)));
        }

        let revisions =
            [&mismatch.past, &mismatch.present].map(|row| row.as_ref().map(|row| row.mod_revision));
        (&mismatch.row().key, revisions).hash(&mut fingerprint);
        if mismatch.action.writes() {
            reserve(&mut room, &mismatch);
            signs.add(undo, mismatch);
        }
    }

    counts.unchanged = comparison.unchanged;
    // The first steps got their differences before the number of keys was known.
    if detail.has_differences.is_none() && mismatches > FEW_KEYS {
        for step in &mut steps {
            step.difference = None;
            step.has_hidden_values = false;
        }
    }
    steps.sort_by_key(|step| step.action);

    let lack = room.lack("the undo").map(|message| Warning { id: "limit", message });
    let mut warnings = signs.into_warnings(cluster, undo.prefix, comparison.has_own_key).await?;
    let lacks_room = lack.is_some();
    warnings.extend(lack);

    let to_revision = undo.past.revision();
    Ok(Plan {
        prefix: Raw(undo.prefix.to_vec()),
        to_revision,
        revision,
        fingerprint: fingerprint.finish(),
        warnings,
        lacks_room,
        is_other_history: comparison.has_diverged || to_revision > revision,
        counts,
        steps,
    })
}

/// Includes the difference if `reveal` is given, unless the key stays as it is.
fn step(mismatch: &Mismatch, reveal: Option<Reveal>) -> Step {
    let is_shown = mismatch.action.writes() || mismatch.action == Action::LeaseEnded;
    let rows = [&mismatch.present, &mismatch.past];
    let values = match reveal {
        Some(reveal) if is_shown => Some(rows.map(|row| row.as_ref().map(|row| Value::stored(row, reveal)))),
        _ => None,
    };

    Step {
        key: Raw(mismatch.row().key.to_vec()),
        action: mismatch.action,
        lease: mismatch.past.as_ref().and_then(|row| lease_name(row.lease)),
        has_hidden_values: values.iter().flatten().flatten().any(Value::is_hidden),
        difference: values.map(|[present, past]| difference(present.as_ref(), past.as_ref())),
    }
}

/// Counts a key that the plan writes. A deletion needs no room.
fn reserve(room: &mut Room, mismatch: &Mismatch) {
    let Some(row) = &mismatch.past else { return };
    // An object of Kubernetes that shares a transaction with its owner is written again alone.
    let is_repeated = mismatch.object.as_ref().is_some_and(|it| !it.owners.is_empty());
    for _ in 0..=u8::from(is_repeated) {
        room.add(&row.key, &row.value, mismatch.action == Action::Restore);
    }
}
