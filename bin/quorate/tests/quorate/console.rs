//! `quorate console` on real members, through plain HTTP. `tests/system/console` drives a browser.

use std::{
    io::{BufRead as _, BufReader},
    process::Stdio,
};

use kit::{
    Process,
    http::{Endpoint, Request},
    wait,
};

use crate::{Site, command, tools};

struct Console {
    host: String,
    secret: String,
    _process: Process,
}

impl Console {
    fn start(site: &Site, flags: &str) -> Console {
        let line =
            format!("console --endpoints=unix://localhost:11 --command-timeout=1m --dial-timeout=1m {flags}");
        let mut process = command("quorate", site.dir(), &line).spawn(Stdio::piped(), Stdio::null()).unwrap();
        let url = BufReader::new(process.take_stdout().unwrap()).lines().next().unwrap().unwrap();
        let [_, _, host, secret, ""] = url.split('/').collect::<Vec<_>>()[..] else { panic!("{url}") };
        Console { host: host.into(), secret: secret.into(), _process: process }
    }

    /// Returns the whole response.
    fn send(&self, method: &str, path: &str, (name, value): (&str, &str), form: &str) -> String {
        let request =
            Request::from(format!("{method} /{}/{path}", self.secret)).header(name, value).body(form);
        format!("{:?}", Endpoint::new(&self.host).request(request).unwrap())
    }

    fn get(&self, path: &str) -> String {
        self.send("GET", path, ("Host", &self.host), "")
    }

    fn post(&self, path: &str, form: &str) -> String {
        self.send("POST", path, ("Origin", &format!("http://{}", self.host)), form)
    }

    #[track_caller]
    fn until(&self, path: &str, part: &str) -> String {
        wait::until(|| Some(self.get(path)).filter(|page| page.contains(part)).ok_or_else(|| self.get(path)))
            .unwrap()
    }
}

#[track_caller]
fn has(page: &str, part: &str) {
    assert!(page.contains(part), "no {part:?} in {page}");
}

#[test]
fn keys_are_text_and_secrets_are_hidden() {
    let site = Site::new(1, "");
    site.prepare(&[
        "put /a/<i>\x1b <b>old",
        "put /a/<i>\x1b <b>new",
        "put /registry/secrets/n/s hunter2",
        "put /gone 1",
        "del /gone",
    ]);
    let console = Console::start(&site, "");
    let key = "key=%22/a/%3Ci%3E%5Cx1b%22";
    for (path, part) in [
        ("level.part?prefix=/a/", r"&lt;i&gt;\x1b"),
        (&format!("key.part?{key}"), "&lt;b&gt;new"),
        (&format!("key.part?{key}&rev=2"), "&lt;b&gt;old"),
        (&format!("key.part?{key}&tab=history"), "&lt;b&gt;<mark>old</mark>"),
        ("earlier.part?key=/gone", "deleted"),
        ("sizes.part?prefix=/a/", r"&lt;i&gt;\x1b"),
        ("key.part?key=/registry/secrets/n/s&as=text", "This is a Secret"),
        ("key.part?key=/registry/secrets/n/s&tab=history", "(hidden)"),
        ("value.bin?key=/registry/secrets/n/s", "This is a Secret"),
    ] {
        let page = console.until(path, part);
        assert!(
            ["<i>", "<b>old", "<b>new", "\x1b", "hunter2"].iter().all(|raw| !page.contains(raw)),
            "{page}"
        );
    }
    assert!(!console.get("keys?key=/registry/secrets/n/s&secrets=show").contains("secrets=show"));
    has(&console.get("key.part?key=/registry/secrets/n/s&secrets=show"), "hunter2");
    site.prepare(&["compaction 3"]);
    has(&console.get(&format!("key.part?{key}&tab=history")), "have been compacted");
    has(&console.get("level.part?rev=2"), "Revision 2 has been compacted");
}

