//! An operator's slips do no harm. `restore` has those of a restore.

use crate::{command, site::Site};
use std::{fs, process::Stdio};

const ENDPOINT: &str = "--endpoints=unix://localhost:11";

fn output(site: &Site, program: &str, line: &str) -> String {
    let finished = command(program, site.dir(), &line.replace("@1", ENDPOINT)).run();
    finished.stdout + &finished.stderr
}

#[test]
fn a_password_in_the_wrong_place_reaches_no_output() {
    let mut site = Site::stopped(1);
    fs::write(site.dir().join("password"), "hunter2").unwrap();
    site.start(
        1,
        "--quorate-root-password-file password --bcrypt-cost 4 --quorate-audit-log audit --log-level debug \
         --discovery-password hunter2 --discovery-user=root:hunter2",
    );
    site.until("put key 1 --user root --password hunter2 @1", 0, "OK");

    for (program, line) in [
        ("etcdctl", "get key --user hunter2 --password root @1"),
        ("etcdctl", "get key --user hunter2:root @1"),
        ("etcdctl", "get key --user app:hunter2 --password other @1"),
        ("etcdctl", "get key --user root:hunter2 --debug @1"),
        ("etcdctl", "get key --user root --password hunter2 --debug @1"),
        ("etcdctl", "user get root:hunter2 --user root:hunter2 @1"),
        ("etcdctl", "get key --endpoints http://root:hunter2@localhost:1 --command-timeout 10ms --debug"),
        ("quorate", "doctor --user root:hunter2 --password hunter2 --backup . @1"),
        ("quorate", "backup run --data-dir m1 --to store --user root --password-file hunter2 @1"),
        ("quorate", "backup run --data-dir m1 --to store --user app:hunter2 --password-file password @1"),
        ("etcdctl", "member add m2 --peer-urls http://root:hunter2@localhost:1 @1"),
        ("etcd", "--advertise-client-urls http://root:hunter2@localhost:1 --heartbeat-interval 0"),
        ("etcd", "gateway start --endpoints http://root:hunter2@localhost:1 --retry-delay 1ns"),
        ("etcd", "--discovery-proxy http://root:hunter2@localhost:1 --heartbeat-interval 0"),
        ("quorate", "restore --data-dir new --from s3://key:a/hunter2@bucket"),
        ("quorate", "secret new --output secret"),
        ("quorate", "secret issue --secret-file secret --output root --user root:hunter2"),
        ("quorate", "secret issue --secret-file secret --output app --user app:hunter2"),
    ] {
        let said = output(&site, program, line);
        assert!(!said.contains("hunter2"), "{line}: {said}");
    }
    assert!(!site.dir().join("root").exists());

    site.member(1).stop().unwrap();
    let logs = site.member(1).logged_from(0) + &fs::read_to_string(site.dir().join("audit")).unwrap();
    assert!(logs.contains("invalid authentication") && !logs.contains("hunter2"), "{logs}");
}

