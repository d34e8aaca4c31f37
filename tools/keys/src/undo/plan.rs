//! Finds what an undo would change, and writes nothing.

use std::ops::ControlFlow;

use kube::Secrets;
use serde::Serialize;
use terminal::Raw;

use super::{
    comparison::{Action, Comparison, Mismatch},
    request::{Past, Undo},
};
use crate::{
    cluster::Cluster,
    difference::{Line, difference},
    error::Error,
    pages::count,
    progress::{OnProgress, report},
    show::lease_name,
    value::Value,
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
    pub secrets: Secrets,
}

#[derive(Clone, Debug, Serialize)]
pub struct Plan {
    pub prefix: Raw,
    pub to_revision: i64,
    /// The revision of the cluster that the past was compared with.
    pub revision: i64,
    /// True if the backup has another cluster ID.
    pub is_other_cluster: bool,
    /// True if the backup has a state that this cluster never had.
    pub is_other_history: bool,
    pub counts: Counts,
    /// Ordered by action, then by key.
    pub steps: Vec<Step>,
}

/// The number of keys for each [`Action`].
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct Counts {
    pub restore: u64,
    pub change_back: u64,
    pub delete: u64,
    pub keep: u64,
    pub lease_ended: u64,
    pub unchanged: u64,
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

    /// Counts one more key, and returns the new count of its action.
    fn add(&mut self, action: Action) -> u64 {
        let count = match action {
            Action::Restore => &mut self.restore,
            Action::ChangeBack => &mut self.change_back,
            Action::Delete => &mut self.delete,
            Action::Keep => &mut self.keep,
            Action::LeaseEnded => &mut self.lease_ended,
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
    let (mut counts, mut steps, mut mismatches) = (Counts::default(), Vec::new(), 0);
    while let ControlFlow::Continue(mismatch) = comparison.step().await? {
        report(on_progress, comparison.compared, 0)?;
        let Some(mismatch) = mismatch else {
            counts.unchanged += 1;
            continue;
        };
        mismatches += usize::from(mismatch.action != Action::Keep);
        if counts.add(mismatch.action) <= detail.limit.map_or(u64::MAX, |limit| limit as u64) {
            let has_difference = detail.has_differences.unwrap_or(mismatches <= FEW_KEYS);
            steps.push(step(&mismatch, has_difference.then_some(detail.secrets)));
        }
    }
    if detail.has_differences.is_none() && mismatches > FEW_KEYS {
        steps.iter_mut().for_each(|step| (step.difference, step.has_hidden_values) = (None, false));
    }
    steps.sort_by_key(|step| step.action);
    let to_revision = undo.past.revision();
    Ok(Plan {
        prefix: Raw(undo.prefix.to_vec()),
        to_revision,
        revision,
        is_other_cluster: matches!(undo.past, Past::Backup { cluster_id, .. } if cluster_id != present.cluster_id),
        is_other_history: comparison.has_diverged || to_revision > revision,
        counts,
        steps,
    })
}

/// Includes the difference if `secrets` is given, unless the key stays as it is.
fn step(mismatch: &Mismatch, secrets: Option<Secrets>) -> Step {
    let values = secrets.filter(|_| mismatch.action != Action::Keep).map(|secrets| {
        [&mismatch.present, &mismatch.past].map(|row| row.as_ref().map(|row| Value::stored(row, secrets)))
    });
    Step {
        key: Raw(mismatch.row().key.to_vec()),
        action: mismatch.action,
        lease: mismatch.past.as_ref().and_then(|row| lease_name(row.lease)),
        has_hidden_values: values.iter().flatten().flatten().any(Value::is_hidden),
        difference: values.map(|[present, past]| difference(present.as_ref(), past.as_ref())),
    }
}
