//! Parses flags from arguments, as pflag does.

use notation::quote;

use crate::flag::{Flag, Flags};

/// Arguments are bytes: keys and values need not be UTF-8.
pub type Arg = Vec<u8>;

/// Converts an argument to a string, replacing invalid UTF-8, which protobuf strings cannot hold.
#[must_use]
pub fn text(arg: &Arg) -> String {
    String::from_utf8_lossy(arg).into_owned()
}

/// True if a command may ignore this leftover argument: an empty one, or the second word of `--cluster true`.
#[must_use]
pub fn says_nothing(arg: &Arg) -> bool {
    arg.is_empty() || arg == b"true"
}

/// Why the flags cannot be parsed.
#[derive(Debug, Clone, PartialEq, Eq)]
struct ParseError {
    /// pflag's message.
    message: String,
    /// If the flag is unknown, its name as it was typed, without dashes and value.
    unknown: Option<String>,
}

impl From<String> for ParseError {
    fn from(message: String) -> ParseError {
        ParseError { message, unknown: None }
    }
}

/// Stores the flags that `args` contain in `flags`, and returns the positional arguments.
///
/// # Errors
/// A flag is unknown, or its value is missing or invalid. The message is pflag's.
pub fn parse(flags: &mut Flags, args: &[Arg]) -> Result<Vec<Arg>, String> {
    parse_in_detail(flags, args).map_err(|error| error.message)
}

/// Returns the name of the unknown flag at which [`parse`] fails, if that is why it fails.
pub(crate) fn unknown_flag(flags: &mut Flags, args: &[Arg]) -> Option<String> {
    parse_in_detail(flags, args).err()?.unknown
}

fn parse_in_detail(flags: &mut Flags, args: &[Arg]) -> Result<Vec<Arg>, ParseError> {
    let mut positional = Vec::new();
    let mut rest = args;
    while let Some((first, after)) = rest.split_first() {
        rest = after;
        if first.len() < 2 || first[0] != b'-' {
            positional.push(first.clone());
        } else if first == b"--" {
            positional.extend_from_slice(rest);
            break;
        } else if first[1] == b'-' {
            rest = long(flags, first, rest)?;
        } else {
            rest = short(flags, first, rest)?;
        }
    }
    Ok(positional)
}

/// Parses `arg`, a flag that begins with `--`. Returns the arguments that remain after the flag and its value.
fn long<'a>(flags: &mut Flags, arg: &Arg, rest: &'a [Arg]) -> Result<&'a [Arg], ParseError> {
    let text = String::from_utf8_lossy(&arg[2..]);
    if text.starts_with(['-', '=']) {
        return Err(format!("bad flag syntax: --{text}").into());
    }

    let (name, value) = match text.split_once('=') {
        Some((name, value)) => (name, Some(value.to_owned())),
        None => (text.as_ref(), None),
    };
    let flag = flags.lookup(name).ok_or_else(|| unknown(name, format!("unknown flag: --{name}")))?;

    let (value, rest) = match (value, flag.bare_value(), rest.split_first()) {
        (Some(value), _, _) => (value, rest),
        (None, Some(bare), _) => (bare.to_owned(), rest),
        (None, None, Some((next, after))) => (String::from_utf8_lossy(next).into_owned(), after),
        (None, None, None) => return Err(format!("flag needs an argument: --{name}").into()),
    };
    set(flags, flag, &value)?;
    Ok(rest)
}