#[test]
fn a_key_in_place_of_a_path_reaches_no_output() {
    const KEY: &str = "MADEUPKEYMADEUPKEYMADEUPKEYMADEUPKEY";
    let site = Site::stopped(1);
    let pem = format!("-----BEGIN EC PRIVATE KEY-----\n{KEY}\n-----END EC PRIVATE KEY-----");
    let json = format!(r#"{{"type":"authorized_user","refresh_token":"1//{KEY}"}}"#);
    fs::write(site.dir().join("quoted.json"), format!("{json:?}")).unwrap();
    fs::write(site.dir().join("key.yaml"), format!("client-transport-security: {{key-file: {pem:?}}}"))
        .unwrap();

    // If a refusal is missing, every request ends at this listener.
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let sink = listener.local_addr().unwrap();

    let list = "backup list --from gs://bucket";
    let member = "--listen-client-urls unix://localhost:11 --advertise-client-urls unix://localhost:11 \
                  --listen-peer-urls unix://localhost:21";
    for (program, line, variable, value, cause) in [
        ("etcd", member, "ETCD_KEY_FILE", pem.clone(), "a key itself"),
        ("etcd", member, "ETCD_PEER_KEY_FILE", format!("LS0tLS1CRUdJTi{KEY}"), "a key itself"),
        ("etcd", member, "ETCD_CONFIG_FILE", "key.yaml".into(), "a key itself"),
        (
            "etcd",
            member,
            "ETCD_AUTH_TOKEN",
            format!("jwt,sign-method=HS256,priv-key={KEY}"),
            "file of priv-key",
        ),
        ("etcd", member, "ETCD_AUTH_TOKEN", format!("jwt,priv-key={KEY}=="), "invalid token option"),
        ("etcd", member, "ETCD_AUTH_TOKEN", KEY.into(), "unknown token type"),
        ("etcd", member, "ETCD_DISCOVERY_ENDPOINTS", format!("https://u:{KEY}@{sink}"), "a password"),
        ("etcdctl", "get key --debug @1", "ETCDCTL_KEY", pem.clone(), "a key itself"),
        ("quorate", list, "GOOGLE_APPLICATION_CREDENTIALS", json.clone(), "give the path"),
        ("quorate", list, "GOOGLE_SERVICE_ACCOUNT", json.clone(), "give the path"),
        ("quorate", list, "GOOGLE_SERVICE_ACCOUNT", "quoted.json".into(), "not the JSON of a key"),
        (
            "quorate",
            "backup list --from s3://bucket",
            "AWS_SHARED_CREDENTIALS_FILE",
            KEY.into(),
            "give the path",
        ),
    ] {
        let mut call = command(program, site.dir(), &line.replace("@1", ENDPOINT));
        let routes = ["GOOGLE_PROXY_URL", "AWS_PROXY_URL"].map(|name| (name, format!("http://{sink}")));
        call.command.envs(routes).env(variable, value);
        let finished = call.run();
        let said = finished.stdout + &finished.stderr;
        assert!(said.contains(cause) && !said.contains("MADEUPKEY"), "{variable}: {said}");
    }
}

#[test]
fn a_name_may_have_a_colon_beside_the_flag_for_its_password() {
    let site = Site::new(1, "--bcrypt-cost 4");
    site.prepare(&["user add root:first", "user grant-role root root"]);
    let users = [("ci:test", "test"), ("root:ops", "second")];
    for (user, password) in users {
        site.expect(&format!("user add {user} --new-user-password {password} @1"), 0, "created");
        site.prepare(&[&format!("user grant-role {user} root")]);
    }

    site.prepare(&["auth enable"]);
    for (user, password) in users {
        site.expect(&format!("put key 1 --user {user} --password {password} @1"), 0, "OK");
    }
}

#[test]
fn a_certificate_is_issued_from_the_exported_secret() {
    let site = Site::stopped(1);
    output(&site, "quorate", "secret new --output secret");
    assert!(output(&site, "quorate", "secret issue --output app").contains("export ETCDCTL_SECRET_FILE"));

    for (variable, flags) in [("secret", "--output app"), ("absent", "--output other --secret-file secret")] {
        let mut issue = command("quorate", site.dir(), &format!("secret issue {flags}"));
        issue.command.env("ETCDCTL_SECRET_FILE", variable);
        let finished = issue.run();
        assert_eq!(finished.code, Some(0), "{}", finished.stderr);
    }
}

#[test]
fn the_doctor_sees_variables_and_old_data() {
    let mut site = Site::stopped(1);
    site.member(1).environment.push(("ETCD_WAL_DIR".into(), "elsewhere".into()));
    fs::create_dir_all(site.dir().join("m1/aside/1")).unwrap();
    fs::write(site.dir().join("m1/aside/1/db"), [0; 5000]).unwrap();
    site.start(1, "");
    site.prepare(&["put key 1"]);
    site.kill(&[1]);
    for name in ["db.before-snapshot", "db.before-snapshot.1"] {
        fs::write(site.dir().join("m1/member/snap").join(name), [0; 1000]).unwrap();
    }
    site.start(1, "");
    site.prepare(&["put key 1"]);

    let said = output(&site, "quorate", "doctor --backup . --command-timeout 1m @1");
    assert!(
        said.contains("--wal-dir elsewhere") && said.contains("note old-data: m1 keeps 7.0 kB"),
        "{said}"
    );
}

#[test]
fn a_replacement_that_the_cluster_would_refuse_changes_nothing() {
    let mut site = Site::stopped(3);
    output(&site, "quorate", "secret new --output secret");
    for n in [1, 2] {
        site.member(n).timing = kit::Timing::Etcd;
        site.start(n, "--quorate-secret-file secret --max-learners 0");
    }
    let members = site.until("member list @1", 0, ", m2, ");

    for (words, cause) in [
        ("m3 --peer-urls http://127.0.0.1:1", "write https://"),
        ("m3 --peer-urls unix://localhost:24 --force", "no further learner"),
    ] {
        for mode in ["", "--dry-run"] {
            site.until(&format!("member replace {words} {mode} @1"), 1, cause);
        }
    }
    assert_eq!(site.until("member list @1", 0, "m3").lines().count(), members.lines().count());
}

#[test]
fn a_corrected_replacement_goes_on_even_at_the_old_member() {
    let mut site = Site::new(2, "--strict-reconfig-check=false");
    let replace = |site: &Site, port| {
        let line = format!(
            "member replace m1 --name m3 --peer-urls unix://localhost:{port} {ENDPOINT} --command-timeout 1m"
        );
        let log = fs::File::create(site.dir().join("replace.log")).unwrap();
        let process = command("quorate", site.dir(), &line).spawn(Stdio::null(), log).unwrap();
        site.until("member list @2", 0, &format!("localhost:{port}"));
        process
    };
    replace(&site, 29).kill();
    let mut corrected = replace(&site, 23);

    site.member(3).initial_cluster.push("m3=unix://localhost:23".into());
    site.start(3, "--initial-cluster-state existing");
    assert!(corrected.wait().unwrap().success(), "{:?}", fs::read_to_string(site.dir().join("replace.log")));
    assert_eq!(site.until("member list @3", 0, "localhost:13, false").lines().count(), 2);
    site.until("lease list @3", 0, "found 0 leases");
}

#[test]
fn the_start_log_tells_how_a_file_was_read() {
    let mut site = Site::stopped(1);
    let file = "{name: m1, data-dir: m1, grpc-keepalive-timeout: 20, quorate-stop-wait: 11s,
                 listen-client-urls: 'unix://localhost:11', advertise-client-urls: 'unix://localhost:11',
                 listen-peer-urls: 'unix://localhost:21', initial-advertise-peer-urls: 'unix://localhost:21',
                 initial-cluster: 'm1=unix://localhost:21'}";
    fs::write(site.dir().join("m1.yaml"), file).unwrap();
    site.start(1, "--config-file m1.yaml");

    for part in ["grpc-keepalive-timeout has no unit, and is taken as 20ns", r#""quorate-stop-wait":"11s""#] {
        site.member(1).wait_for_log(part).unwrap();
    }
}

#[test]
fn a_setting_that_cannot_do_what_it_says_is_named() {
    let mut site = Site::new(
        1,
        "--quorate-client-memory-bytes 512 --quorate-reclaim 7d --quorate-defrag=false --quorate-audit-log audit \
         --log-rotation-config-json {}",
    );
    site.prepare(&[&format!("put key {}", "x".repeat(1000))]);
    for warning in ["using the default", "cannot end a NOSPACE alarm", "may fill the disk"] {
        site.member(1).wait_for_log(warning).unwrap();
    }

    let added = site.until("member add m2 --learner --peer-urls unix://localhost:22 @1", 0, "added");
    site.member(2).initial_cluster.push("m2=unix://localhost:22".into());
    site.start(2, "--initial-cluster-state existing --quota-backend-bytes 9000000");
    site.until("member list @1", 0, "localhost:12");
    site.until("endpoint status @2", 0, "");
    let id = added.split_whitespace().nth(1).unwrap();
    site.until(&format!("member promote {id} @1"), 0, "a quota of only 9000000 bytes");
}