#[test]
fn a_write_needs_the_flag_the_origin_and_an_unchanged_key() {
    let site = Site::new(1, "");
    site.prepare(&["put k first"]);
    let reader = Console::start(&site, "");
    let writer = Console::start(&site, "--write");
    let form = "key=k&base=2&value=second";
    has(&reader.post("write", form), " 403 ");
    has(&reader.post("undo", "key=k&to=1&since=2"), " 403 ");
    has(&writer.send("POST", "write", ("Origin", "http://example.test"), form), " 403 ");
    has(&writer.send("GET", "keys", ("Host", "example.test"), ""), " 403 ");
    has(&writer.post("review", form), "<mark>second</mark>");
    site.expect("get k @1", 0, "first");
    has(&writer.post("write", form), " 303 ");
    for stale in ["key=k&base=2&value=third", "key=k&base=0&value=third", "key=k&base=2&delete=yes"] {
        has(&writer.post("write", stale), "Nothing was written");
    }
    site.expect("get k @1", 0, "second");
    has(&writer.post("undo", "key=k&to=2&since=3"), "Wrote 1 key");
    has(&writer.post("undo", "key=k&to=1&since=3"), "it has changed meanwhile");
    site.expect("get k @1", 0, "first");
}

#[test]
fn a_write_is_refused_on_another_cluster_than_its_review() {
    let mut site = Site::new(1, "");
    site.prepare(&["put k first", "put k second"]);
    let console = Console::start(&site, "--write --label staging");
    let field = |page: &str, name: &str| {
        let rest = page.split_once(&format!("name=\"{name}\"")).unwrap().1;
        format!("{name}={}", rest.split(|c: char| !c.is_ascii_digit()).find(|it| !it.is_empty()).unwrap())
    };
    let edit = "key=k&base=3&value=third";
    let undo = "key=k&to=2&since=3";
    let review = console.post("review", edit);
    let plan = console.get(&format!("plan.part?{undo}"));
    has(&review, "<title>staging · ");
    site.kill(&[1]);
    std::fs::remove_dir_all(site.dir().join("m1")).unwrap();
    site.start(1, "--initial-cluster-token other");
    site.prepare(&["put k old", "put k live"]);
    console.until("key.part?key=k", "live");
    has(&console.post("write", &format!("{edit}&{}", field(&review, "cluster"))), "a different cluster");
    has(&console.post("undo", &format!("{undo}&{}", field(&plan, "plan"))), "a different cluster");
    site.expect("get k @1", 0, "live");
}

#[test]
fn the_overview_outlasts_its_endpoint_and_the_quorum() {
    let mut site = Site::electing(3, "--bcrypt-cost 4");
    site.prepare(&["put k v", "user add root:x", "user grant-role root root", "auth enable"]);
    let console = Console::start(&site, "--user root:x");
    console.until("", "3 of 3 members answer");
    site.kill(&[1]);
    has(&console.until("", "m1 has stopped answering"), "2 of 3 members answer");
    console.until("key.part?key=k", "Changed at revision");
    site.kill(&[2]);
    console.until("", "The quorum is lost");
    console.until("key.part?key=k", "may be out of date");
}

#[test]
fn keys_outlast_the_removal_of_the_given_member() {
    let mut site = Site::new(3, "--strict-reconfig-check=false");
    site.prepare(&["put k v"]);
    let console = Console::start(&site, "");
    console.until("", "3 of 3 members answer");
    let list = site.expect("member list @2", 0, "m1");
    let id = list.lines().find(|line| line.contains(" m1,")).and_then(|line| line.split(',').next()).unwrap();
    site.kill(&[1]);
    site.until("put other v @2", 0, "OK");
    site.expect(&format!("member remove {id} @2"), 0, "removed");
    console.until("", "m1 has been removed");
    console.until("key.part?key=k", "Changed at revision");
}

#[test]
fn connections_without_the_secret_give_way() {
    let site = Site::new(1, "");
    let console = Console::start(&site, "");
    let mut strangers: Vec<_> = (0..128).map(|_| Endpoint::new(&console.host).connect().unwrap()).collect();
    has(&console.get(""), "200 OK");
    // Had the page waited for their idle timeout, the newest would have ended like the oldest.
    strangers[0].wait_for_close().unwrap();
    assert_eq!(strangers[127].request("GET /").unwrap().status, 403);
}

#[test]
fn only_a_loopback_address_is_served() {
    let dir = tempfile::tempdir().unwrap();
    for (flags, part) in [
        ("--listen=0.0.0.0:0", "loopback"),
        ("--listen=8080", "not an address"),
        ("-w json", "does not take"),
    ] {
        tools::expect(command("quorate", dir.path(), &format!("console {flags}")).run(), 128, part);
    }
}
