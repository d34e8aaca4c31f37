//! A member that tests call through the JSON gateway. It logs to a file, so that a long test need not drain a pipe.

use crate::{Member, Start, etcd, flags};
use kit::Invocation;
use serde_json::Value;
use std::{
    fs,
    io::{Read, Write},
    net::TcpStream,
};

/// Waits until `attempt` succeeds; its error says what is missing.
#[track_caller]
pub fn eventually<T>(attempt: impl FnMut() -> Result<T, String>) -> T {
    kit::wait::until(attempt).expect("it comes true in the end")
}

/// Sends an HTTP/1.0 request, so the server closes the connection after the response. `head` is the method and path,
/// optionally followed by header lines.
pub fn send(port: u16, head: &str, body: &(impl AsRef<[u8]> + ?Sized)) -> TcpStream {
    let body = body.as_ref();
    let mut socket = TcpStream::connect(("127.0.0.1", port)).expect("it listens");
    let (line, headers) = head.split_once("\r\n").unwrap_or((head, ""));
    let request = format!("{line} HTTP/1.0\r\n{headers}Content-Length: {}\r\n\r\n", body.len());
    socket.write_all(&[request.as_bytes(), body].concat()).expect("it reads");
    socket
}

pub fn response(mut socket: impl Read) -> String {
    let mut text = String::new();
    socket.read_to_string(&mut text).expect("it answers");
    text
}

pub struct Node {
    pub member: Member,
    pub call: Invocation,
    pub ports: [u16; 2],
}

impl Node {
    /// Starts a member. `others` is appended to `--initial-cluster`: more members (`,b=URL`), then any more flags.
    pub fn start(name: &str, ports: [u16; 2], others: &str) -> Node {
        let mut call = etcd(&(flags(name, ports, others) + " --log-outputs=log"));
        let node = Node { member: call.start(), call, ports };
        node.await_log("starting etcd server", 1);
        node
    }

    pub fn log(&self) -> String {
        fs::read_to_string(self.call.dir.join("log")).unwrap_or_default()
    }

    pub fn await_log(&self, text: &str, times: usize) {
        eventually(|| {
            let log = self.log();
            (log.matches(text).count() >= times).then_some(()).ok_or(format!("{text:?} in {log}"))
        });
    }

    pub fn try_post(&self, path: &str, body: &str) -> Result<Value, String> {
        let text = response(send(self.ports[0], &format!("POST /v3/{path}"), body));
        let body = text.strip_prefix("HTTP/1.1 200").and_then(|rest| rest.split_once("\r\n\r\n"));
        body.and_then(|(_, body)| serde_json::from_str(body).ok()).ok_or(text)
    }

    #[track_caller]
    pub fn post(&self, path: &str, body: &str) -> Value {
        self.try_post(path, body).expect(path)
    }
}
