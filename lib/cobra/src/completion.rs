//! Shell completion: the scripts, and the hidden `__complete` command that they call.
//!
//! The scripts only pass the words typed so far to `__complete`, and display its output. The output has one candidate
//! per line, optionally followed by a tab and a description. Its last line tells the shell what else to offer: nothing
//! (`:4`), file names (`:0`) or directories (`:16`).

use crate::exit::{Outcome, write_out};
use crate::flag::{Flag, Values};
use crate::parse::Arg;
use crate::resolve::{Path, find};
use crate::spec::{Command, Positional, Program};

/// Defines the `completion` command. Its `action` must call [`script`].
pub const fn command<A: Copy>(action: A) -> Command<A> {
    Command {
        usage: "completion [bash|zsh|fish|powershell]",
        short: "Prints a completion script for a shell",
        action: Some(action),
        positional: Positional::OneOf(&SHELLS),
        ..Command::NONE
    }
}

/// The shells for which a completion script exists.
const SHELLS: [&str; 4] = ["bash", "zsh", "fish", "powershell"];

const COMPLETE: &[u8] = b"__complete";
const COMPLETE_NO_DESCRIPTIONS: &[u8] = b"__completeNoDesc";

/// Whether the shell may offer file names in addition to the candidates.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Files {
    Allowed,
    Forbidden,
    Directories,
}

/// Prints the completion script for one of [`SHELLS`].
///
/// # Errors
/// See [`write_out`].
pub fn script<A>(program: &Program<A>, shell: &Arg) -> Outcome {
    let script = SCRIPTS.iter().zip(SHELLS).find(|(_, name)| name.as_bytes() == shell);
    let Some((script, _)) = script else { unreachable!("the parser accepts only known shells") };
    write_out(script.replace("PROGRAM", program.root.name()).as_bytes())
}

/// Returns `None` unless `args` are a completion request. For a request, returns whether the shell wants a description
/// with each candidate.
#[must_use]
pub fn requested(args: &[Arg]) -> Option<bool> {
    match args.first().map(Vec::as_slice) {
        Some(COMPLETE) => Some(true),
        Some(COMPLETE_NO_DESCRIPTIONS) => Some(false),
        _ => None,
    }
}

/// Prints the completions of the last of `words`, each with its description if `described` is set.
pub(crate) fn complete<A>(program: &Program<A>, words: &[Arg], described: bool) -> Outcome {
    let (candidates, files) = candidates(program, words);
    let mut out = String::new();
    for (word, description) in candidates {
        out.push_str(word.as_str());
        if described && !description.is_empty() {
            out.push_str(&format!("\t{description}"));
        }
        out.push('\n');
    }

    let (code, name) = match files {
        Files::Allowed => (0, "ShellCompDirectiveDefault"),
        Files::Forbidden => (4, "ShellCompDirectiveNoFileComp"),
        Files::Directories => (16, "ShellCompDirectiveFilterDirs"),
    };
    out.push_str(&format!(":{code}\n"));

    write_out(out.as_bytes())?;
    complain!("Completion ended with directive: {name}");
    Ok(())
}

/// A completion and its description.
pub type Candidate = (String, &'static str);

/// Returns the completions of the last word.
#[must_use]
pub fn candidates<A>(program: &Program<A>, words: &[Arg]) -> (Vec<Candidate>, Files) {
    let Some((last, before)) = words.split_last() else { return (Vec::new(), Files::Forbidden) };
    let last = String::from_utf8_lossy(last).into_owned();
    let Ok((path, rest)) = find(program.root, before) else { return (Vec::new(), Files::Forbidden) };

    if let Some(flag) = rest.last().and_then(|word| flag_expecting_value(&path, word)) {
        return values(flag, &last);
    }
    if let Some((name, value)) = last.strip_prefix("--").and_then(|flag| flag.split_once('=')) {
        let found = flags(&path).find(|flag| flag.name == name).map(|flag| values(flag, value));
        return found.unwrap_or((Vec::new(), Files::Allowed));
    }

    if last.starts_with('-') {
        // A program whose help omits the global flags offers them only once a long name is begun.
        let hides_global = program.flags_hint.is_some() && last.len() <= 2;
        return (flag_names(&path, &rest, &last, !hides_global), Files::Forbidden);
    }

    let command = path.command();
    if !command.children.is_empty() {
        let children = command.sorted_children().into_iter();
        let found = children.map(|child| (child.name().to_owned(), child.short));
        return (found.filter(|(name, _)| name.starts_with(&last)).collect(), Files::Forbidden);
    }
    match command.positional {
        Positional::OneOf(words) => (with_prefix(words, &last), Files::Forbidden),
        Positional::Any | Positional::None | Positional::Exactly(_) => (Vec::new(), Files::Allowed),
    }
}

fn with_prefix(words: &[&str], prefix: &str) -> Vec<Candidate> {
    words.iter().filter(|word| word.starts_with(prefix)).map(|word| ((*word).to_owned(), "")).collect()
}

/// Returns the flag that `word` names, if that flag takes the next word as its value.
fn flag_expecting_value<A>(path: &Path<A>, word: &Arg) -> Option<&'static Flag> {
    let word = std::str::from_utf8(word).ok()?;
    let flag = match word.strip_prefix("--") {
        Some(name) => flags(path).find(|flag| flag.name == name)?,
        None => {
            let letter = word.strip_prefix('-').filter(|rest| rest.len() == 1)?.chars().next();
            flags(path).find(|flag| flag.short == letter)?
        }
    };
    flag.bare_value().is_none().then_some(flag)
}

