//! `quorate` under its own name: its tools, its help, and its member.

use std::{os::unix::process::CommandExt, path::Path};

use kit::{Finished, Invocation, Member};

const QUORATE: &str = env!("CARGO_BIN_EXE_quorate");
const ENDPOINT: &str = "unix://localhost:1";

/// Runs `line` under the program name `name`. A member that it starts by mistake refuses its settings and exits.
fn run(name: &str, line: &str) -> Finished {
    let mut invocation = Invocation::new(QUORATE, line).env("ETCD_HEARTBEAT_INTERVAL", "0");
    invocation.command.arg0(name);
    invocation.run()
}

/// Checks the exit code, and that the output contains `part`.
#[track_caller]
pub fn expect(finished: Finished, code: i32, part: &str) -> String {
    let text = finished.stdout + &finished.stderr;
    assert_eq!(finished.code, Some(code), "exit code {:?}, {part:?}:\n{text}", finished.code);
    assert!(text.contains(part), "exit code {:?}, {part:?}:\n{text}", finished.code);
    text
}

#[test]
fn the_help_leads_to_the_tools_and_to_all_flags() {
    for line in ["--help", "-h", "help"] {
        let help = expect(run("quorate", line), 0, "quorate member-flags");
        for name in ["member", "cluster", "dump-db", "dump-logs", "verify", "gateway", "grpc-proxy"] {
            assert!(help.contains(&format!("\n  {name} ")), "{name}: {help}");
        }
    }
    for (line, part) in [
        ("member-flags", "  --initial-cluster '"),
        ("--name a --help", "  --initial-cluster '"),
        ("options", "--endpoints strings"),
        ("help member replace", "quorate member replace <memberID|name>"),
        ("cluster keep --help", "\n  quorate cluster keep 8e9e"),
        ("help dump-db hash", "--timeout duration"),
        ("help grpc-proxy start", "--listen-addr"),
        ("version", concat!("quorate version: ", env!("CARGO_PKG_VERSION"), "\netcd version: 3.")),
    ] {
        expect(run("quorate", line), 0, part);
    }
}

#[test]
fn the_charts_internals_are_hidden_and_still_work() {
    for (line, internal) in [
        ("--help", "\n  pod "),
        ("pods", "\tpod\n"),
        ("backup --help", "seed"),
        ("restore --help", "--once"),
        ("__completeNoDesc restore --o", "--once"),
    ] {
        let Finished { stdout, stderr, .. } = run("quorate", line);
        assert!(!(stdout + &stderr).contains(internal), "{line}");
    }
    expect(run("quorate", "help pod"), 0, "receive");
    expect(run("quorate", "backup seed"), 1, "required flag");
    expect(run("quorate", "restore --on a"), 128, "--on needs --once");
}

#[test]
fn a_mistyped_tool_is_an_error_with_a_suggestion() {
    for (line, suggestion) in [
        ("membr replace", "member"),
        ("docter", "doctor"),
        ("mem replace", "member"),
        ("--endpoints a --debug clustr keep", "cluster"),
        ("member stopable", "stoppable"),
        ("help verfy", "verify"),
        ("help cluster kep", "keep"),
    ] {
        let text = expect(run("quorate", line), 128, &format!("Did you mean this?\n\t{suggestion}\n"));
        assert!(text.starts_with("Error: unknown command"), "{text}");
    }
}

#[test]
fn a_mistyped_flag_gets_a_suggestion_instead_of_the_usage() {
    for (line, code, suggestions) in [
        ("doctor --endpoint a", 128, "\t--endpoints\n"),
        ("doctor -endpoints=a", 128, "\t--endpoints\n"),
        ("doctor --Compare", 128, "\t--compare\n"),
        ("backup verify --form a", 128, "\t--from\n"),
        ("restore --datadir=a", 1, "\t--data-dir\n"),
        ("undo a --to 5", 1, "\t--to-time\n\t--to-revision\n"),
    ] {
        let text =
            expect(run("quorate", line), code, &format!("\n\nDid you mean this?\n{suggestions}\nRun '"));
        assert!(!text.contains("Usage:"), "{text}");
    }

    let unlike = expect(run("quorate", "backup list --zebra"), 1, "");
    assert_eq!(unlike, "Error: unknown flag: --zebra\nRun 'quorate backup list --help' for usage.\n");
    let hidden = expect(run("quorate", "restore --oncee"), 1, "unknown flag");
    assert!(!hidden.contains("\t--once\n"), "{hidden}");
}

#[test]
fn etcds_programs_print_their_usage_after_a_mistyped_flag() {
    for (name, line) in [("etcdctl", "get a --prefx"), ("etcdutl", "defrag --datadir a")] {
        let text = expect(run(name, line), 1, "\nUsage:\n");
        assert!(!text.contains("Did you mean"), "{text}");
    }
}

