//! The output of `quorate undo`.

use backup::{Replayed, moment};
use jiff::Timestamp;
use serde::Serialize;
use terminal::{Colour, Palette, counted, grouped, name};

use super::{setup::HIDDEN_NOTE, text::draw_difference};
use crate::undo::{Action, Applied, Plan, Step};

#[derive(Serialize)]
pub struct Report {
    #[serde(flatten)]
    pub plan: Plan,
    pub backup: Option<Backup>,
    /// `None` if no write was attempted.
    pub applied: Option<Applied>,
    pub error: Option<String>,
}

#[derive(Serialize)]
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
    pub fn draw_plan(&self, is_exact: bool, palette: Palette) -> String {
        let Plan { prefix, to_revision, revision, counts, steps, .. } = &self.plan;
        let keys = match &prefix.0[..] {
            [] => "all keys".to_owned(),
            key if is_exact => format!("the key {}", name(key)),
            prefix => format!("the keys that begin with {}", name(prefix)),
        };
        let mut text = format!("Plan for {keys}, from revision {revision} back to {to_revision}.\n");
        text += &self.draw_backup(palette);
        for (action, count, verb, reason) in [
            (Action::Restore, counts.restore, "Restore", "deleted since"),
            (Action::ChangeBack, counts.change_back, "Change back", "changed since"),
            (Action::Delete, counts.delete, "Delete", "created since"),
            (Action::Keep, counts.keep, "Keep", "created since (--delete-new deletes new keys)"),
            (Action::LeaseEnded, counts.lease_ended, "Cannot restore", "whose lease has ended"),
        ] {
            if count > 0 {
                let title = format!("{verb} {}, {reason}:", counted(count, "key"));
                let listed: Vec<_> = steps
                    .iter()
                    .filter(|step| step.action == action)
                    .map(|step| draw_step(step, palette))
                    .collect();
                text += &format!("\n{}\n{}", palette.paint(Colour::Bold, &title), listed.concat());
                text += &draw_rest(count, listed.len());
            }
        }
        text += &format!("\nUnchanged: {}.\n", counted(counts.unchanged, "key"));
        if steps.iter().any(|step| step.has_hidden_values) {
            text += &format!("{HIDDEN_NOTE}\n");
        }
        text
    }

    fn draw_backup(&self, palette: Palette) -> String {
        let Some(Backup { chain, cluster_id, time }) = &self.backup else { return String::new() };
        let source = format!("That is the state of {} in the chain {chain}.\n", moment::show(*time));
        let warning = if self.plan.is_other_cluster {
            format!(
                "Warning: the backup is of another cluster, {cluster_id}. A restored cluster has a new ID too."
            )
        } else if self.plan.is_other_history {
            "Warning: the backup is of another history. This cluster never had that state.".to_owned()
        } else {
            return source;
        };
        format!("{source}{}\n", palette.paint(Colour::Yellow, &warning))
    }

    /// Names the flags that write exactly this plan. A time such as "10m ago" would select another state later.
    pub fn draw_next_step(&self, has_time: bool, needs_permission: bool) -> String {
        let Plan { to_revision, revision, counts, .. } = &self.plan;
        if counts.writes() == 0 {
            return "There is nothing to write.\n".to_owned();
        }
        let mut flags = "add --apply".to_owned();
        if to_revision <= revision {
            flags += &format!(" --if-unchanged-since {revision}");
        }
        if needs_permission {
            flags += " --allow-other-history";
        }
        if has_time {
            flags += &format!(", and replace --to-time with --to-revision {to_revision}");
        }
        format!("Nothing was written. To write this plan, {flags}\n")
    }

    pub fn draw_applied(&self) -> String {
        let Some(applied) = &self.applied else { return String::new() };
        let mut text = format!("Wrote {}.\n", counted(applied.written, "key"));
        if applied.already_written > 0 {
            text += &format!("Found {} already written.\n", counted(applied.already_written, "key"));
        }
        if applied.skipped > 0 {
            text += &format!("Skipped {}:\n", counted(applied.skipped, "key"));
        }
        for skipped in &applied.skipped_keys {
            text += &format!("  {}: {}\n", name(&skipped.key), skipped.reason.text());
        }
        text + &draw_rest(applied.skipped, applied.skipped_keys.len())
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
