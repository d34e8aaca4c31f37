//! The texts that tell the operator what was found, what may be lost, and what to do next.

use cobra::flag::Flags;
use member::restart::recover::Recovered;
use messages::log::EntryId;

use super::plan::{Plan, Row, Source, Status, place};
use crate::{program, shell::Shell};

pub const RESUMED: &str = "Finished an interrupted recovery. The old data is under aside/ in the data directory.\n\
                           Next: start the member with its usual flags, then add the others (docs/restore.md).";

fn entry(id: EntryId) -> String {
    format!("{}:{}", id.term, id.index)
}

/// Lists the members, with the last entry of each survivor.
pub fn comparison(plan: &Plan) -> String {
    let width = plan.rows.iter().map(|row| row.label.len()).max().unwrap_or(0).max("MEMBER".len());
    let line = |label: &str, id: &str, role: &str, last: &str, status: &str| {
        format!("  {label:width$}  {id:16}  {role:7}  {last:15}  {status}\n")
    };
    let (surviving, all) = plan.voters();
    let mut text = format!(
        "Cluster {:x}: found {surviving} of {all} voters; a quorum is {}.\n",
        plan.newest.cluster_id,
        all / 2 + 1
    );
    text += &line("MEMBER", "ID", "ROLE", "LAST TERM:INDEX", "STATUS");
    for row in &plan.rows {
        let status = match row.status {
            Status::Examined(Source::Endpoint(endpoint), _) => format!("running at {endpoint}"),
            Status::Examined(source, survivor) => format!("stopped, in {}", place(source, survivor)),
            Status::Claimed(_) => "named in --survivor".to_owned(),
            Status::Lost => "named in --lost".to_owned(),
            Status::Missing => format!("missing ({})", row.peer.peer_urls.join(",")),
        };
        let role = if row.peer.is_voter { "voter" } else { "learner" };
        text += &line(
            &row.label,
            &notation::hex(row.peer.id),
            role,
            &row.last().map_or("-".into(), entry),
            &status,
        );
    }
    text
}

/// Names the best log, and says which writes are kept and which may be lost.
pub fn loss(plan: &Plan) -> String {
    let best = plan.best();
    let name = &best.label;
    let Status::Examined(_, survivor) = best.status else {
        return format!("{name} has the most up-to-date log. A dry run on its host says what may be lost.\n");
    };
    let mut text = format!(
        "{name} has the most up-to-date log.\nKept: all writes up to revision {}.\n",
        survivor.revision
    );
    if survivor.last.index > survivor.commit {
        text += &format!(
            "Also kept: entries {} to {}, which {name} never saw committed. They may have been acknowledged; some may be \
             writes that timed out.\n",
            survivor.commit + 1,
            survivor.last.index
        );
    }
    if plan.is_lossless() {
        text += "No acknowledged write is lost, because every majority included a survivor. This assumes that the data \
                 is not an older copy, and that no voter was added or removed just as the members failed.\n";
    } else {
        text += &format!(
            "May be lost: writes after revision {} that reached only {}. The survivors cannot tell whether there are any.\n\
             A backup may have them: `quorate restore --data-dir DIR --from BACKUP` takes whichever is newer (docs/restore.md).\n",
            survivor.revision,
            plan.labels(|row| row.last().is_none())
        );
    }
    text + "The history of the keys is compacted, so that watchers read them again.\n"
}

