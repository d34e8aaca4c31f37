//! `quorate secret`, and a member with a secret and a root password. `tests/system/tools` has the clusters.

use super::{command, site::Site};
use std::{fs, os::unix::fs::PermissionsExt};

#[track_caller]
fn tool(site: &Site, line: &str, code: i32, part: &str) {
    let finished = command("quorate", site.dir(), &format!("secret {line}")).run();
    let text = finished.stdout + &finished.stderr;
    assert_eq!(finished.code, Some(code), "{line}: {text}");
    assert!(text.contains(part), "{line}: {text}");
}

fn site_with_secret() -> Site {
    let site = Site::stopped(1);
    tool(&site, "new --output secret", 0, "fingerprint");
    site
}

#[test]
fn the_tool_replaces_only_its_own_certificates() {
    let site = site_with_secret();
    let mode = |name: &str| fs::metadata(site.dir().join(name)).unwrap().permissions().mode() & 0o777;
    tool(&site, "new --output secret", 128, "exists");
    let issue = "issue --secret-file secret --output app";
    tool(&site, issue, 0, "expires on 2");
    assert_eq!([mode("secret"), mode("app/tls.key")], [0o600; 2]);
    fs::set_permissions(site.dir().join("app/tls.key"), fs::Permissions::from_mode(0o640)).unwrap();
    tool(&site, issue, 0, "--cacert app/ca.crt");
    assert_eq!(mode("app/tls.key"), 0o640);
    fs::write(site.dir().join("app/peer.key"), "precious").unwrap();
    for (flags, cause) in [
        ("--member a", "peer.key exists"),
        ("--member https://a", "neither a DNS name"),
        ("--member a --user b", "either"),
        ("--days 0", "from 1 to"),
    ] {
        tool(&site, &format!("{issue} {flags}"), 128, cause);
    }
    assert_eq!(fs::read_dir(site.dir().join("app")).unwrap().count(), 4);
}

#[test]
fn a_setting_that_would_not_protect_stops_the_start() {
    let site = site_with_secret();
    let secret = fs::read_to_string(site.dir().join("secret")).unwrap();
    for (name, text) in
        [("empty", "\n"), ("long", &"hunter2".repeat(11)), ("yaml", &format!("name: {secret}"))]
    {
        fs::write(site.dir().join(name), text).unwrap();
    }
    for (flags, cause) in [
        ("--quorate-secret-file absent", "no such file or directory; copy"),
        ("--quorate-secret-file=", "is empty"),
        (&format!("--quorate-secret-file {secret}"), "the secret itself"),
        ("--quorate-secret-file long", "is no secret"),
        ("--quorate-secret-file secret --listen-peer-urls http://127.0.0.1:0", "use https://"),
        ("--quorate-secret-file secret --trusted-ca-file ca", "its own CA"),
        (
            "--log-level error --client-cert-auth --listen-client-urls http://0.0.0.0:0",
            "or remove --client-cert-auth",
        ),
        ("--config-file yaml", "the secret itself"),
        ("--quorate-root-password-file hunter2", "no such file or directory; give the path"),
        ("--quorate-secret-file secret --quorate-secret-hosts a:1", "neither a DNS name"),
        (
            "--quorate-secret-file secret --initial-cluster m1=unix://localhost:21,m2=http://127.0.0.1:1",
            "for every member",
        ),
        ("--quorate-secret-hosts a", "needs --quorate-secret-file"),
        ("--quorate-root-password-file empty", "the file is empty"),
        ("--quorate-root-password-file long", "too long"),
    ] {
        let log = site.fail_to_start(1, flags);
        assert!(log.contains(cause) && !log.contains(&secret[9..30]) && !log.contains("hunter2"), "{log}");
    }
}

