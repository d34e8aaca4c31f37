//! Finds the command that a command line selects, as cobra does, and parses its flags.

use notation::quote;
use strsim::levenshtein;

use crate::flag::{Flag, Flags};
use crate::parse::{Arg, parse, says_nothing, unknown_flag};
use crate::spec::{Command, Positional};

/// The `--help` flag, which every command has.
pub static HELP: Flag = Flag::bool("help", "help for this command").short('h');

/// A command and its ancestors, root first.
#[derive(Debug, Clone)]
pub struct Path<A: 'static> {
    pub commands: Vec<&'static Command<A>>,
}

/// A command to run.
#[derive(Debug)]
pub struct Invocation<A: 'static> {
    pub path: Path<A>,
    pub flags: Flags,
    pub args: Vec<Arg>,
}

/// The action that a command line calls for.
#[derive(Debug)]
pub enum Resolved<A: 'static> {
    Run(Invocation<A>),
    /// Print the help of this command.
    Help(Path<A>),
    /// Print the error, then how to get help.
    UnknownCommand(Path<A>, String),
    /// Print the error, then the usage of this command.
    BadUsage(Path<A>, String),
}

impl<A> Path<A> {
    #[must_use]
    pub fn command(&self) -> &'static Command<A> {
        self.commands[self.commands.len() - 1]
    }

    /// The full command name, for example `etcdctl lease grant`.
    #[must_use]
    pub fn text(&self) -> String {
        let names: Vec<&str> = self.commands.iter().map(|command| command.name()).collect();
        names.join(" ")
    }

    /// Flags of the command itself, `--help` included.
    pub fn local_flags(&self) -> impl Iterator<Item = &'static Flag> + use<A> {
        let command = self.command();
        command.flags.iter().chain(command.persistent).chain([&HELP])
    }

    /// Returns the persistent flags of the command's ancestors, starting with its parent.
    pub fn inherited_flags(&self) -> impl Iterator<Item = &'static Flag> + use<'_, A> {
        let above = &self.commands[..self.commands.len() - 1];
        above.iter().rev().flat_map(|command| command.persistent)
    }

    /// Returns the command's own and inherited flags, each at its default.
    fn visible(&self) -> Flags {
        let mut flags = Flags::new(self.local_flags().chain(self.inherited_flags()));
        if self.commands[0].strict {
            // The inherited flags are those of etcd's tools, and must mean the same as there.
            flags.make_strict(self.local_flags());
        }
        flags
    }

    fn child(&self, child: &'static Command<A>) -> Path<A> {
        let mut commands = self.commands.clone();
        commands.push(child);
        Path { commands }
    }
}

/// Finds the command, parses its flags, checks its arguments.
#[must_use]
pub fn resolve<A>(root: &'static Command<A>, args: &[Arg]) -> Resolved<A> {
    let (path, rest) = match find(root, args) {
        Ok(found) => found,
        Err((path, error)) => return Resolved::UnknownCommand(path, error),
    };

    let mut flags = path.visible();
    let positional = match parse(&mut flags, &rest) {
        Ok(positional) => positional,
        Err(error) => return Resolved::BadUsage(path, error),
    };

    if flags.bool("help") {
        return Resolved::Help(path);
    }
    if path.command().action.is_none() {
        // The search for a subcommand does not see an empty word, or one after `--`.
        let Some(word) = positional.first() else { return Resolved::Help(path) };
        let error = unknown_command(&path, word);
        return Resolved::UnknownCommand(path, error);
    }
    match check_positional(&path, &positional).and_then(|()| check_required(&flags)) {
        Ok(()) => Resolved::Run(Invocation { path, flags, args: positional }),
        Err(error) => Resolved::BadUsage(path, error),
    }
}

/// Returns the selected command, and the arguments without the command names.
///
/// # Errors
/// A word is not a subcommand of the group before it. cobra has this error only at the root. Below the root it prints the
/// group's help and succeeds, so that a script would take a misspelled command for done.
#[allow(clippy::type_complexity)]
pub fn find<A>(root: &'static Command<A>, args: &[Arg]) -> Result<(Path<A>, Vec<Arg>), (Path<A>, String)> {
    let mut path = Path { commands: vec![root] };
    let mut rest = args.to_vec();
    loop {
        let flags = search_flags(&path);
        let Some(at) = first_word(&rest, &flags) else { return Ok((path, rest)) };
        let Some(child) = child_named(path.command(), &rest[at], root.strict) else {
            if !path.command().children.is_empty() {
                let error = unknown_command(&path, &rest[at]);
                return Err((path, error));
            }
            return Ok((path, rest));
        };

        path = path.child(child);
        rest.remove(at);
    }
}

/// The flags that are known while searching for a subcommand. At this stage only the root has `--help`.
fn search_flags<A>(path: &Path<A>) -> Flags {
    let command = path.command();
    let help = (path.commands.len() == 1).then_some(&HELP);
    Flags::new(command.flags.iter().chain(command.persistent).chain(help).chain(path.inherited_flags()))
}

