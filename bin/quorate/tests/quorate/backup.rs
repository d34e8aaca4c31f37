//! `quorate backup` and `quorate trial` beside a real member, and their refusals.
//! `tests/system/backup` has the long drills.

use std::{fs, path::Path, process::Stdio};

use kit::{Invocation, Member, Signal, wait};

use crate::{QUORATE, command, tools};

const ENDPOINT: &str = "unix://localhost:1";

fn quorate(dir: &Path, line: &str) -> Invocation {
    let mut invocation = command("quorate", dir, line).env("HOME", "").env("ETCDCTL_ENDPOINTS", ENDPOINT);
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("AWS_")) {
        invocation.command.env_remove(name);
    }
    invocation.env("ETCDCTL_COMMAND_TIMEOUT", "1m").env("ETCDCTL_DIAL_TIMEOUT", "1m")
}

#[track_caller]
fn expect(mut invocation: Invocation, code: i32, part: &str) -> String {
    tools::expect(invocation.run(), code, part)
}

fn named(name: &str, dir: &Path, line: &str) -> Invocation {
    command(name, dir, line).env("ETCDCTL_ENDPOINTS", ENDPOINT).env("ETCDCTL_COMMAND_TIMEOUT", "1m")
}

fn start(dir: &Path, data: &str) -> Member {
    let mut member = Member::new(
        Path::new(QUORATE),
        "default",
        &dir.join(data),
        ENDPOINT.into(),
        "unix://localhost:2".into(),
    );
    member.working_directory = Some(dir.to_owned());
    member.start().and_then(|()| member.wait_healthy()).expect("it serves");
    member
}

fn names(dir: &Path) -> Vec<String> {
    let entries = fs::read_dir(dir).expect("a directory");
    let mut names: Vec<_> =
        entries.map(|entry| entry.expect("an entry").file_name().to_string_lossy().into_owned()).collect();
    names.sort();
    names
}

#[test]
fn a_chain_that_lasted_only_a_moment_does_not_fail_the_verification() {
    let temporary = tempfile::tempdir().expect("a directory");
    let dir = temporary.path();
    let _member = start(dir, "data");
    expect(named("etcdctl", dir, "put greeting hello"), 0, "OK");
    let [_first, mut second] = ["store", "other"].map(|store| {
        let mut run = quorate(dir, &format!("backup run --data-dir data --to {store}"));
        let writer = run.spawn(Stdio::null(), Stdio::null()).expect("it starts");
        let is_listed =
            || quorate(dir, &format!("backup list --from {store}")).run().stdout.contains("restorable");
        wait::until(|| is_listed().then_some(()).ok_or("no chain")).expect("a chain");
        writer
    });
    second.kill();
    let chain = names(&dir.join("other")).into_iter().find(|name| name.starts_with("v1-")).expect("a chain");
    let short = dir.join("other").join(&chain);
    for hash in names(&short).iter().filter(|name| name.starts_with("hash-")) {
        fs::remove_file(short.join(hash)).expect("a file");
    }
    fs::rename(short, dir.join("store").join(&chain)).expect("a folder");
    for line in ["backup verify --from store", "backup verify --from store --all"] {
        let said = expect(quorate(dir, line), 0, ": verified;");
        assert!(!said.contains("not verified"), "{said}");
    }
}

#[test]
fn an_agent_waits_calmly_for_its_member_and_the_verification_for_the_first_hash() {
    let temporary = tempfile::tempdir().expect("a directory");
    let dir = temporary.path();
    fs::create_dir(dir.join("data")).expect("a directory");
    let log = fs::File::create(dir.join("agent.log")).expect("a file");
    let mut run = quorate(dir, "backup run --data-dir data --to store").env("ETCDCTL_COMMAND_TIMEOUT", "5s");
    let _agent = run.spawn(Stdio::null(), log).expect("it starts");
    let read = || fs::read_to_string(dir.join("agent.log")).expect("a file");
    let said = wait::until(|| {
        Some(read()).filter(|it| it.contains("waiting for the local member")).ok_or_else(read)
    });
    let said = said.expect("it waits");
    assert!(!said.contains("has failed"), "{said}");

    let _member = start(dir, "data");
    let has_chain = || names(&dir.join("store")).iter().any(|name| name.starts_with("v1-"));
    wait::until(|| has_chain().then_some(()).ok_or("no chain")).expect("a chain");
    expect(quorate(dir, "backup verify --from store"), 0, ": verified;");
}