fn flags<A>(path: &Path<A>) -> impl Iterator<Item = &'static Flag> + use<'_, A> {
    path.local_flags().chain(path.inherited_flags())
}

fn values(flag: &Flag, last: &str) -> (Vec<Candidate>, Files) {
    match flag.values {
        Values::Any => (Vec::new(), Files::Allowed),
        Values::OneOf(words) => (with_prefix(words, last), Files::Allowed),
        Values::Directories => (Vec::new(), Files::Directories),
    }
}

/// Returns the flags that start with `prefix`. Inherited flags are included only if `global` is set. If the matches
/// include required flags that the user has not typed yet, returns only those required flags.
fn flag_names<A>(path: &Path<A>, rest: &[Arg], prefix: &str, global: bool) -> Vec<Candidate> {
    let given = |flag: &Flag| {
        let name = format!("--{}", flag.name);
        rest.iter().any(|word| word.split(|byte| *byte == b'=').next() == Some(name.as_bytes()))
    };

    let mut offered: Vec<&Flag> = path.local_flags().collect();
    if global {
        offered.extend(path.inherited_flags());
    }
    let mut names: Vec<(&Flag, Candidate)> = offered
        .into_iter()
        .map(|flag| (flag, (format!("--{}", flag.name), flag.usage)))
        .filter(|(flag, (name, _))| !flag.hidden && name.starts_with(prefix))
        .collect();

    if names.iter().any(|(flag, _)| flag.required && !given(flag)) {
        names.retain(|(flag, _)| flag.required && !given(flag));
    }

    let mut names: Vec<Candidate> = names.into_iter().map(|(_, candidate)| candidate).collect();
    names.sort();
    names
}

/// The completion scripts, in the order of [`SHELLS`]. `PROGRAM` is a placeholder for the program's name.
const SCRIPTS: [&str; 4] = [
    r#"# bash completion for PROGRAM
__PROGRAM_complete() {
    local IFS=$'\n' out
    out=$("${COMP_WORDS[0]}" __completeNoDesc "${COMP_WORDS[@]:1:COMP_CWORD}" 2>/dev/null)
    COMPREPLY=()
    local line
    for line in $out; do
        case "$line" in
            :0) [ ${#COMPREPLY[@]} -eq 0 ] && compopt -o default 2>/dev/null ;;
            :16) compopt -o dirnames 2>/dev/null ;;
            :*) ;;
            *) COMPREPLY+=("$line") ;;
        esac
    done
}
complete -F __PROGRAM_complete PROGRAM
"#,
    r#"#compdef PROGRAM
_PROGRAM() {
    local -a found
    local line file=0
    for line in "${(@f)$(${words[1]} __complete "${(@)words[2,CURRENT]}" 2>/dev/null)}"; do
        case "$line" in
            :0) file=1 ;;
            :16) file=2 ;;
            :*) ;;
            *) found+=("${${line//:/\\:}/$'\t'/:}") ;;
        esac
    done
    if (( ${#found} )); then
        _describe 'PROGRAM' found
    elif (( file == 1 )); then
        _files
    elif (( file == 2 )); then
        _files -/
    fi
}
compdef _PROGRAM PROGRAM
"#,
    r#"# fish completion for PROGRAM
function __PROGRAM_complete
    set -l words (commandline -opc) (commandline -ct)
    $words[1] __complete $words[2..-1] 2>/dev/null | string match -v -r '^:[0-9]+$'
end
complete -c PROGRAM -f -a '(__PROGRAM_complete)'
"#,
    r#"# PowerShell completion for PROGRAM
Register-ArgumentCompleter -Native -CommandName PROGRAM -ScriptBlock {
    param($word, $ast, $cursor)
    $words = @($ast.CommandElements | Select-Object -Skip 1 | ForEach-Object { "$_" })
    if ($word -eq '') { $words += '""' }
    & $ast.CommandElements[0].Value __complete @words 2>$null | Where-Object { $_ -notmatch '^:\d+$' } | ForEach-Object {
        $name, $text = $_ -split "`t", 2
        if (-not $text) { $text = $name }
        [System.Management.Automation.CompletionResult]::new($name, $name, 'ParameterValue', $text)
    }
}
"#,
];
