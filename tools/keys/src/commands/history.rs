//! `quorate history`.

use cobra::{
    exit::{Outcome, write_line, write_out},
    flag::{Flag, Kind},
    parse::Arg,
    resolve::Invocation,
    spec::{Command, Positional},
};
use ctl::Session;
use notation::si_size;
use terminal::{Colour, Palette, Raw, counted, json, name};

use super::{
    setup::{HIDDEN_NOTE, Keyed, SHOW_SECRETS, connect, limit, progress, secrets},
    text::{draw_difference, key_argument},
};
use crate::history::{Change, ChangeKind, Extent, History, history};

pub static COMMAND: Command<()> = Command {
    usage: "history KEY [options]",
    short: "Prints the versions and deletions of a key, with their differences",
    long: "Prints the versions and deletions of a key since the last compaction, oldest first, each with the lines\n\
           that it changed. The key need not exist now. Kubernetes' objects are compared as YAML.\n",
    example: "  quorate history /registry/configmaps/default/settings",
    flags: &[
        Flag::new("limit", Kind::Int, "20", "print only this many of the newest changes; 0 prints all"),
        SHOW_SECRETS,
    ],
    action: Some(()),
    positional: Positional::Exactly(1),
    ..Command::NONE
};

/// # Errors
/// The key cannot be read or watched.
pub fn run(mut run: Invocation<()>, _argv: &[Arg]) -> Outcome {
    ctl::block_on(async {
        let session = Session::open(&mut run)?;
        let (key, flags) = (&run.args[0], &run.flags);
        let wants_json = session.wants_json()?;
        let extent = Extent { changes_max: limit(flags)?.unwrap_or(usize::MAX), ..Extent::ALL };
        let cluster = connect(&session, flags).await?;
        let history =
            history(&cluster, key, extent, secrets(flags), &mut progress("reading changes", || false))
                .await?;
        if wants_json {
            write_line(&json(&Keyed { key: Raw(key.clone()), result: history }))
        } else {
            write_out(draw(key, &history, Palette::of_stdout()).as_bytes())
        }
    })
}

fn draw(key: &[u8], history: &History, palette: Palette) -> String {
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
            text += &format!("The key {} has not existed since.\n", name(key))
        }
        None => text += &format!("The key {} has never existed.\n", name(key)),
        Some(Change { kind: ChangeKind::Deleted, revision, .. }) => {
            // After `--`, a key is not taken for a flag.
            let (key, dashes) = (key_argument(key), if key.starts_with(b"-") { "-- " } else { "" });
            let (key, before) = (key.as_deref().unwrap_or("KEY"), revision - 1);
            text += &format!("To bring it back: quorate undo --to-revision {before} --exact {dashes}{key}\n");
            let last = history.changes.iter().rev().find_map(|change| change.version.as_ref());
            if last.is_some_and(|version| version.lease.is_some()) {
                text += &format!(
                    "If its lease has ended, put it anew; \"quorate show --rev {before}\" has its value.\n"
                );
            }
        }
        Some(_) => {}
    }
    if history.may_be_incomplete {
        text += "Changes may be missing: before 3.5.13, etcd cannot confirm the end of a deleted key's history.\n";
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