#[test]
fn a_usage_error_never_has_the_exit_code_of_a_finding() {
    for tool in ["doctor", "trial", "member stoppable", "verify", "backup verify"] {
        expect(run("quorate", &format!("{tool} --typo")), 128, "unknown flag: --typo");
    }
    for (line, part) in [
        ("--endpoints a verify b", "unknown flag: --endpoints"),
        ("doctor --observe soon", "invalid argument"),
        ("backup verify", "required flag"),
        ("verify", "accepts 1 arg"),
    ] {
        expect(run("quorate", line), 128, part);
    }
    let twice = Invocation::new(QUORATE, &format!("doctor --endpoints {ENDPOINT}"));
    expect(twice.env("ETCDCTL_ENDPOINTS", ENDPOINT).run(), 128, "conflicting environment variable");

    expect(run("quorate", "ls --typo"), 1, "unknown flag: --typo");
    expect(run("etcdctl", "get --typo"), 1, "unknown flag: --typo");
}

#[test]
fn a_failed_lookup_or_prompt_is_no_warning_of_the_doctor() {
    // A label has at most 63 bytes, so no query leaves this host.
    let domain = "a".repeat(64);
    expect(run("quorate", &format!("doctor --discovery-srv {domain}")), 2, "lookup");

    let mut prompting = Invocation::new(QUORATE, &format!("doctor --endpoints {ENDPOINT} --user root"));
    let typed = prompting.dir.join("typed");
    std::fs::write(&typed, b"\xff\n").expect("a file");
    prompting.command.stdin(std::fs::File::open(typed).expect("it opens"));
    expect(prompting.run(), 2, "password is not valid UTF-8");
}

#[test]
fn the_command_line_decides_on_the_secret() {
    for (flag, variable) in
        [("secret-file", "SECRET_FILE"), ("secret-file", "CACERT"), ("cacert", "SECRET_FILE")]
    {
        let both = Invocation::new(QUORATE, &format!("ls --{flag} /missing/flag"));
        expect(both.env(&format!("ETCDCTL_{variable}"), "/missing/variable").run(), 128, "/missing/flag");
    }
}

#[test]
fn an_overridden_variable_for_the_root_password_is_not_checked() {
    for value in ["", "/missing/variable"] {
        let member =
            Invocation::new(QUORATE, "--quorate-root-password-file /dev/null --heartbeat-interval 0");
        expect(member.env("ETCD_QUORATE_ROOT_PASSWORD_FILE", value).run(), 1, "--heartbeat-interval must be");
    }
}

#[test]
fn a_password_file_wins_over_the_variable() {
    let dir = tempfile::tempdir().expect("a directory");
    std::fs::write(dir.path().join("password"), "secret").expect("a file");
    let line = "backup run --data-dir . --to store --password-file password";
    let writer = Invocation::in_directory(QUORATE, dir.path(), line);
    expect(writer.env("ETCDCTL_PASSWORD", "other").run(), 128, "--password-file needs --user");
}

#[test]
fn a_command_with_another_name_points_there() {
    for (line, advice) in [
        ("get key --prefix", "etcdctl get"),
        ("--endpoints a put key value", "etcdctl put"),
        ("move-leader 1", "etcdctl move-leader"),
        ("status", "quorate doctor"),
        ("ui", "quorate console"),
        ("-w table member --debug list", "etcdctl member list"),
    ] {
        expect(run("quorate", line), 128, &format!("use \"{advice}\""));
    }
    assert!(!run("quorate", "").stderr.contains("quorate demo"), "a pipe is no terminal");
}

#[test]
fn flags_alone_go_to_the_member() {
    for line in ["", "-v", "--name member", "-name verify --debug", "--discovery-srv-name cluster"] {
        expect(run("quorate", line), 1, "failed to verify flags");
    }
    expect(run("quorate", "-v"), 1, "run \"quorate version\"");
    expect(run("quorate", "--nme member"), 2, "flag provided but not defined: -nme");
}

#[test]
fn the_proxies_run() {
    for proxy in ["gateway", "grpc-proxy"] {
        let line = format!("{proxy} start --endpoints {ENDPOINT} --listen-addr 127.0.0.1:99999");
        expect(run("quorate", &line), 1, "invalid port");
    }
}

#[test]
fn the_other_names_offer_no_tools() {
    for name in ["etcd", "etcd-3.7"] {
        expect(run(name, "member replace"), 1, "is not a valid flag");
        expect(run(name, "version"), 1, "is not a valid flag");
    }
    expect(run("etcdctl", "verify a"), 1, "unknown command \"verify\" for \"etcdctl\"");
    for (name, line) in [
        ("etcdctl", "member stoppable"),
        ("etcdctl", "member replace m"),
        ("etcdctl", "cluster keep"),
        ("etcdutl", "tools verify a"),
    ] {
        expect(run(name, line), 1, "unknown command");
    }
    expect(run("etcdutl", "verify a"), 1, "unknown command \"verify\" for \"etcdutl\"");
}

