//! `quorate usage` and `quorate top` on real members.

use std::{
    fs::File,
    io::{Read as _, Write as _},
    sync::{Arc, Mutex},
};

use kit::Invocation;
use rustix::{
    pty::{OpenptFlags, ioctl_tiocgptpeer, openpt, unlockpt},
    termios::{LocalModes, tcgetattr},
};
use serde_json::{Value, json};

use crate::{QUORATE, Site, command, tools};

#[track_caller]
fn quorate(site: &Site, line: &str, code: i32, part: &str) -> String {
    let line = format!("{line} --endpoints=unix://localhost:11 --command-timeout=1m --dial-timeout=1m");
    let text = tools::expect(command("quorate", site.dir(), &line).run(), code, part);
    assert!(!text.contains('\x1b'), "{text:?}");
    text
}

fn parsed(site: &Site, line: &str) -> Value {
    serde_json::from_str(&quorate(site, &format!("{line} -w json"), 0, "")).unwrap()
}

/// `alice` may read `/app/a/`.
fn enable_authentication(site: &Site) {
    let users = ["user add root:x", "user grant-role root root", "user add al\x1bice:x", "role add a"];
    site.prepare(&users);
    site.prepare(&[
        "role grant-permission a read /app/a/ --prefix",
        "user grant-role al\x1bice a",
        "auth enable",
    ]);
}

#[test]
fn the_member_a_snapshot_and_a_listing_agree() {
    let site = Site::new(1, "--bcrypt-cost 4");
    site.prepare(&[
        "put /app/a/1 old",
        "put /app/a/1 newer",
        "put /app/\x1b[2J/1 x",
        "put gone x",
        "del gone",
        "snapshot save db",
    ]);
    let member = parsed(&site, "usage");
    let file = parsed(&site, "usage --snapshot db");
    let listing = parsed(&site, "usage --live-only");
    assert_eq!(
        [&member, &file, &listing].map(|usage| usage["source"].clone()),
        ["member", "snapshot", "listing"]
    );
    assert_eq!(
        member["total"],
        json!({"keys": 2, "live_bytes": 25, "history_versions": 3, "history_bytes": 20})
    );
    assert_eq!(
        listing["total"],
        json!({"keys": 2, "live_bytes": 25, "history_versions": null, "history_bytes": null})
    );
    assert_eq!(
        [&member["groups"], &member["total"], &member["revision"]],
        [&file["groups"], &file["total"], &file["revision"]]
    );
    let text = quorate(&site, "usage /app --limit 1", 0, "13 B     11 B             1  /app/a/\n");
    assert!(text.contains("12 B      0 B             0  (all others)\n"), "{text}");
    quorate(&site, "usage", 0, r#""/app/\x1b[2J/""#);
    quorate(&site, "usage --snapshot m1.log", 1, "cannot read the snapshot \"m1.log\"");
    quorate(&site, "usage --depth 0", 128, "--depth must be at least 1");

    enable_authentication(&site);
    let own = quorate(&site, "usage /app/a --user al\x1bice:x", 0, "The history is not shown");
    assert!(own.contains("/app/a/1") && !own.contains("2J") && !own.contains("retrying"), "{own}");
    quorate(&site, "usage --user al\x1bice:x", 1, "permission denied; give a prefix");
    assert_eq!(parsed(&site, "usage --user root:x")["total"], member["total"]);
}

#[test]
fn top_sums_all_members_for_root_alone() {
    let mut site = Site::new(3, "--bcrypt-cost 4");
    enable_authentication(&site);
    // The counters forget a call after five seconds, which a slow machine may need for one command.
    let shows_the_call = |site: &Site| {
        site.expect("get /app/a/1 --user al\x1bice:x @2", 0, "");
        let text = quorate(site, "top --user root:x", 0, " on m1, m");
        if text.contains("\"al\\x1bice\"\n") && text.contains("/app/a/\n") { Ok(()) } else { Err(text) }
    };
    kit::wait::until(|| shows_the_call(&site)).unwrap();
    let refusal = quorate(&site, "top --user al\x1bice:x", 1, "this needs the role root");
    assert!(!refusal.contains("/app"), "{refusal}");
    site.kill(&[3]);
    site.until("put a b --user root:x @1", 0, "OK");
    let load = parsed(&site, "top --user root:x");
    assert_eq!((&load["members"], &load["unseen"][0]["member"]), (&json!(["m1", "m2"]), &json!("m3")));
}

#[test]
fn top_on_a_terminal_lists_the_members_and_follows_its_keys() {
    let site = Site::new(2, "");
    let flags = OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC;
    let mut keyboard = File::from(openpt(flags).unwrap());
    unlockpt(&keyboard).unwrap();
    let terminal = ioctl_tiocgptpeer(&keyboard, flags).unwrap();
    let handle = || terminal.try_clone().unwrap();

    // `setsid` makes this the controlling terminal. With the long interval, only a key can cause a second print.
    let mut top = Invocation::in_directory("setsid", site.dir(), "--ctty --wait");
    top.command.arg(QUORATE).stdin(handle());
    top.command.args(
        "top --endpoints=unix://localhost:11 --interval=1h --command-timeout=1m --dial-timeout=1m".split(' '),
    );
    let mut top = top.spawn(handle(), handle()).unwrap();

    let shown = Arc::new(Mutex::new(Vec::new()));
    let display = keyboard.try_clone().unwrap();
    let collected = shown.clone();
    std::thread::spawn(move || {
        for byte in std::io::BufReader::new(display).bytes().map_while(Result::ok) {
            collected.lock().unwrap().push(byte);
        }
    });
    let sees = |part: &str| {
        let look = || {
            let text = String::from_utf8_lossy(&shown.lock().unwrap()).into_owned();
            if text.contains(part) { Ok(()) } else { Err(text) }
        };
        kit::wait::until(look).unwrap();
    };

    for part in ["  m1\x1b[0m", "  m2\x1b[0m", "(sorted by calls and bytes together)"] {
        sees(part);
    }
    keyboard.write_all(b"xs").unwrap();
    sees("(sorted by CALLS/S)");

    keyboard.write_all(b"q").unwrap();
    assert!(top.wait().unwrap().success());
    assert!(tcgetattr(&terminal).unwrap().local_modes.contains(LocalModes::ECHO));
}
