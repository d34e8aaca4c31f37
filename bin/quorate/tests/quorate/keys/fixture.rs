//! One member, and the commands that a test runs against it.

use std::{ffi::OsStr, fs, os::unix::ffi::OsStrExt as _, path::Path};

use kit::{Invocation, Member};
use tempfile::TempDir;

use crate::{QUORATE, command, tools};

pub const SOCKET: &str = "localhost:1";

pub struct Fixture {
    _member: Member,
    temporary: TempDir,
}

impl Fixture {
    pub fn new(flags: &str) -> Fixture {
        let temporary = tempfile::tempdir().expect("a directory");
        let data = temporary.path().join("data");
        let client = format!("unix://{SOCKET}");
        let peer = "unix://localhost:2";
        let mut member = Member::new(Path::new(QUORATE), "default", &data, client, peer.into());
        member.working_directory = Some(temporary.path().to_owned());
        member.flags.extend(flags.split_whitespace().map(String::from));
        member.start().and_then(|()| member.wait_healthy()).expect("it serves");
        Fixture { _member: member, temporary }
    }

    pub fn dir(&self) -> &Path {
        self.temporary.path()
    }

    pub fn command(&self, name: &str, line: &str) -> Invocation {
        let invocation =
            command(name, self.dir(), line).env("ETCDCTL_ENDPOINTS", &format!("unix://{SOCKET}"));
        invocation.env("ETCDCTL_COMMAND_TIMEOUT", "1m").env("ETCDCTL_DIAL_TIMEOUT", "1m")
    }

    /// Runs `quorate`, checks its exit code and a part of its output, and returns both of its outputs.
    #[track_caller]
    pub fn expect(&self, line: &str, code: i32, part: &str) -> String {
        tools::expect(self.command("quorate", line).run(), code, part)
    }

    /// Like [`Fixture::expect`], with one more argument.
    #[track_caller]
    pub fn expect_with(&self, line: &str, last: &[u8], code: i32, part: &str) -> String {
        let mut invocation = self.command("quorate", line);
        invocation.command.arg(OsStr::from_bytes(last));
        tools::expect(invocation.run(), code, part)
    }

    #[track_caller]
    pub fn ctl(&self, line: &str) -> String {
        tools::expect(self.command("etcdctl", line).run(), 0, "")
    }

    #[track_caller]
    pub fn put(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) {
        let mut invocation = self.with_input("put --", value.as_ref());
        invocation.command.arg(OsStr::from_bytes(key.as_ref()));
        tools::expect(invocation.run(), 0, "OK");
    }

    /// Puts each `KEY VALUE`, with one revision for each 128.
    #[track_caller]
    pub fn fill(&self, pairs: impl Iterator<Item = String>) {
        for puts in pairs.map(|pair| format!("put {pair}\n")).collect::<Vec<_>>().chunks(128) {
            tools::expect(
                self.with_input("txn", format!("\n{}\n\n", puts.concat()).as_bytes()).run(),
                0,
                "SUCCESS",
            );
        }
    }

    /// Returns the ID of a new lease.
    pub fn grant(&self) -> String {
        self.ctl("lease grant 3600").split_whitespace().nth(1).expect("an ID").to_owned()
    }

    /// All keys and values.
    pub fn dump(&self) -> String {
        self.ctl("get --from-key ! --hex")
    }

    fn with_input(&self, line: &str, input: &[u8]) -> Invocation {
        let path = self.dir().join("input");
        let mut invocation = self.command("etcdctl", line);
        invocation
            .command
            .stdin(fs::write(&path, input).and_then(|()| fs::File::open(&path)).expect("a file"));
        invocation
    }
}