#[test]
fn only_the_last_host_seeds_and_never_beside_a_member() {
    let temporary = tempfile::tempdir().expect("a directory");
    let dir = temporary.path();
    let mut member = start(dir, "data");
    expect(named("etcdctl", dir, "put greeting hello"), 0, "OK");
    let mut run = quorate(dir, "backup run --data-dir data --to store");
    let mut writer = run.spawn(Stdio::null(), Stdio::null()).expect("it starts");
    let is_listed = || quorate(dir, "backup list --from store").run().stdout.contains("restorable");
    wait::until(|| is_listed().then_some(()).ok_or("no chain")).expect("a chain");
    writer.signal(Signal::SIGTERM).expect("it runs");
    assert!(writer.wait().expect("it exits").success());

    let line = "backup seed --from store --data-dir seeded --name b --peer-url unix://localhost:2 --hosts";
    let seed = |hosts: &str| quorate(dir, &format!("{line} {hosts}"));
    expect(seed("a=unix://localhost:1"), 128, "must list \"b\" once");
    expect(seed("b=unix://localhost:9,c=unix://localhost:8"), 0, "only \"c\" restores");
    expect(seed("a=unix://localhost:1,b=unix://localhost:9"), 0, "\"a\" has data");
    assert!(!dir.join("seeded").exists());
    member.kill();
    let log = fs::File::create(dir.join("seed.log")).expect("a file");
    let mut waiting =
        seed("a=unix://localhost:1,b=unix://localhost:9").spawn(Stdio::null(), log).expect("it starts");
    let is_waiting = || fs::read_to_string(dir.join("seed.log")).expect("a file").contains("Waiting until");
    wait::until(|| is_waiting().then_some(()).ok_or("no word of the silent host")).expect("it waits");
    assert!(waiting.exited().is_none() && !dir.join("seeded").exists());
    waiting.kill();
    fs::create_dir_all(dir.join("seeded/member")).expect("a folder");
    expect(seed("b=unix://localhost:9"), 0, "without a WAL");
    fs::remove_dir(dir.join("seeded/member")).expect("it is untouched");
    fs::create_dir_all(dir.join("seeded/member.restoring/snap/db")).expect("the remains of a crash");
    expect(seed("b=unix://localhost:9"), 0, "Restored revision 2 ");
    expect(seed("b=unix://localhost:9"), 0, "this host has data");
    let _member = start(dir, "seeded");
    expect(named("etcdctl", dir, "get greeting --rev 2"), 1, "has been compacted");
    expect(named("etcdctl", dir, "get greeting"), 0, "greeting");
}