/// Returns the position of the first argument that is neither a flag nor a flag's value. An unknown flag is assumed to
/// take a value. The search stops at `--`.
fn first_word(args: &[Arg], flags: &Flags) -> Option<usize> {
    let mut at = 0;
    while at < args.len() {
        let arg = args[at].as_slice();
        if arg == b"--" {
            return None;
        }

        let takes_next = if arg.contains(&b'=') {
            false
        } else if let Some(name) = arg.strip_prefix(b"--") {
            std::str::from_utf8(name)
                .ok()
                .and_then(|name| flags.lookup(name))
                .is_none_or(|f| f.bare_value().is_none())
        } else {
            arg.len() == 2
                && arg[0] == b'-'
                && flags.lookup_short(char::from(arg[1])).is_none_or(|flag| flag.bare_value().is_none())
        };

        if takes_next {
            at += 2;
        } else if !arg.is_empty() && arg[0] != b'-' {
            return Some(at);
        } else {
            at += 1;
        }
    }
    None
}

/// Returns the child named `word`, or unless `strict` is set, the only child whose name starts with it.
fn child_named<A>(command: &'static Command<A>, word: &[u8], strict: bool) -> Option<&'static Command<A>> {
    if let Some(exact) = command.child(word) {
        return Some(exact);
    }

    let mut matches =
        command.children.iter().filter(|child| !child.hidden && child.name().as_bytes().starts_with(word));
    let first = matches.next()?;
    (!strict && matches.next().is_none()).then_some(first)
}

fn check_positional<A>(path: &Path<A>, args: &[Arg]) -> Result<(), String> {
    let (count, words) = match path.command().positional {
        Positional::Any => return Ok(()),
        Positional::None if args.iter().all(says_nothing) => return Ok(()),
        Positional::None => (0, None),
        Positional::Exactly(count) => (count, None),
        Positional::OneOf(words) => (1, Some(words)),
    };

    if args.len() != count {
        return Err(format!("accepts {count} arg(s), received {}", args.len()));
    }
    if words.is_some_and(|words| !words.iter().any(|word| word.as_bytes() == args[0])) {
        return Err(format!("invalid argument {} for {}", quote(&args[0]), quote(path.text())));
    }
    Ok(())
}

fn check_required(flags: &Flags) -> Result<(), String> {
    let missing: Vec<String> = flags.missing().into_iter().map(quote).collect();
    if missing.is_empty() {
        return Ok(());
    }
    Err(format!("required flag(s) {} not set", missing.join(", ")))
}

fn unknown_command<A>(path: &Path<A>, word: &[u8]) -> String {
    let text = format!("unknown command {} for {}", quote(word), quote(path.text()));
    let word = String::from_utf8_lossy(word).to_lowercase();
    let near: Vec<&str> = path
        .command()
        .children
        .iter()
        .filter(|child| !child.hidden)
        .map(Command::name)
        .filter(|name| levenshtein(&word, name) <= SUGGESTION_DISTANCE || name.starts_with(&word))
        .collect();

    text + &suggestion(&near)
}

/// If `args` have an unknown flag, returns the end of the error about it. That text is empty if no flag is similar.
pub(crate) fn suggest_flags<A>(root: &'static Command<A>, args: &[Arg]) -> Option<String> {
    let (path, rest) = find(root, args).ok()?;
    let typed = unknown_flag(&mut path.visible(), &rest)?;
    Some(suggestion(&similar_flags(&path, &typed)))
}

/// Returns the command's flags that resemble the unknown flag `typed`, the most similar first.
fn similar_flags<A>(path: &Path<A>, typed: &str) -> Vec<String> {
    let typed = typed.to_lowercase();
    // Two edits turn a very short word into any other, and one letter is a part of most names.
    let edits_max = SUGGESTION_DISTANCE.min(typed.len() / 2);
    let is_similar = |name: &&str| {
        levenshtein(&typed, name) <= edits_max
            || typed.len() > 1 && (name.starts_with(&typed) || name.split('-').any(|word| word == typed))
    };

    let listed = path.local_flags().chain(path.inherited_flags()).filter(|flag| !flag.hidden);
    let mut names: Vec<&str> = listed.map(|flag| flag.name).filter(is_similar).collect();
    names.sort_by_key(|name| (levenshtein(&typed, name), *name));
    names.dedup();
    names.iter().take(SUGGESTED_FLAGS_MAX).map(|name| format!("--{name}")).collect()
}

/// Formats the end of an error about an unknown word, as cobra does. It is empty if there are no `names`.
fn suggestion(names: &[impl AsRef<str>]) -> String {
    let lines: String = names.iter().map(|name| format!("\t{}\n", name.as_ref())).collect();
    if lines.is_empty() { lines } else { format!("\n\nDid you mean this?\n{lines}") }
}

/// Commands and flags within this edit distance of an unknown name are suggested.
const SUGGESTION_DISTANCE: usize = 2;
/// An error suggests at most this many flags. A longer list is no easier to read than the help.
const SUGGESTED_FLAGS_MAX: usize = 3;