/// The steps that lead to the recovery, with the exact command.
pub fn steps_before(plan: &Plan, flags: &Flags) -> String {
    let best = plan.best();
    let lost = plan.labels(|row| row.last().is_none());
    let mut steps = vec![format!(
        "Make sure that {lost} will never start with the old data, which could form a second cluster.\n\
         If such data still exists, start that member instead, or compare it: --data-dir, or --survivor NAME=TERM:INDEX."
    )];
    let (data_dir, wal_dir) = match best.status {
        Status::Examined(_, survivor) => (survivor.data_dir.as_deref(), survivor.wal_dir.as_deref()),
        Status::Claimed(_) | Status::Lost | Status::Missing => (None, None),
    };
    let mut command = format!(
        "{} cluster recover --data-dir {}",
        program::name(),
        list_item(data_dir.unwrap_or("DATA_DIR"))
    );
    command.extend(wal_dir.map(|dir| format!(" --wal-dir {}", list_item(dir))));
    for row in plan.rows.iter().filter(|row| row.peer.id != best.peer.id) {
        command += &match row.last() {
            Some(last) => format!(" --survivor {}", list_item(&format!("{}={}", row.label, entry(last)))),
            None => format!(" --lost {}", list_item(&row.label)),
        };
    }
    for flag in ["bump-revision", "force"].into_iter().filter(|flag| flags.changed(flag)) {
        command += &format!(" --{flag}={}", flags.text(flag));
    }
    if matches!(best.status, Status::Examined(Source::Directory, _)) {
        steps.push(format!("Run:\n{command}"));
    } else {
        steps.push(format!("Stop {}, and keep its service manager from restarting it.", best.label));
        steps.push(format!("Run on its host:\n{command}"));
    }
    numbered(&steps)
}

/// The result of the recovery, and the steps back to a full cluster.
pub fn steps_after(plan: &Plan, recovered: &Recovered, shell: &Shell) -> String {
    let Row { label, peer, .. } = plan.best();
    let mut steps = vec![format!(
        "Start {label} on this data directory, with its usual flags. It serves clients at once."
    )];
    // The default address may belong to another cluster.
    let at_survivor = |words: &str| shell.line(words, &["URL"], &[]);
    if plan.newest.has_alarm {
        steps
            .push("An alarm is still active. Run `etcdctl alarm list`, and see docs/recovery.md.".to_owned());
    }
    let mut join =
        "Start the other members. With --initial-cluster-state=auto they join by themselves. Otherwise:\n"
            .to_owned();
    let others = plan.labels(|row| row.last().is_some() && row.peer.id != peer.id);
    if !others.is_empty() {
        join += &format!(
            "Stop {others} now, and move the old data and WAL directories aside. Do not recover them too.\n"
        );
    }
    join += &format!("Replace URL with the client URL of {label}.\n");
    join += "Add one member at a time, start it empty with the printed settings, and run `etcdctl member promote ID`:";
    for row in plan.rows.iter().filter(|row| row.peer.id != peer.id) {
        let name = terminal::argument(&row.label);
        let urls = terminal::argument(row.peer.peer_urls.join(","));
        join +=
            &format!("\n{}", at_survivor(&format!("etcdctl member add {name} --learner --peer-urls {urls}")));
    }
    steps.extend([join, format!("Save a backup: {}", at_survivor("etcdctl snapshot save FILE"))]);
    let Recovered { cluster_id, member_id, old_revision, revision, aside } = recovered;
    format!(
        "Recovered: {label} is the only member ({member_id:x}) of the new cluster {cluster_id:x}.\n\
         The revision rose from {old_revision} to {revision}. The old data is in {}.\n\n{}",
        aside.display(),
        numbered(&steps)
    )
}

fn numbered(steps: &[String]) -> String {
    let mut text = "Next:".to_owned();
    text.extend(
        (1..).zip(steps).map(|(number, step)| format!("\n  {number}. {}", step.replace('\n', "\n     "))),
    );
    text
}

/// Quotes one value of a flag that takes a comma-separated list.
fn list_item(text: &str) -> String {
    if text.contains([',', '"']) {
        terminal::argument(format!("\"{}\"", text.replace('"', "\"\"")))
    } else {
        terminal::argument(text)
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn printed_values_survive_the_shell() {
        assert_eq!(["/a/b", "it's $x", "a,b"].map(super::list_item), ["/a/b", r"'it'\''s $x'", "'\"a,b\"'"]);
    }
}