#[test]
fn a_wrong_delete_is_undone() {
    let temporary = tempfile::tempdir().expect("a directory");
    let dir = temporary.path();
    let mut member = start(dir, "data");
    expect(quorate(dir, "backup keygen --output key"), 0, "age1");
    expect(quorate(dir, "backup keygen --output key"), 1, "file exists");
    let mut run = quorate(dir, "backup run --data-dir data --to store --identity key");
    let mut writer = run.spawn(Stdio::null(), Stdio::null()).expect("it starts");
    let is_verified = |listing: &str| listing.contains("restorable") && !listing.contains("never");
    wait::until(|| {
        Some(quorate(dir, "backup list --from store").run().stdout)
            .filter(|text| is_verified(text))
            .ok_or("no chain")
    })
    .expect("a verified chain");
    expect(named("etcdctl", dir, "put greeting hello"), 0, "OK");
    expect(named("etcdctl", dir, "del greeting"), 0, "1");
    // The member then has a stored hash for its current revision, which the trial cannot reproduce.
    expect(named("etcdctl", dir, "compaction 3 --physical"), 0, "compacted");
    expect(
        quorate(dir, "trial --data-dir data --duration 1ms"),
        1,
        "Equal hashes: 1. They cover 0 of 0 writes.",
    );
    expect(quorate(dir, "trial --data-dir data --compare-interval 0"), 128, "must be positive");
    writer.signal(Signal::SIGTERM).expect("it runs");
    assert!(writer.wait().expect("it exits").success());
    member.kill();

    fs::create_dir(dir.join("out")).expect("a directory");
    let restore = |flags: &str| quorate(dir, &format!("backup restore --from store --output out/db {flags}"));
    expect(restore("--identity key --to-revision 4"), 1, "revisions 1 to 3");
    expect(restore("--identity key --to-time 2020-01-01"), 1, "does not hold the time");
    expect(restore("--to-revision 2"), 1, "pass the private key with --identity");
    assert!(names(&dir.join("out")).is_empty());
    expect(restore("--identity key").env("TZ", "Europe/Nowhere"), 128, "unknown time zone");
    expect(quorate(dir, "backup keygen --output other,key"), 0, "age1");
    expect(restore("--identity key --identity other,key --to-revision 2"), 0, "Restored revision 2,");
    expect(restore("--identity key"), 128, "must name a file that does not exist");
    expect(
        named(
            "etcdutl",
            dir,
            "snapshot restore out/db --data-dir restored --initial-advertise-peer-urls unix://localhost:2 --initial-cluster default=unix://localhost:2",
        ),
        0,
        "",
    );
    let _member = start(dir, "restored");
    expect(named("etcdctl", dir, "get greeting"), 0, "hello");

    let chain = dir.join("store").join(&names(&dir.join("store"))[0]);
    let base = &names(&chain)[0];
    fs::write(chain.join(base), "cut").expect("a file");
    expect(quorate(dir, "backup verify --from store --identity key"), 3, base);
    fs::remove_file(chain.join(base)).expect("a file");
    expect(quorate(dir, "backup list --from store"), 0, "/base-000001-… is missing");
}

#[test]
fn a_writer_that_only_writes_waits_for_its_member() {
    let temporary = tempfile::tempdir().expect("a directory");
    let dir = temporary.path();
    let mut run = quorate(dir, "backup run --data-dir data --to store --write-only --keep-trying");
    let mut writer =
        run.spawn(Stdio::null(), fs::File::create(dir.join("log")).expect("a file")).expect("it starts");
    let has_failed = || fs::read_to_string(dir.join("log")).is_ok_and(|log| log.contains("no such file"));
    wait::until(|| has_failed().then_some(()).ok_or("no complaint")).expect("it has started");
    let _member = start(dir, "data");
    let list = || quorate(dir, "backup list --from store").run().stdout;
    wait::until(|| list().contains("restorable").then_some(()).ok_or("no chain")).expect("a chain");
    expect(named("etcdctl", dir, "put greeting hello"), 0, "OK");
    writer.signal(Signal::SIGTERM).expect("it runs");
    assert!(writer.wait().expect("it exits").success());
    expect(quorate(dir, "backup restore --from store --output db"), 0, "Restored revision 2,");
}

/// Runs a writer until the store has `chains` whole chains.
fn ship_until(dir: &Path, data: &str, chains: usize) {
    ship_with(dir, &format!("--data-dir {data} --write-only"), chains);
}

