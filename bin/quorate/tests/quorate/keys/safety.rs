//! Permissions, Secrets, and keys and values that could steer a terminal.

use super::fixture::Fixture;

#[test]
fn a_user_of_one_prefix_learns_nothing_of_other_keys() {
    let fixture = Fixture::new("--bcrypt-cost=4");
    let lease = fixture.grant();
    for line in [
        &format!("put /apple-private v --lease {lease}"),
        &format!("put /app/leased v --lease {lease}"),
        "put /app/a/1 v",
        "del --prefix /app/",
        "put /app/new v",
        "user add root:root",
        "user grant-role root root",
        "user add ann:ann",
        "role add app",
        "role grant-permission app --prefix read /app/",
        "user grant-role ann app",
        "auth enable",
    ] {
        fixture.ctl(line);
    }
    let expect = |line: &str, code, part| {
        let text = fixture.expect(&format!("{line} --user ann:ann"), code, part);
        assert!(!text.contains("private"), "{text}");
    };
    for format in ["simple", "json"] {
        for (line, part) in [
            ("ls /app", "/app/new"),
            ("ls /app/ --rev 4 --after /a", "/app/a/"),
            ("show /app/new", "v"),
            ("history /app/leased", "deleted"),
            ("undo /app/ --to-revision 4", "/app/leased"),
        ] {
            expect(&format!("{line} -w {format}"), 0, part);
        }
    }
    for line in ["ls", "ls /ap", "show /apple-private", "history /apple-private", "undo /app --to-revision 1"]
    {
        expect(line, 1, "permission denied");
    }
    expect("undo /app/ --to-revision 4 --with-leases --apply", 1, "permission denied");
    fixture.ctl("role grant-permission app --prefix readwrite /app/ --user root:root");
    let skipped = "Wrote 1 key.\nSkipped 1 key:\n  /app/leased: this user may not write it with its lease";
    expect("undo /app/ --to-revision 4 --with-leases --apply", 3, skipped);
}

#[test]
fn secrets_are_hidden_unless_asked_for() {
    let fixture = Fixture::new("");
    for password in ["c2VjcmV0MQ==", "c2VjcmV0Mg=="] {
        let object = format!(r#"{{"apiVersion":"v1","kind":"Secret","data":{{"password":"{password}"}}}}"#);
        fixture.put("/registry/secrets/n/object", object);
        fixture.put("/registry/secrets/n/damaged", format!("k8s\0\n{password}"));
    }
    for key in ["object", "damaged"] {
        for command in ["show", "history", "undo --to-revision 3", "undo --to-revision 1 --delete-new --diff"]
        {
            for format in ["simple", "json"] {
                let line = format!("{command} /registry/secrets/n/{key} -w {format}");
                let text =
                    fixture.expect(&line, 0, if format == "json" { "hidden" } else { "--show-secrets" });
                assert!(!text.contains("c2VjcmV0"), "{text}");
                fixture.expect(&format!("{line} --show-secrets"), 0, "c2VjcmV0Mg==");
            }
        }
    }
}

#[test]
fn no_key_or_value_steers_the_terminal() {
    let fixture = Fixture::new("");
    let key = b"/x/\x1b[2J\n\xff\xc2\x9b";
    let expect = |line: &str, last: &[u8], code, part| {
        for format in ["simple", "json"] {
            let text = fixture.expect_with(
                &format!("-w {format} {line}"),
                last,
                code,
                if format == "json" { "" } else { part },
            );
            assert!(!text.contains(|c: char| c.is_control() && c != '\n'), "{line}");
            assert!(
                if format == "json" { text.lines().count() == 1 } else { text.len() < 100_000 },
                "{line}"
            );
        }
    };
    let lines = sample::size(15_000, 150_000);
    fixture.put(key, b"\x1b]0;title\x07\r\xfe");
    fixture.put(key, (0..lines).map(|n| format!("{n}\n")).collect::<String>());
    fixture.put(key, (0..lines).rev().map(|n| format!("{n}\n")).collect::<String>());
    fixture.put(key, "\x1b".repeat(1 << 20));
    fixture.put([&key[..], b"/\xfe"].concat(), "v");
    fixture.fill([format!("/x/{} v", "k".repeat(1 << 20))].into_iter());
    let shown = r#""/x/\x1b[2J\n\xff\u009b""#;
    expect("ls", b"/x/", 0, "kkk\"… (1.0 MB)\n");
    expect("ls", key, 0, shown);
    expect("ls --limit 1", b"/x/", 0, r"--after $'/x/\x1b[2J\x0a\xff\xc2\x9b'");
    assert!(!fixture.expect_with("ls /x/ --after", key, 0, r#"\u009b/""#).contains(shown));
    expect("show --rev 2", key, 0, r"\x1b]0;title\a\r\xfe");
    expect("show --rev 1", key, 1, shown);
    expect("history", key, 0, "lines more)");
    fixture.ctl("del --prefix /x/");
    expect("undo --to-revision 7", b"/x/", 0, "characters more)");
    fixture.expect(
        "undo /x/ --to-revision 7 --apply",
        3,
        "(1.0 MB): its transaction exceeds --max-request-bytes",
    );
    assert_eq!(fixture.expect_with("show", key, 0, "").len(), (4 << 20) + 1);
}
