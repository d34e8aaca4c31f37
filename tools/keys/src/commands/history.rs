//! `quorate history`.

use cobra::{
    exit::{Failure, Outcome, write_line, write_out},
    flag::{Flag, Kind},
    parse::Arg,
    resolve::Invocation,
    spec::{Command, Positional},
};
use notation::si_size;
use serde::Serialize;
use session::Shell;
use terminal::{Align, Colour, Columns, Palette, Raw, argument, counted, grouped, json, name};

use super::{
    setup::{HIDDEN_NOTE, Keyed, SHOW_MANAGED, SHOW_SECRETS, connect, limit, progress, reveal},
    text::{draw_difference, undo_command},
};
use crate::{
    history::{Change, ChangeKind, Extent, History, history},
    revival::{Contents, Revival},
    value::Reveal,
    writes::{Question, Write, Writes, writes},
};

const DELETED: Flag = Flag::bool("deleted", "for a prefix: count and list only deletions");
const INCOMPLETE: &str =
    "Changes may be missing: before 3.5.13, etcd cannot confirm the end of a deleted key's history.\n";

#[derive(Serialize)]
struct Answer {
    #[serde(flatten)]
    history: History,
    #[serde(skip_serializing_if = "Option::is_none")]
    folder: Option<Writes>,
}

pub static COMMAND: Command<()> = Command {
    usage: "history KEY|PREFIX/ [options]",
    short: "Prints the versions of a key, or the writes under a prefix",
    long: "Prints the versions and deletions of a key since the last compaction, oldest first, each with the lines\n\
           that it changed. The key need not exist now. Kubernetes' objects are compared as YAML.\n\
           For a prefix, it prints one line for each revision that has created, changed or deleted keys under it.\n",
    example: "  quorate history /registry/configmaps/default/settings\n  quorate history /registry/ --deleted",
    flags: &[
        Flag::new("limit", Kind::Int, "20", "print only this many of the newest changes; 0 prints all")
            .overridable(),
        DELETED,
        SHOW_SECRETS,
        SHOW_MANAGED,
    ],
    action: Some(()),
    positional: Positional::Exactly(1),
    ..Command::NONE
};

struct Args<'a> {
    key: &'a [u8],
    extent: Extent,
    reveal: Reveal,
    only_deletions: bool,
}

