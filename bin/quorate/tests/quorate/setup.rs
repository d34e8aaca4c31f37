//! `quorate setup` and `quorate cluster bootstrap`. `tests/system/packages` follows the manual on hosts with systemd.

use super::{QUORATE, command};
use kit::{Member, ports, wait};
use std::{collections::BTreeMap, fs, io::Read as _, os::unix::fs::PermissionsExt as _, path::Path};

const SETUP: &str = "setup --hosts 10.0.0.1,b.example,fd00::3 --output out";

fn run(dir: &Path, line: &str, variables: &[(&str, &str)]) -> (Option<i32>, String) {
    let invocation =
        variables.iter().fold(command("quorate", dir, line), |it, (name, value)| it.env(name, value));
    let finished = { invocation }.run();
    (finished.code, finished.stdout + &finished.stderr)
}

/// Returns the mode and group of each file, and its text.
fn unpack(path: &Path) -> BTreeMap<String, (String, String)> {
    let mut archive = tar::Archive::new(fs::File::open(path).unwrap());
    let files =
        archive.entries().unwrap().map(Result::unwrap).filter(|it| it.header().entry_type().is_file());
    let read = |mut file: tar::Entry<'_, fs::File>| {
        let access =
            format!("{:o} {}", file.header().mode().unwrap(), file.header().groupname().unwrap().unwrap());
        let mut text = String::new();
        file.read_to_string(&mut text).unwrap();
        (file.path().unwrap().display().to_string(), (access, text))
    };
    files.map(read).collect()
}

#[test]
fn the_hosts_get_everything_but_the_private_key() {
    let dir = tempfile::tempdir().unwrap();
    let (dir, out) = (dir.path(), dir.path().join("out"));
    assert_eq!(run(dir, "secret new --output secret", &[]).0, Some(0));
    assert_eq!(run(dir, "secret issue --secret-file secret --output tls", &[]).0, Some(0));
    let variables = [
        ("AWS_ACCESS_KEY_ID", "id"),
        ("AWS_SECRET_ACCESS_KEY", "hunter$2"),
        ("AWS_CA_BUNDLE", "tls/ca.crt"),
        ("AWS_BEARER_TOKEN_BEDROCK", "private"),
    ];
    let (code, printed) = run(dir, &format!("{SETUP} --backup s3://b/p"), &variables);
    assert_eq!(code, Some(0), "{printed}");
    assert!(
        printed.contains("scp out/host.tar 'root@[fd00::3]:'") && !printed.contains("hunter"),
        "{printed}"
    );

    let files = unpack(&out.join("host.tar"));
    let access = Vec::from_iter(files.iter().map(|(path, (access, _))| format!("{path} {access}")));
    assert_eq!(
        access,
        [
            "etc/default/etcd 644 root",
            "etc/default/quorate-backup 600 root",
            "etc/etcd/password 640 etcd",
            "etc/etcd/secret 640 etcd",
            "etc/quorate-backup/aws_ca_bundle 640 etcd",
        ]
    );
    assert!(files["etc/default/etcd"].1.contains("m2=https://b.example:2380,m3=https://[fd00::3]:2380\n"));
    assert!(files["etc/default/quorate-backup"].1.contains("AWS_SECRET_ACCESS_KEY=\"hunter\\$2\"\n"));
    assert!(files.values().all(|(_, text)| !text.contains("AGE-SECRET-KEY") && !text.contains("private")));

    let key = fs::read_to_string(out.join("off-host/backup.key")).unwrap();
    let public = key.lines().next().unwrap().rsplit(' ').next().unwrap();
    assert!(files["etc/default/quorate-backup"].1.contains(&format!("--recipient {public} ")));
    let verifier = unpack(&out.join("off-host/verifier.tar"));
    assert!(verifier["etc/quorate-backup/backup.key"].1 == key && !verifier.contains_key("etc/etcd/secret"));
    for name in ["", "host.tar", "off-host/backup.key", "off-host/verifier.tar"] {
        assert_eq!(fs::metadata(out.join(name)).unwrap().permissions().mode() & 0o077, 0, "{name}");
    }

    let (code, printed) = run(dir, SETUP, &[]);
    assert!(code == Some(128) && printed.contains("exists"), "{printed}");
    assert_eq!(unpack(&out.join("host.tar")), files);

    assert_eq!(
        run(dir, &format!("{SETUP}2 --backup s3://b/p --instance-credentials"), &variables).0,
        Some(0)
    );
    assert!(!unpack(&dir.join("out2/host.tar"))["etc/default/quorate-backup"].1.contains("ACCESS_KEY"));
}