#[test]
fn tools_and_flags_are_completed() {
    for shell in ["bash", "zsh", "fish"] {
        expect(run("quorate", &format!("completion {shell}")), 0, "_quorate");
    }
    for (line, candidates) in [
        ("dump", "dump-db\ndump-logs\n"),
        ("--endpoints a member st", "stoppable\n"),
        ("member stoppable --lea", "--leaving\n"),
        ("cluster keep --cac", "--cacert\n"),
        ("--name member --data", "--data-dir\n"),
    ] {
        assert_eq!(
            run("quorate", &format!("__completeNoDesc {line}")).stdout,
            format!("{candidates}:4\n"),
            "{line}"
        );
    }
}

#[test]
fn the_tools_recover_a_member_that_quorate_has_started() {
    let temporary = tempfile::tempdir().expect("a directory");
    let dir = temporary.path();
    let data = dir.join("data");
    let peer = "unix://localhost:2".to_owned();
    let mut member = Member::new(Path::new(QUORATE), "member", &data, ENDPOINT.to_owned(), peer);
    member.working_directory = Some(dir.to_owned());
    member.start().and_then(|()| member.wait_healthy()).expect("it serves");

    let patient = |line: &str| {
        Invocation::in_directory(QUORATE, dir, line)
            .env("ETCDCTL_COMMAND_TIMEOUT", "1m")
            .env("ETCDCTL_DIAL_TIMEOUT", "1m")
    };
    let connected = |line: &str| patient(line).env("ETCDCTL_ENDPOINTS", ENDPOINT);
    expect(patient(&format!("--endpoints {ENDPOINT} cluster keep")).run(), 0, "has detected no split brain");
    expect(connected("restore --data-dir new --dry-run").run(), 1, "`quorate member replace`");
    expect(connected("member replace nobody --peer-urls unix://localhost:3").run(), 1, "nothing was changed");
    let mut dry_run = connected("member replace member --name next --peer-urls unix://localhost:3 --dry-run");
    expect(dry_run.run(), 0, "1. add next at unix://localhost:3");
    expect(connected("member stoppable").run(), 1, "a quorum needs 1");

    let mut add = connected("member add absent --peer-urls unix://localhost:3");
    add.command.arg0("etcdctl");
    expect(add.run(), 0, "added to cluster");
    member.stop().expect("it stops");
    // The database has the last entry, and the log's commit index may not cover it.
    expect(patient("verify data").run(), 0, "successful");

    // A printed command must override the variable too.
    expect(patient("secret new --output chosen").run(), 0, "");
    let overriding = patient("restore --yes --data-dir data --secret-file chosen");
    expect(overriding.env("ETCDCTL_SECRET_FILE", "other").run(), 0, " --secret-file chosen");

    for (line, part) in [
        ("verify data", "successful"),
        ("dump-db list-bucket data", "members"),
        ("dump-logs data", "Entry types"),
    ] {
        expect(patient(line).run(), 0, part);
    }
    member.start().and_then(|()| member.wait_healthy()).expect("it serves again");
}

/// A database and a WAL directory that Go etcd 3.7.1 has written.
const GO_DATABASE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../core/state/golden/etcd-3.7.1.db");
const GO_LOG: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../core/wal/golden/live-3.7.1/wal");

#[test]
fn a_restored_directory_can_be_verified_and_dumped() {
    let temporary = tempfile::tempdir().expect("a directory");
    let data = temporary.path().join("d").display().to_string();
    let etcdutl = |line: &str| expect(run("etcdutl", &format!("{line} --data-dir {data}")), 0, "");
    etcdutl(&format!("snapshot restore {GO_DATABASE} --skip-hash-check"));
    expect(run("quorate", &format!("verify {data} --exact")), 0, "successful");
    let added = "\n   1\t         1\tconf\tmethod=ConfChangeAddNode id=8e9e05c52164694d\n";
    expect(run("quorate", &format!("dump-logs {data} --start-index 1")), 0, added);

    etcdutl("migrate --target-version 3.6");
    let dump = run("quorate", &format!("dump-db iterate-bucket {data} meta --decode"));
    let meta = expect(dump, 0, "key=\"storageVersion\", value=\"3.6.0\"\n");
    assert!(meta.contains("key=\"consistent_index\", value=1\n"), "{meta}");
}

#[test]
fn dump_logs_prints_field_names() {
    expect(run("quorate", &format!("dump-logs /none --wal-dir {GO_LOG} --start-index 1")), 0, "put:{key:\"");
    let raw = run("quorate", &format!("dump-logs /none --wal-dir {GO_LOG} --raw")).stdout;
    assert!(raw.starts_with("CRC: 0\nMetadata: NodeID:"), "{raw}");
    assert!(raw.ends_with("EOF: All entries were processed.\n"), "{raw}");
}
