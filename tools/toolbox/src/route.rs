//! Decides whether a command line is for a member or for a command.
//!
//! A member takes no argument besides flags and their values. So the first other word names a command, and a line
//! without one belongs to the member.

use cobra::{flag::Flag, parse::Arg, resolve::HELP};

#[derive(Debug, PartialEq, Eq)]
pub enum Route {
    /// The member starts, or reports the mistake in its flags.
    Member,
    /// The line asks for the list of tools.
    Help,
    /// The argument at this position names a command, or is a mistyped one.
    Command(usize),
}

/// Routes the arguments after the program's name. `is_known` says whether a word names a command.
pub fn route(args: &[Arg], is_known: impl Fn(&[u8]) -> bool) -> Route {
    let lacks_member_flags =
        |args: &[Arg]| args.iter().filter(|arg| arg.starts_with(b"-")).all(|arg| client_flag(arg).is_some());
    match first_word(args) {
        // After a member's flag, an unknown word is more likely a stray value than a mistyped command.
        Some(at) if is_known(&args[at]) || !args[at].is_empty() && lacks_member_flags(&args[..at]) => {
            Route::Command(at)
        }
        None if lacks_member_flags(args) && asks_for_help(args) => Route::Help,
        _ => Route::Member,
    }
}

/// Returns the position of the first argument that is neither a flag nor a flag's value.
pub fn first_word(args: &[Arg]) -> Option<usize> {
    without_values(args).find(|at| !args[*at].starts_with(b"-"))
}

fn asks_for_help(args: &[Arg]) -> bool {
    without_values(args).any(|at| client_flag(&args[at]) == Some(&HELP))
}

/// Returns the positions of the arguments before `--` that are not the value of a flag.
fn without_values(args: &[Arg]) -> impl Iterator<Item = usize> {
    std::iter::successors(Some(0), |at| Some(at + 1 + usize::from(takes_value(args.get(*at)?))))
        .take_while(|at| args.get(*at).is_some_and(|arg| arg != b"--"))
}

/// True if `arg` is a flag whose value is the next argument. As in cobra, an unknown long flag is assumed to be one.
fn takes_value(arg: &[u8]) -> bool {
    let Some(name) = arg.strip_prefix(b"-") else { return false };
    if arg.contains(&b'=') {
        return false;
    }

    // A member's flags may have one dash or two.
    let name = name.trim_prefix(b"-");
    if let Some(row) = config::flags::table::flags().find(|row| row.name.as_bytes() == name) {
        return !row.kind.is_bool();
    }
    client_flag(arg).map_or(arg.starts_with(b"--"), |flag| flag.bare_value().is_none())
}

/// Returns the connection flag or `--help` that `arg` names, with or without `=VALUE`.
fn client_flag(arg: &[u8]) -> Option<&'static Flag> {
    let written = arg.split(|byte| *byte == b'=').next()?;
    session::GLOBAL.iter().chain([&HELP]).find(|flag| match written {
        [b'-', b'-', name @ ..] => flag.name.as_bytes() == name,
        [b'-', letter] => flag.short == Some(char::from(*letter)),
        _ => false,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(line: &str) -> Route {
        let args: Vec<Arg> = line.split_terminator(' ').map(|word| word.as_bytes().to_vec()).collect();
        route(&args, |word| word == b"member")
    }

    #[test]
    fn no_value_of_a_members_flag_is_taken_for_a_tool() {
        for row in config::flags::table::flags() {
            for dashes in ["-", "--"] {
                let flag = format!("{dashes}{}", row.name);
                let lines = match row.kind.is_bool() {
                    true => [flag.clone(), format!("{flag} --name member")],
                    false => [format!("{flag} member"), format!("{flag} --help")],
                };
                lines.iter().for_each(|line| assert_eq!(of(line), Route::Member, "{line}"));
            }
        }
    }

    #[test]
    fn a_member_reports_the_mistakes_in_its_flags() {
        for line in [
            "",
            " ",
            "--nme member",
            "--pre-vote true",
            "--name",
            "-- member",
            "--name a --help",
            "--endpoints=a",
        ] {
            assert_eq!(of(line), Route::Member, "{line}");
        }
    }

    #[test]
    fn a_command_may_follow_flags() {
        for (line, at) in [
            ("member replace", 0),
            ("membr --name a", 0),
            ("--endpoints=a member", 1),
            ("--endpoints member --debug membr", 3),
            ("-w json -d=a member", 3),
            ("-wjson member", 1),
            ("--password --name member", 2),
            ("--help member", 1),
            ("--peer-urls a --name b member replace", 4),
        ] {
            assert_eq!(of(line), Route::Command(at), "{line}");
        }
    }

    #[test]
    fn help_without_a_members_flag_lists_the_tools() {
        for line in ["--help", "-h", "--endpoints a --help"] {
            assert_eq!(of(line), Route::Help, "{line}");
        }
    }
}
