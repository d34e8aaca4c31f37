//! Help and usage texts, laid out as cobra lays them out.

use notation::quote;

use crate::exit::{Failure, Outcome, write_out};
use crate::flag::{Flag, Kind};
use crate::parse::Arg;
use crate::resolve::{HELP, Path, find};
use crate::spec::{Command, Positional, Program};

/// Names in a list of commands take at least this many columns.
const MIN_NAME_WIDTH: usize = 11;

/// Returns the text that `--help` prints.
#[must_use]
pub fn help<A>(program: &Program<A>, path: &Path<A>) -> String {
    let Some(hint) = program.flags_hint else { return usage(program, path) };
    let command = path.command();
    let text = if command.long.is_empty() { command.short } else { command.long };
    format!("{}\n\n{}{hint}", text.trim_end(), usage(program, path))
}

/// Returns the text that is printed after a usage error.
#[must_use]
pub fn usage<A>(program: &Program<A>, path: &Path<A>) -> String {
    usage_with(program, path, path.local_flags())
}

/// Runs the `help` command. An unknown topic is not an error: the root command's usage is printed, without the line for
/// the `--help` flag.
///
/// # Errors
/// The topic is unknown to a [strict](Command::strict) root, or see [`write_out`].
pub fn topic<A>(program: &Program<A>, words: &[Arg]) -> Outcome {
    let root = match find(program.root, words) {
        Ok((path, _)) => return write_out(help(program, &path).as_bytes()),
        Err((_, error)) if program.root.strict => {
            return Err(Failure::new(program.root.usage_code, error.trim_end()));
        }
        Err((group, _)) if group.commands.len() > 1 => return write_out(help(program, &group).as_bytes()),
        Err((root, _)) => root,
    };

    let words: Vec<String> =
        words.iter().map(|word| format!("`{}`", String::from_utf8_lossy(word))).collect();
    let flags = root.local_flags().filter(|flag| flag.name != HELP.name);
    complain!("Unknown help topic [{}]\n{}", words.join(" "), usage_with(program, &root, flags).trim_end());
    Ok(())
}

fn usage_with<A>(program: &Program<A>, path: &Path<A>, flags: impl Iterator<Item = &'static Flag>) -> String {
    let command = path.command();
    let mut out = "Usage:".to_owned();
    if command.action.is_some() {
        out.push_str(&format!("\n  {}", use_line(path)));
    }
    if !command.children.is_empty() {
        out.push_str(&format!("\n  {} [command]", path.text()));
    }

    if !command.example.is_empty() {
        let example = command.example;
        out.push_str(&format!("\n\nExamples:\n{example}"));
    }
    push_children(&mut out, program, path);

    // `shown` is the index of the first command in the path whose flags are listed. A program with a `flags_hint` omits
    // the flags of the root, which is at index 0.
    let shown = usize::from(program.flags_hint.is_some());
    if path.commands.len() > shown {
        out.push_str(&format!("\n\nFlags:\n{}", flag_usages(flags, command.name())));
        let above = &path.commands[shown..path.commands.len() - 1];
        let inherited: Vec<&'static Flag> = above.iter().flat_map(|above| above.persistent).collect();
        if !inherited.is_empty() {
            out.push_str(&format!("\n\nGlobal Flags:\n{}", flag_usages(inherited, command.name())));
        }
    }

    if !command.children.is_empty() {
        out.push_str(&format!(
            "\n\nUse \"{} [command] --help\" for more information about a command.",
            path.text()
        ));
    }
    out.push('\n');
    out
}

fn use_line<A>(path: &Path<A>) -> String {
    let mut words: Vec<&str> =
        path.commands[..path.commands.len() - 1].iter().map(|command| command.name()).collect();
    words.push(path.command().usage);
    let line = words.join(" ");
    // Omit `[flags]` if the argument is one of a fixed set, as cobra does for `completion`.
    let plain = matches!(path.command().positional, Positional::OneOf(_));
    if plain { line } else { format!("{line} [flags]") }
}

fn push_children<A>(out: &mut String, program: &Program<A>, path: &Path<A>) {
    let children = path.command().sorted_children();
    if children.is_empty() {
        return;
    }

    let width = children.iter().map(|child| child.name().len()).max().unwrap_or(0).max(MIN_NAME_WIDTH);
    let push = |out: &mut String, child: &Command<A>| {
        out.push_str(&format!("\n  {:width$} {}", child.name(), child.short));
    };

    if path.commands.len() > 1 || program.groups.is_empty() {
        out.push_str("\n\nAvailable Commands:");
        for child in children {
            push(out, child);
        }
        return;
    }

    for group in program.groups {
        out.push_str(&format!("\n\n{group}"));
        for child in children.iter().filter(|child| child.group == *group) {
            push(out, child);
        }
    }
}

/// Formats one help line per flag, sorted by name, without a final newline.
pub fn flag_usages(flags: impl IntoIterator<Item = &'static Flag>, command: &str) -> String {
    let mut flags: Vec<&'static Flag> = flags.into_iter().filter(|flag| !flag.hidden).collect();
    flags.sort_by_key(|flag| flag.name);
    let heads: Vec<String> = flags.iter().map(|flag| head(flag)).collect();
    let width = heads.iter().map(String::len).max().unwrap_or(0);

    let lines: Vec<String> = flags
        .iter()
        .zip(heads)
        .map(|(flag, head)| format!("{head:width$}   {}", tail(flag, command)).trim_end().to_owned())
        .collect();
    lines.join("\n")
}

/// Formats a flag's names and type, for example `  -w, --write-out string`.
fn head(flag: &Flag) -> String {
    let mut out = match flag.short {
        Some(short) => format!("  -{short}, --{}", flag.name),
        None => format!("      --{}", flag.name),
    };
    if !flag.kind.word().is_empty() {
        out.push_str(&format!(" {}", flag.kind.word()));
    }
    out
}

/// Formats a flag's description, followed by its default unless that is the type's zero value.
fn tail(flag: &Flag, command: &str) -> String {
    let usage = if flag.name == "help" { format!("help for {command}") } else { flag.usage.to_owned() };
    if flag.default_is_zero() {
        return usage;
    }
    match flag.kind {
        Kind::String => format!("{usage} (default {})", quote(flag.default)),
        Kind::Strings => format!("{usage} (default [{}])", flag.default),
        _ => format!("{usage} (default {})", flag.default),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flag_line() {
        static FLAG: Flag = Flag::string("lease", "0", "text");
        assert_eq!(flag_usages([&FLAG], "put"), "      --lease string   text (default \"0\")");
    }
}
