//! Finds members that a test or `bench` launches without `tests/kit`.
//!
//! A launch shows in two ways: the program has the name of a server, or it gets the URLs to listen on, which every
//! member needs that runs beside another. Subcommands, `--version` and `--help` start no member.

use crate::Tree;

/// Prefixes of the paths that may launch members, each with its reason.
const EXCEPTIONS: [(&str, &str); 5] = [
    ("tests/kit/", "the kit itself"),
    ("bench/survey/", "it is written in Go, and times a member's start"),
    ("tests/tidy/src/launches.rs", "the planted violations"),
    ("tests/packaging/", "the subject is how systemd, the packaged scripts and the image start a member"),
    ("tests/system/compatibility/manual.py", "the manual's examples run as written"),
];

/// The last word of an expression that names a server, such as `"$oracle/etcd"` or `options.server`.
const SERVERS: [&str; 3] = ["etcd", "quorate", "server"];
/// The settings with which a member listens, as flags, keys of a file, or variables.
const LISTENERS: [&str; 4] =
    ["listen-client-urls", "listen-peer-urls", "LISTEN_CLIENT_URLS", "LISTEN_PEER_URLS"];
/// The beginnings of flags that make a preceding server a member, wherever it stands in a shell command.
const MEMBER_FLAGS: [&str; 6] =
    ["--name", "--data-dir", "--config-file", "--listen-", "--advertise-", "--initial-"];
/// The calls that start a process in Rust, Go and Python. Each takes the program first.
const CALLS: [&str; 8] = [
    "Command::new(",
    "exec.Command(",
    "exec.CommandContext(ctx,",
    "Popen(",
    "subprocess.run(",
    "subprocess.call(",
    "check_call(",
    "check_output(",
];
/// The shell's words that stand before a command.
const PREFIXES: [&str; 10] = ["exec", "env", "nohup", "if", "then", "else", "do", "while", "until", "!"];

pub(crate) fn check(tree: &Tree) -> Vec<String> {
    let mut findings = Vec::new();
    for (path, text) in tree.written() {
        let is_test = path.starts_with("tests/") || path.starts_with("bench/") || path.contains("/tests/");
        if !is_test || EXCEPTIONS.iter().any(|(prefix, _)| path.starts_with(prefix)) {
            continue;
        }
        let (code, is_shell) = match path.rsplit('.').next() {
            Some("rs" | "go") => (without_comments(text, "//"), false),
            Some("py") => (without_comments(text, "#"), false),
            Some("sh") => (without_comments(text, "#"), true),
            _ => continue,
        };
        let mut lines = if is_shell { shell_launches(&code) } else { called_launches(&code) };
        // The arguments may be put together far from the place that starts the process.
        let starts_processes = is_shell || CALLS.iter().any(|call| code.contains(call));
        if lines.is_empty() && starts_processes && !names(&code).any(|name| name == "kit") {
            lines.extend(code.lines().position(has_listener).map(|index| index + 1));
        }
        findings.extend(lines.iter().map(|line| format!("{path}:{line}: launch the member with tests/kit")));
    }
    findings
}

/// Empties the lines that are comments.
fn without_comments(text: &str, mark: &str) -> String {
    let lines = text.lines().map(|line| if line.trim_start().starts_with(mark) { "" } else { line });
    lines.collect::<Vec<_>>().join("\n")
}

/// Returns the numbers of the lines on which one of [`CALLS`] launches a member.
fn called_launches(code: &str) -> Vec<usize> {
    let mut lines = Vec::new();
    for (at, call) in CALLS.iter().flat_map(|call| code.match_indices(call)) {
        let inside = code[at + call.len()..].trim_start().trim_start_matches('[');
        let (program, after) = inside.split_at(end_of(inside, &[',', ']', ')']));
        // In Rust, the arguments follow in method calls.
        let rest = match after.strip_prefix(')') {
            Some(methods) if call.contains("::") => &methods[..end_of(methods, &[';', ')', '}'])],
            _ => &after[..end_of(after, &[')'])],
        };
        let first =
            rest.split_once(['(', ',']).map_or("", |(_, first)| first).trim_start_matches([' ', '\n', '[']);
        let literal = first.strip_prefix('"').and_then(|text| text.split('"').next());
        let is_member = is_server(program) && !literal.is_some_and(starts_no_member);
        if is_member || has_listener(rest) && names(program).last() != Some("kit") {
            lines.push(code[..at].matches('\n').count() + 1);
        }
    }
    lines
}

/// Returns the position of the first of `ends` that stands outside brackets.
fn end_of(text: &str, ends: &[char]) -> usize {
    let mut depth = 0_usize;
    let is_end = |c: char| {
        let found = depth == 0 && ends.contains(&c);
        match c {
            '(' | '[' | '{' => depth += 1,
            ')' | ']' | '}' => depth = depth.saturating_sub(1),
            _ => {}
        }
        found
    };
    text.find(is_end).unwrap_or(text.len())
}

/// Returns the numbers of the lines on which a shell command that launches a member begins.
fn shell_launches(code: &str) -> Vec<usize> {
    let mut lines = Vec::new();
    let mut joined = String::new();
    let mut first = 1;
    for (line, number) in code.lines().zip(1..) {
        joined += line.trim_end_matches('\\');
        if !line.ends_with('\\') {
            let commands = joined.replace("$(", ";").replace("{ ", ";");
            if commands.split([';', '|', '&']).any(is_launch) {
                lines.push(first);
            }
            joined = String::new();
            first = number + 1;
        }
    }
    lines
}