#[test]
fn no_tool_repeats_a_secret_in_a_flag() {
    let site = site_with_secret();
    let secret = fs::read_to_string(site.dir().join("secret")).unwrap();
    for (program, line) in [
        ("etcdctl", "get a --cacert"),
        ("quorate", "backup list --from"),
        ("etcd", "grpc-proxy start --cert"),
    ] {
        let text = command(program, site.dir(), &format!("{line} {}", secret.trim())).run().stderr;
        assert!(text.contains("the secret itself") && !text.contains(&secret[9..30]), "{text}");
    }
}

#[test]
fn a_client_needs_a_certificate_or_a_password() {
    let mut site = site_with_secret();
    fs::write(site.dir().join("password"), "\u{feff}a:$é!\r\n\r\n").unwrap();
    tool(&site, "issue --secret-file secret --user alice --output app", 0, "the user alice");
    let flags = "--quorate-secret-file secret --quorate-root-password-file password --bcrypt-cost 4";
    site.member(1).client_urls = vec!["unixs://localhost:11".to_owned()];
    site.start(1, flags);
    let line = |words: &str| format!("{words} --endpoints unixs://localhost:11");
    let alice = line("get key --cacert app/ca.crt --cert app/tls.crt --key app/tls.key");
    site.until(&line("put key kept --secret-file secret"), 0, "OK");
    site.expect(&alice, 1, "permission denied");
    site.expect(&line("get key --cacert app/ca.crt"), 1, "user name is empty");
    site.expect(&line("get key --cacert app/ca.crt --user root:a:$é!"), 0, "kept");
    site.expect(&line("auth disable --secret-file secret"), 0, "Disabled");

    site.kill(&[1]);
    site.start(1, flags);
    site.until(&alice, 0, "kept");
    site.until(&line("get key --cacert app/ca.crt --command-timeout 500ms"), 1, "certificate required");
}

#[test]
fn an_own_certificate_changes_only_what_the_member_presents() {
    let mut site = site_with_secret();
    kit::Certificates::generate(&site.dir().join("own"), &[], None).unwrap();
    let flags =
        "--quorate-secret-file secret --cert-file own/cert.pem --key-file own/key.pem --bcrypt-cost 4";
    site.member(1).client_urls = vec!["unixs://localhost:11".to_owned()];
    site.start(1, flags);
    let line = |words: &str| format!("{words} --endpoints unixs://localhost:11 --cacert own/ca.pem");
    site.until(&line("put key kept --secret-file secret"), 0, "OK");
    site.until(&line("get key --command-timeout 500ms"), 1, "certificate required");

    site.kill(&[1]);
    site.start(1, &format!("{flags} --auto-tls"));
    site.until(&line("get key"), 0, "kept");

    fs::write(site.dir().join("password"), "first").unwrap();
    site.kill(&[1]);
    site.start(1, &format!("{flags} --quorate-root-password-file password"));
    site.until(&line("get key --user root:first"), 0, "kept");
}

#[test]
fn a_replaced_password_is_reported_until_root_has_it() {
    let mut site = Site::stopped(1);
    for password in ["leaked", "fresh"] {
        fs::write(site.dir().join("password"), password).unwrap();
        site.start(1, "--quorate-root-password-file password --bcrypt-cost 4");
        site.until("put key value --user root:leaked @1", 0, "OK");
        if password == "leaked" {
            site.kill(&[1]);
        }
    }
    site.until("doctor --user root:leaked @1", 1, "warning root-password");
    assert_eq!(site.member(1).logged_from(0).matches("because root has another password").count(), 1);

    let change = "user passwd root --interactive=false --user root:leaked --endpoints unix://localhost:11";
    let mut change = command("etcdctl", site.dir(), change);
    change.command.stdin(fs::File::open(site.dir().join("password")).unwrap());
    assert_eq!(change.run().code, Some(0));
    let is_ignored = || site.endpoint(11).metrics().unwrap().value("quorate_root_password_ignored");
    kit::wait::until(|| (is_ignored() == Some(0.0)).then_some(()).ok_or("it is still reported")).unwrap();
}