#[test]
fn a_backup_that_would_not_work_on_the_hosts_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let temporary = [("AWS_ACCESS_KEY_ID", "a"), ("AWS_SECRET_ACCESS_KEY", "b"), ("AWS_SESSION_TOKEN", "c")];
    for (flags, variables, cause) in [
        ("--backup s3://b/p", &[][..], "no credentials"),
        ("--backup s3://b/p", &temporary, "AWS_SESSION_TOKEN is temporary"),
        ("--backup gs://b/p", &[("GOOGLE_APPLICATION_CREDENTIALS", "absent")], "no such file"),
        ("--backup s3://b/p --instance-credentials", &[("AWS_ENDPOINT_URL", "minio:9000")], "must be http"),
        ("--backup backups", &[], "absolute path"),
        ("--backup=", &[], "must be a directory"),
        ("--instance-credentials", &[], "needs --backup"),
    ] {
        let (code, printed) = run(dir.path(), &format!("{SETUP} {flags}"), variables);
        assert!(code == Some(128) && printed.contains(cause), "{flags}: {printed}");
        assert!(!dir.path().join("out").exists());
    }
}

#[test]
fn a_bootstrap_needs_the_secret_and_every_host_empty() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    for name in ["secret", "other"] {
        assert_eq!(run(dir, &format!("secret new --output {name}"), &[]).0, Some(0));
    }

    let urls = ports::free::<6>().map(|port| format!("https://127.0.0.1:{port}"));
    let describe = |n: usize| {
        Member::new(
            QUORATE.as_ref(),
            &format!("m{n}"),
            &dir.join(format!("m{n}")),
            urls[n].clone(),
            urls[n + 3].clone(),
        )
    };
    let mut hosts = [0, 1, 2].map(describe);
    let list = Vec::from_iter(hosts.iter().map(Member::entry));
    for host in &mut hosts {
        host.initial_cluster.clone_from(&list);
        host.timing = kit::Timing::Etcd;
        let secret = format!("--quorate-secret-file={}", dir.join("secret").display());
        host.flags = vec![secret, "--initial-cluster-state=auto".into(), "--quorate-founding=false".into()];
    }

    let expect = |secret: &str, code: i32, part: &str| {
        let line = format!("cluster bootstrap --peer-urls {} --secret-file {secret}", urls[3]);
        let attempt = || match run(dir, &line, &[]) {
            (found, printed) if found == Some(code) && printed.contains(part) => Ok(()),
            (_, printed) => Err(printed),
        };
        wait::until(attempt).expect(part);
    };

    hosts[..2].iter_mut().for_each(|host| host.start().unwrap());
    expect("secret", 1, &format!("{} does not answer", urls[5]));
    hosts[2].start().unwrap();
    hosts[2].wait_for_log("quorate cluster bootstrap").unwrap();
    expect("other", 1, "another secret");
    expect("secret", 0, "has been bootstrapped");
    expect("secret", 1, "has data");

    // The permission was for the hosts that have used it.
    for host in &mut hosts {
        host.kill();
        host.erase().unwrap();
    }
    hosts.iter_mut().for_each(|host| host.start().unwrap());
    hosts[0].wait_for_log("quorate cluster bootstrap").unwrap();
    assert!(!dir.join("m0/member/wal").exists());
}