fn ship_with(dir: &Path, flags: &str, chains: usize) {
    let mut run = quorate(dir, &format!("backup run --to store {flags}"));
    let mut writer = run.spawn(Stdio::null(), Stdio::null()).expect("it starts");
    let has_hash =
        |chain: &&String| names(&dir.join("store").join(chain)).iter().any(|name| name.starts_with("hash-"));
    wait::until(|| {
        (names(&dir.join("store")).iter().filter(has_hash).count() == chains).then_some(()).ok_or("no chain")
    })
    .expect("a chain");
    expect(named("etcdctl", dir, "put last write"), 0, "OK");
    writer.signal(Signal::SIGTERM).expect("it runs");
    assert!(writer.wait().expect("it exits").success());
}

#[test]
fn with_a_key_an_unencrypted_chain_needs_consent() {
    let temporary = tempfile::tempdir().expect("a directory");
    let dir = temporary.path();
    fs::create_dir(dir.join("store")).expect("a directory");
    let keyed = |line: &str| quorate(dir, &format!("{line} --from store --identity key"));
    let _member = start(dir, "data");
    expect(quorate(dir, "backup keygen --output key"), 0, "age1");
    expect(named("etcdctl", dir, "put greeting hello"), 0, "OK");
    ship_until(dir, "data", 1);

    for line in [
        "backup verify",
        "backup verify --all",
        "backup restore --output db",
        "backup seed --data-dir seeded --name b --peer-url unix://localhost:8 --hosts b=unix://localhost:9",
        "restore --data-dir copy --copy --name c --peer-urls unix://localhost:7 --yes",
        "undo greeting --to-revision 2",
    ] {
        let run = |line: &str| {
            let mut invocation = keyed(line);
            if line.contains("--copy") {
                invocation.command.env_remove("ETCDCTL_ENDPOINTS");
            }
            invocation
        };
        expect(run(line), 1, "could have forged it; if it is yours, add --unencrypted");
        expect(run(&format!("{line} --unencrypted")), 0, "");
    }

    // The agents get a key, and their earlier chain stays for a while.
    ship_with(dir, "--data-dir data --identity key", 2);
    expect(keyed("backup restore --output latest"), 0, "Restored revision 4,");
    expect(keyed("backup verify --all"), 0, "not verified, since it is not encrypted");
    expect(keyed("backup restore --output early --to-revision 2"), 1, "add --unencrypted");

    let encrypted = dir.join("store").join(&names(&dir.join("store"))[1]);
    fs::write(encrypted.join(&names(&encrypted)[0]), "cut").expect("a file");
    expect(keyed("backup restore --output part"), 3, "An earlier part of the backup is left out");
}

#[test]
fn an_emptied_cluster_is_not_taken_for_the_real_one() {
    let temporary = tempfile::tempdir().expect("a directory");
    let dir = temporary.path();
    fs::create_dir(dir.join("store")).expect("a directory");
    let backup = |line: &str| quorate(dir, &format!("backup {line} --from store"));
    let mut member = start(dir, "real");
    expect(named("etcdctl", dir, "put greeting hello"), 0, "OK");
    ship_until(dir, "real", 1);
    expect(backup("verify --max-age 1h"), 0, "The hashes confirm the keys up to revision 3.");
    expect(backup("verify --max-age 1ms"), 1, "--max-age is 1ms");
    expect(backup("verify --max-age 1ms --max-age 0"), 0, "verified");
    member.kill();
    member = start(dir, "empty");
    ship_until(dir, "empty", 2);
    member.kill();

    let chains = names(&dir.join("store"));
    assert!(expect(backup("restore --output db"), 1, "revision 3, 2 keys").contains("revision 2, 1 key,"));
    assert_eq!(expect(backup("list"), 0, "several timelines").matches("last of its timeline").count(), 2);
    expect(backup("verify --all"), 1, "two different timelines");
    expect(
        backup("restore --output unmeant --to-revision 1"),
        0,
        "WARNING: the backup location also has older data",
    );
    expect(backup("expire --keep-for 0 --keep-chains 1 --apply"), 0, "No chain has expired");
    expect(backup("expire --keep-for 3min"), 0, "No chain has expired");
    let said = expect(backup(&format!("restore --output db --chain {}", chains[0])), 0, " old.");
    let printed = said.lines().find_map(|line| line.strip_prefix("  etcdutl ")).expect("a command");
    expect(named("etcdutl", dir, &printed.replace('\'', "")), 0, "");
    let _member = start(dir, "DIR");
    ship_until(dir, "DIR", 3);
    expect(backup("restore --output again"), 0, "Restored revision 1000000004,");
    expect(backup("restore --output earlier --to-revision 3"), 0, "--bump-revision 2000000001 ");

    let expire = |flags: &str| backup(&format!("expire --history {} {flags}", chains[1]));
    wait::until(|| expire("").run().stdout.contains("THE LAST STATE").then_some(()).ok_or("too recent"))
        .expect("a plan");
    assert!(names(&dir.join("store")).contains(&chains[1]));
    expect(expire("--apply"), 0, "Deleted 1 chain.");
    assert!(!expect(backup("list"), 0, &chains[0]).contains(&chains[1]));

    // A full store takes the folder of a new chain, and none of its objects or only the first.
    let folder = dir.join("store").join(chains[1].replacen("v1-2", "v1-3", 1));
    fs::create_dir(&folder).expect("a directory");
    assert!(!expect(backup("list"), 0, &chains[0]).contains("v1-3"));
    fs::write(folder.join(format!("note-traced-{:032x}.zst", 1)), "0\n").expect("a file");
    assert!(!expect(backup("list"), 0, "unfinished").contains("several timelines"));
}

