//! The output of `quorate undo`.

use backup::{Replayed, moment};
use jiff::Timestamp;
use serde::Serialize;
use session::Shell;
use terminal::{Colour, Palette, counted, grouped, name};

use super::{
    setup::HIDDEN_NOTE,
    text::{draw_difference, undo_command},
};
use crate::undo::{Action, Applied, Plan, Step, Undo};

/// An undo in more runs of revisions is taken back by one command.
const RUNS_MAX: usize = 20;

#[derive(Serialize)]
pub struct Report {
    #[serde(flatten)]
    pub plan: Plan,
    /// True if the backup or the snapshot is of another cluster.
    pub is_other_cluster: bool,
    /// The revision that the backup's cluster has reached, if that is above this cluster's.
    pub higher_revision: Option<i64>,
    pub backup: Option<Backup>,
    /// `None` if no write was attempted.
    pub applied: Option<Applied>,
    pub error: Option<String>,
}

#[derive(Clone, Serialize)]
pub struct Backup {
    chain: String,
    /// In hexadecimal.
    cluster_id: String,
    #[serde(serialize_with = "as_text")]
    time: Timestamp,
}

fn as_text<S: serde::Serializer>(time: &Timestamp, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(time)
}

impl Backup {
    pub fn new(replayed: &Replayed) -> Backup {
        let Replayed { chain, time, .. } = replayed;
        Backup { chain: chain.to_string(), cluster_id: format!("{:x}", chain.cluster_id), time: *time }
    }
}

impl Report {
    pub fn draw_plan(&self, undo: Undo<'_>, palette: Palette) -> String {
        let Plan { prefix, to_revision, revision, counts, steps, .. } = &self.plan;
        let keys = match &prefix.0[..] {
            [] => "all keys".to_owned(),
            key if undo.is_exact => format!("the key {}", name(key)),
            prefix => format!("the keys that begin with {}", name(prefix)),
        };
        let within = undo.namespace.map(|it| format!(" in the namespace {}", name(it))).unwrap_or_default();
        let mut text = format!("Plan for {keys}{within}, from revision {revision} back to {to_revision}.\n");
        text += &self.draw_backup(palette);

        for (action, count, heading) in counts.headings() {
            let hint = match action {
                Action::Keep => " (--delete-new deletes new keys)",
                Action::Leased => " (--with-leases includes such keys)",
                Action::Terminating => " (\"quorate history KEY\" names an earlier revision)",
                _ => "",
            };
            let listed: Vec<_> = steps
                .iter()
                .filter(|step| step.action == action)
                .map(|step| draw_step(step, palette))
                .collect();
            text += &format!(
                "\n{}\n{}",
                palette.paint(Colour::Bold, &format!("{heading}{hint}:")),
                listed.concat()
            );
            text += &draw_rest(count, listed.len());
        }

        text += &format!("\nUnchanged: {}.\n", counted(counts.unchanged, "key"));
        for warning in &self.plan.warnings {
            text += &(palette.paint(Colour::Yellow, &format!("Warning: {}", warning.message)) + "\n");
        }
        if steps.iter().any(|step| step.has_hidden_values) {
            text += &format!("{HIDDEN_NOTE}\n");
        }
        text
    }

    fn draw_backup(&self, palette: Palette) -> String {
        let (source, cluster_id) = match &self.backup {
            Some(Backup { chain, cluster_id, time }) => (
                format!("That is the state of {} in the chain {chain}.\n", moment::show(*time)),
                cluster_id.as_str(),
            ),
            None => (String::new(), "with other members"),
        };

        let mut warning = if self.is_other_cluster {
            format!(
                "Warning: the backup is from another cluster, {cluster_id}. A restored cluster has a new ID too."
            )
        } else if self.plan.is_other_history {
            "Warning: the backup is from another timeline. This cluster never had that state.".to_owned()
        } else {
            return source;
        };
        if let Some(revision) = self.higher_revision {
            warning += &format!(
                "\nWarning: the backup has reached revision {revision}, and this cluster only {}. A client that resumes a watch \
                 here would get neither events nor an error. Restart all clients of these keys.",
                self.plan.revision
            );
        }
        format!("{source}{}\n", palette.paint(Colour::Yellow, &warning))
    }

    /// Names the flags that write exactly this plan. A time such as "10m ago" would select another state later.
    /// `consent` has the further flags that the plan needs, each after a space.
    pub fn draw_next_step(&self, undo: Undo<'_>, has_time: bool, consent: &str) -> String {
        let Plan { to_revision, revision, counts, .. } = &self.plan;
        if counts.writes() == 0 {
            return "There is nothing to write.\n".to_owned();
        }

        let first = if self.plan.lacks_room { "raise the limit, and " } else { "" };
        let mut flags = format!("{first}add --apply");
        if to_revision <= revision && !undo.keeps_later {
            flags += &format!(" --if-unchanged-since {revision}");
        }
        flags += consent;
        if undo.prefix.starts_with(b"-") {
            flags += " before the --";
        }
        if has_time {
            flags += &format!(", and replace --to-time with --to-revision {to_revision}");
        }

        format!("Nothing was written. To write this plan, {flags}\n")
    }