/// Parses `arg`, a group of one-letter flags such as `-iw`. Returns the arguments that remain after the group and its
/// value.
fn short<'a>(flags: &mut Flags, arg: &Arg, mut rest: &'a [Arg]) -> Result<&'a [Arg], ParseError> {
    let text = String::from_utf8_lossy(&arg[1..]).into_owned();
    let mut letters = text.as_str();
    while let Some(letter) = letters.chars().next() {
        let Some(flag) = flags.lookup_short(letter) else {
            // The whole group may be a long flag that lacks a dash.
            let name = text.split('=').next().unwrap_or_default();
            return Err(unknown(
                name,
                format!("unknown shorthand flag: {} in -{letters}", quote_char(letter)),
            ));
        };

        let after = &letters[letter.len_utf8()..];
        let value;
        if let Some(given) = after.strip_prefix('=').filter(|given| !given.is_empty()) {
            value = given.to_owned();
            letters = "";
        } else if let Some(bare) = flag.bare_value() {
            value = bare.to_owned();
            letters = after;
        } else if !after.is_empty() {
            value = after.to_owned();
            letters = "";
        } else if let Some((next, more)) = rest.split_first() {
            value = String::from_utf8_lossy(next).into_owned();
            letters = "";
            rest = more;
        } else {
            return Err(format!("flag needs an argument: {} in -{letters}", quote_char(letter)).into());
        }

        set(flags, flag, &value)?;
    }
    Ok(rest)
}

fn unknown(name: &str, message: String) -> ParseError {
    ParseError { message, unknown: Some(name.to_owned()) }
}

fn set(flags: &mut Flags, flag: &'static Flag, value: &str) -> Result<(), String> {
    flags.set(flag, value).map_err(|cause| {
        let name = match flag.short {
            Some(short) => format!("-{short}, --{}", flag.name),
            None => format!("--{}", flag.name),
        };
        let value = quote(value);
        let name = quote(name);
        format!("invalid argument {value} for {name} flag: {cause}")
    })
}

/// Quotes a character as Go does.
fn quote_char(letter: char) -> String {
    format!("'{letter}'")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::flag::Kind;

    static FLAGS: [Flag; 4] = [
        Flag::bool("prefix", ""),
        Flag::bool("interactive", "").short('i'),
        Flag::string("write-out", "simple", "").short('w'),
        Flag::new("limit", Kind::Int, "0", ""),
    ];

    fn run(line: &str) -> Result<(Flags, Vec<String>), String> {
        let mut flags = Flags::new(&FLAGS);
        let args: Vec<Arg> = line.split(' ').map(|word| word.as_bytes().to_vec()).collect();
        let positional = parse(&mut flags, &args)?;
        Ok((flags, positional.iter().map(|arg| String::from_utf8_lossy(arg).into_owned()).collect()))
    }

    fn check(line: &str, values: &str, positional: &[&str]) {
        let (flags, args) = run(line).unwrap();
        let all: Vec<String> = FLAGS.iter().map(|flag| flags.text(flag.name)).collect();
        assert_eq!(
            (all.join(" ").as_str(), args),
            (values, positional.iter().map(|s| s.to_string()).collect())
        );
    }

    fn refused(line: &str, error: &str) {
        assert_eq!(run(line).map(|(_, args)| args), Err(error.to_owned()));
    }

    #[test]
    fn every_form() {
        check("a --prefix b", "true false simple 0", &["a", "b"]);
        check("--prefix=false -w json - x", "false false json 0", &["-", "x"]);
        check("-wjson -i --limit 5", "false true json 5", &[]);
        check("-iw=fields --limit=-1", "false true fields -1", &[]);
        check("a -- --prefix -w", "false false simple 0", &["a", "--prefix", "-w"]);
    }

    #[test]
    fn refusals() {
        refused("--foo", "unknown flag: --foo");
        refused("--=3", "bad flag syntax: --=3");
        refused("---", "bad flag syntax: ---");
        refused("-iz", "unknown shorthand flag: 'z' in -z");
        refused("--limit", "flag needs an argument: --limit");
        refused("-iw", "flag needs an argument: 'w' in -w");
        refused(
            "--limit=x",
            "invalid argument \"x\" for \"--limit\" flag: strconv.ParseInt: parsing \"x\": invalid syntax",
        );
        refused(
            "-i=x",
            "invalid argument \"x\" for \"-i, --interactive\" flag: strconv.ParseBool: parsing \"x\": invalid syntax",
        );
    }
}