#[test]
fn bad_settings_are_named_before_anything_is_written() {
    let temporary = tempfile::tempdir().expect("a directory");
    let dir = temporary.path();
    for (line, part) in [
        ("run --data-dir absent --to store", "--data-dir \"absent\": no such file"),
        ("run --data-dir . --to s3://bucket", "pass --recipient"),
        ("run --data-dir . --to s3://bucket --unencrypted", "no credentials"),
        ("run --data-dir . --to s3:/bucket", "must be a directory, or a URL"),
        ("run --data-dir . --to store --recipient key", "not a public key"),
        ("run --data-dir . --to store --keep-for week", "--keep-for: \"week\" is not a valid duration"),
        ("run --data-dir . --to store --keep-chains 0", "at least 1"),
        ("run --data-dir . --to store --keep-for 0", "write --keep-for forever"),
        ("run --data-dir . --to store --keep-for 3m --keep-chains 5", "write 93d or 3min"),
        ("expire --from store --keep-for 0d", "write --keep-for forever"),
        ("run --data-dir . --data-dir absent --to= --to store", "--data-dir \"absent\""),
        ("keygen --output -", "cannot write to standard output"),
        ("run --data-dir . --to store --write-only --keep-for 1d", "--write-only forbids"),
        ("run --data-dir . --to store --work-dir absent", "choose another --work-dir"),
        ("run --data-dir . --to store/inner", "is inside --data-dir"),
        ("expire --from store --chain a --keep-for 1d", "give only one of"),
        ("verify --from store --max-age old", "is not a valid duration"),
        ("list --from ftp://host/path", "unknown kind of backup location"),
        ("list --from s3://user:secret@bucket", "takes no credentials"),
        ("list --from store --cacert file", "does not take --cacert"),
        ("restore --from store --output db --key file", "--identity"),
        ("restore --from store --output db --to-time 5", "is not a valid time"),
        ("restore --from store --output db --to-time 10:00 --to-revision 5", "not both"),
    ] {
        assert!(!expect(quorate(dir, &format!("backup {line}")), 128, part).contains("secret@"));
    }
    expect(quorate(dir, "backup run --data-dir . --to store --to other"), 1, "takes only one value");
    expect(
        quorate(dir, "backup restore --from store --output db"),
        1,
        "cannot list \"store\": it does not exist",
    );
    assert!(names(dir).is_empty(), "{:?}", names(dir));
}