fn is_launch(command: &str) -> bool {
    let is_prefix = |word: &&str| PREFIXES.contains(word) || word.contains('=') && !word.contains("=(");
    let words: Vec<&str> =
        command.trim_start_matches([' ', '(']).split_whitespace().skip_while(is_prefix).collect();
    let Some(program) = words.first() else { return false };
    if program.contains("=(") || words.iter().any(|word| names(word).last() == Some("kit")) {
        return false;
    }
    // A plain word other than a server's is a function or a tool. A word that ends in `)` is a pattern of `case`.
    let is_path = program.trim_start_matches('"').starts_with(['$', '/', '.']) && !program.ends_with(')');
    let is_named = (is_path && is_server(program) || *program == "etcd")
        && words.get(1).is_some_and(|first| !starts_no_member(first));
    // A wrapper such as `timeout` may precede the server. After an option, the server is that option's value.
    let is_wrapped = words.windows(3).any(|three| {
        !three[0].starts_with('-')
            && is_server(three[1])
            && MEMBER_FLAGS.iter().any(|flag| three[2].starts_with(flag))
    });
    is_named || is_wrapped || is_path && has_listener(command)
}

/// Whether a server with this first argument does something else than run a member.
fn starts_no_member(argument: &str) -> bool {
    argument.starts_with(|c: char| c.is_ascii_lowercase())
        || ["--version", "--help"].iter().any(|flag| argument.starts_with(flag))
}

fn is_server(expression: &str) -> bool {
    names(expression)
        .last()
        .is_some_and(|name| SERVERS.iter().any(|server| name.eq_ignore_ascii_case(server)))
}

fn has_listener(text: &str) -> bool {
    LISTENERS.iter().any(|setting| text.contains(setting))
}

/// The runs of letters and digits in `text`.
fn names(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_ascii_alphanumeric()).filter(|name| !name.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn findings(path: &str, text: &str) -> Vec<String> {
        check(&Tree::of_files(&[(path, text)]))
    }

    #[test]
    fn planted_launches_are_found() {
        for (path, text) in [
            (
                "bin/a/tests/it.rs",
                r#"use kit; let mut c = Command::new(env!("CARGO_BIN_EXE_etcd")); c.spawn();"#,
            ),
            ("bench/src/a.rs", r#"use kit; Command::new(&setup.server).args(["--name", "a"]).spawn();"#),
            ("tests/a/src/a.rs", r#"use kit; Command::new(x).arg("--listen-peer-urls").arg(url).spawn();"#),
            (
                "tests/a/src/a.rs",
                r#"let flags = ["--listen-client-urls", url]; Command::new(x).args(flags);"#,
            ),
            ("tests/a.py", r#"import kit; subprocess.Popen([os.path.join(programs, "etcd"), *flags])"#),
            ("tests/a.py", r#"import kit; subprocess.run([binary, f"--listen-client-urls={url}"])"#),
            ("tests/a.go", r#"exec.Command("kit"); exec.Command(*programs+"/etcd", arguments...)"#),
            ("tests/a.sh", "kit stop 0; \"$oracle/etcd\" \"$@\" &"),
            ("tests/a.sh", "kit stop 0; ETCD_NAME=a exec etcd --log-level warn"),
            ("tests/a.sh", "kit stop 0; start() { \"$1\" --name a \\\n --listen-peer-urls \"$url\"; }"),
            ("tests/a.sh", "kit stop 0; timeout 5 \"$etcd\" --data-dir d"),
            ("bench/a.sh", "export ETCD_LISTEN_CLIENT_URLS=$url\n\"$1\" &"),
        ] {
            assert_eq!(
                findings(path, text),
                [format!("{path}:1: launch the member with tests/kit")],
                "{text}"
            );
        }
        assert!(findings("tests/a.sh", "a \\\n b\n# c\netcd --name a")[0].starts_with("tests/a.sh:4: "));
    }

    #[test]
    fn other_processes_and_the_kit_pass() {
        for (path, text) in [
            ("tests/a/src/a.rs", r#"Command::new(server).arg("--version").output();"#),
            ("tests/a/src/a.rs", r#"Command::new(etcd.join("etcdctl")).args(["get", "a"]);"#),
            ("tests/a/src/a.rs", r#"Command::new(QUORATE).args(["doctor", "--json"]);"#),
            ("tests/a/src/a.rs", r#"member.flags.push("--listen-peer-urls=unix://a:1");"#),
            ("tests/a/src/a.rs", "// Command::new(etcd)"),
            ("tests/a.py", r#"subprocess.run([etcd, "gateway", "start"])"#),
            ("tests/a.go", r#"exec.Command(dir+"/kit", "exact", "--", "--listen-client-urls", url)"#),
            ("tests/a.sh", "\"$programs/kit\" exact --program \"$etcd\" -- --listen-peer-urls \"$url\""),
            ("tests/a.sh", "[ -x \"$oracle/etcd\" ] && v=$(\"$oracle/etcd\" --version)"),
            ("tests/a.sh", "\"$etcd\" grpc-proxy start; \"$tool\" --server \"$etcd\" --name a"),
            ("tests/a.sh", "servers=(\"$ours/etcd\" \"$go/etcd\"); systemctl status etcd --no-pager"),
            ("tests/packaging/run.sh", "etcd --name a"),
            ("core/wal/golden/live.sh", "etcd --name a"),
            ("shell/a/src/a.rs", "Command::new(etcd)"),
        ] {
            assert_eq!(findings(path, text), [""; 0], "{text}");
        }
    }
}