    pub fn draw_applied(&self, undo: Undo<'_>, shell: &Shell) -> String {
        let Some(applied) = &self.applied else { return String::new() };
        let mut text = format!("Wrote {}.\n", counted(applied.written, "key"));
        text.extend(applied.warning.iter().map(|warning| format!("Warning: {}\n", warning.message)));
        if applied.already_written > 0 {
            text += &format!("Found {} already written.\n", counted(applied.already_written, "key"));
        }

        if applied.skipped > 0 {
            text += &format!("Skipped {}:\n", counted(applied.skipped, "key"));
        }
        for skipped in &applied.skipped_keys {
            text += &format!("  {}: {}\n", name(&skipped.key), skipped.reason.text());
        }
        text + &draw_rest(applied.skipped, applied.skipped_keys.len()) + &draw_way_back(applied, undo, shell)
    }
}

fn draw_way_back(applied: &Applied, undo: Undo<'_>, shell: &Shell) -> String {
    let runs = &applied.revisions[..];
    let command = |&(first, last): &(i64, i64)| {
        let mut flags =
            if first == last { format!("--revision {first}") } else { format!("--revision {first}-{last}") };
        if let Some(namespace) = undo.namespace {
            flags += &format!(" --namespace={}", terminal::argument(namespace));
        }
        if undo.touches_leased {
            flags += " --with-leases";
        }
        if undo.is_exact {
            flags += " --exact";
        }
        undo_command(shell, &flags, undo.prefix)
    };

    match runs {
        [] => String::new(),
        // An undo keeps what a controller has updated since. So it could delete the pods, and keep their Deployment.
        _ if applied.restores_objects => {
            "To remove the restored objects again, use kubectl delete.\n".to_owned()
        }
        [run] => format!("To revert this undo: {}\n", command(run)),
        // The command for one run would keep a key that a later run has written again.
        [(first, _), .., (_, last)] if runs.len() > RUNS_MAX || applied.written_twice > 0 => {
            format!(
                "To revert this undo, together with what other clients wrote to those keys meanwhile: {}\n",
                command(&(*first, *last))
            )
        }
        _ => runs
            .iter()
            .rev()
            .fold("To revert this undo:\n".to_owned(), |text, run| format!("{text}  {}\n", command(run))),
    }
}

fn draw_step(step: &Step, palette: Palette) -> String {
    let lease = step.lease.as_ref().map(|id| format!(" (lease {id})")).unwrap_or_default();
    let difference = match step.difference.as_deref() {
        Some([]) if step.action == Action::ChangeBack => {
            "    (only its lease or bytes that are not shown differ)\n".into()
        }
        lines => draw_difference(lines.unwrap_or_default(), palette),
    };
    format!("  {}{lease}\n{difference}", name(&step.key))
}

fn draw_rest(count: u64, listed: usize) -> String {
    match count - listed as u64 {
        0 => String::new(),
        rest => format!("  … and {} more; --limit 0 lists all\n", grouped(rest)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_keys_are_stable() {
        let report = Report {
            plan: Plan {
                prefix: terminal::Raw(b"k".to_vec()),
                to_revision: 1,
                revision: 2,
                fingerprint: 0,
                is_other_history: true,
                lacks_room: false,
                counts: crate::undo::Counts {
                    restore: 1,
                    change_back: 2,
                    delete: 3,
                    keep: 4,
                    lease_ended: 5,
                    unchanged: 6,
                    leased: 7,
                    terminating: 8,
                    written_later: 9,
                },
                steps: vec![],
                warnings: vec![],
            },
            is_other_cluster: true,
            higher_revision: None,
            backup: Some(Backup { chain: "c".into(), cluster_id: "a".into(), time: Timestamp::UNIX_EPOCH }),
            applied: None,
            error: Some("e".into()),
        };

        let json = serde_json::json!({
            "prefix": {"text": "k", "base64": "aw=="}, "to_revision": 1, "revision": 2,
            "lacks_room": false, "higher_revision": null,
            "is_other_history": true, "counts": {"restore": 1, "change_back": 2, "delete": 3, "keep": 4,
            "lease_ended": 5, "unchanged": 6, "leased": 7, "terminating": 8, "written_later": 9}, "steps": [],
            "warnings": [], "is_other_cluster": true, "backup": {"chain": "c", "cluster_id": "a",
            "time": "1970-01-01T00:00:00Z"}, "applied": null, "error": "e"
        });
        assert_eq!(serde_json::to_value(report).unwrap(), json);
    }
}