impl<'a> Args<'a> {
    fn parse(run: &'a Invocation<()>) -> Result<Args<'a>, Failure> {
        let flags = &run.flags;
        Ok(Args {
            key: &run.args[0],
            extent: Extent { changes_max: limit(flags)?.unwrap_or(usize::MAX), ..Extent::ALL },
            reveal: reveal(flags),
            only_deletions: flags.bool(DELETED.name),
        })
    }
}

/// # Errors
/// The key cannot be read or watched.
pub fn run(mut run: Invocation<()>, _argv: &[Arg]) -> Outcome {
    session::block_on(async {
        let session = local::open(&mut run, local::Reach::Cluster)?;
        let wants_json = session.wants_json()?;
        let Args { key, extent, reveal, only_deletions } = Args::parse(&run)?;

        let cluster = connect(&session, &run.flags).await?;
        let history =
            history(&cluster, key, extent, reveal, &mut progress("reading changes", || false)).await?;

        let prefix = if key.ends_with(b"/") { key.to_vec() } else { [key, &b"/"[..]].concat() };
        let is_folder = key.ends_with(b"/") || only_deletions;
        let mut folder = None;
        if is_folder || history.changes.is_empty() {
            let question = Question {
                prefix: &prefix,
                revisions: 1..=history.revision,
                only_deletions,
                limit: extent.changes_max,
            };
            folder = match writes(&cluster, &question, &mut progress("reading changes", || false)).await {
                // The user may have the permission for this one key.
                Err(error) if error.is_denied() && !only_deletions => None,
                found => Some(found?).filter(|it| is_folder || it.total.is_some()),
            };
        }

        if wants_json {
            return write_line(&json(&Keyed { key: Raw(key.to_vec()), result: Answer { history, folder } }));
        }

        let shell = Shell::of_caller(&run.flags);
        let palette = Palette::of_stdout();
        if folder.is_none() || !history.changes.is_empty() {
            write_out(draw(key, &history, &shell, palette).as_bytes())?;
        }
        if let Some(folder) = &folder {
            write_out(draw_folder(&prefix, folder, &shell, palette).as_bytes())?;
        }
        Ok(())
    })
}

fn draw_folder(prefix: &[u8], folder: &Writes, shell: &Shell, palette: Palette) -> String {
    let since = match folder.compact_revision {
        0 => String::new(),
        revision => format!(" since the compaction at revision {revision}"),
    };
    let doubt = if folder.may_be_incomplete { INCOMPLETE } else { "" };
    let (Some(total), Some(last)) = (&folder.total, folder.writes.back()) else {
        return format!("There is no such write under {}{since}.\n{doubt}", name(prefix));
    };

    let row = |write: &Write, revision: String, keys: String| {
        let [created, changed, deleted] = [write.created, write.changed, write.deleted]
            .map(|it| if it == 0 { "-".into() } else { grouped(it) });
        [revision, created, changed, deleted, keys]
    };
    let listed = folder
        .writes
        .iter()
        .map(|it| row(it, it.revision.to_string(), name(&it.key) + if it.keys() > 1 { "…" } else { "" }));
    let rows = listed.chain([row(total, String::new(), format!("(total{since})"))]).collect();
    let [revision, created, changed, deleted] =
        ["REVISION", "CREATED", "CHANGED", "DELETED"].map(|text| (text, Align::Right));
    let mut text = Columns { headings: [revision, created, changed, deleted, ("KEYS", Align::Left)], rows }
        .draw(palette);

    if folder.omitted > 0 {
        text += &format!("Not shown: {}; --limit 0 prints all.\n", counted(folder.omitted, "older revision"));
    }
    let chosen = folder.writes.iter().rfind(|write| write.deleted > 0).unwrap_or(last).revision;
    format!(
        "{text}To revert revision {chosen}: {}\n{doubt}",
        undo_command(shell, &format!("--revision {chosen}"), prefix)
    )
}

fn draw_revival(key: &[u8], revival: &Revival, shell: &Shell) -> String {
    let Revival { revision, has_lease, contents } = revival;
    let undo =
        |flags: &str, key: &[u8]| undo_command(shell, &format!("--to-revision {revision}{flags}"), key);

    match contents {
        Some(Contents::Namespace { prefix, name }) => {
            format!(
                "To bring it back with its objects: {}\n",
                undo(&format!(" --namespace={}", argument(name)), prefix)
            )
        }
        Some(Contents::Objects { prefix }) => {
            format!(
                "To bring its objects back: {}\nTo bring it back: {}\n",
                undo("", prefix),
                undo(" --exact", key)
            )
        }
        None if *has_lease => format!(
            "It had a lease, so it may be a lock. To bring it back while that lease lasts: {}\n",
            undo(" --with-leases --exact", key)
        ),
        None => format!("To bring it back: {}\n", undo(" --exact", key)),
    }
}

fn draw(key: &[u8], history: &History, shell: &Shell, palette: Palette) -> String {
    let mut text = String::new();
    if history.compact_revision > 0 {
        text += &format!("The history before revision {} has been compacted.\n", history.compact_revision);
    }
    if history.omitted > 0 {
        text += &format!("Not shown: {}; --limit 0 prints all.\n", counted(history.omitted, "older change"));
    }

    text.extend(history.changes.iter().map(|change| draw_change(change, palette)));
    if history.changes.iter().filter_map(|change| change.version.as_ref()).any(|put| put.value.is_hidden()) {
        text += &format!("{HIDDEN_NOTE}\n");
    }

    match history.changes.last() {
        None if history.compact_revision > 0 => {
            text += &format!("The key {} has not existed since that compaction.\n", name(key))
        }
        None => text += &format!("The key {} has never existed.\n", name(key)),
        Some(Change { kind: ChangeKind::Deleted, .. }) if history.revival.is_none() => {
            text += "The history has no version of this key from before its deletion began. Only a snapshot \
                     or a backup has one; see --from of \"quorate undo\".\n";
        }
        Some(_) => text.extend(history.revival.iter().map(|revival| draw_revival(key, revival, shell))),
    }
    if history.may_be_incomplete {
        text += INCOMPLETE;
    }
    text
}

fn draw_change(change: &Change, palette: Palette) -> String {
    let title = |verb| palette.paint(Colour::Bold, &format!("Revision {}: {verb}", change.revision));
    let Some(put) = &change.version else { return title("deleted") + "\n" };
    let title = title(if change.kind == ChangeKind::Created { "created" } else { "changed" });
    let lease = put.lease.as_ref().map(|id| format!(", lease {id}")).unwrap_or_default();
    let body = match &change.difference[..] {
        [] if change.is_value_unchanged => "    (the same value)\n".to_owned(),
        [] if put.bytes == 0 => "    (empty)\n".to_owned(),
        [] => "    (the stored bytes differ, but not the text that is shown)\n".to_owned(),
        lines => draw_difference(lines, palette),
    };
    format!("{title} (version {}, {}{lease})\n{body}", put.version, si_size(put.bytes as u64))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_keys_are_stable() {
        let answer = Keyed {
            key: Raw(b"k".to_vec()),
            result: Answer {
                history: History {
                    revision: 1,
                    compact_revision: 2,
                    omitted: 3,
                    may_be_incomplete: true,
                    changes: vec![],
                    revival: None,
                },
                folder: Some(Writes {
                    compact_revision: 4,
                    omitted: 5,
                    may_be_incomplete: true,
                    total: Some(Write {
                        revision: 1,
                        created: 2,
                        changed: 3,
                        deleted: 4,
                        key: Raw(b"k".to_vec()),
                    }),
                    writes: [].into(),
                }),
            },
        };

        let json = serde_json::json!({
            "key": {"text": "k", "base64": "aw=="}, "revision": 1, "compact_revision": 2, "omitted": 3,
            "may_be_incomplete": true, "changes": [], "folder": {"compact_revision": 4, "omitted": 5,
            "may_be_incomplete": true, "total": {"revision": 1, "created": 2, "changed": 3, "deleted": 4,
            "key": {"text": "k", "base64": "aw=="}}, "writes": []}
        });
        assert_eq!(serde_json::to_value(answer).unwrap(), json);
    }
}
