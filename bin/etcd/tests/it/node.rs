//! A member that tests call through the JSON gateway. It logs to a file, so that a long test need not drain a pipe.

use crate::{Member, Start, etcd, flags};
use kit::{
    Invocation, Metrics,
    http::{Endpoint, Request},
};
use serde_json::Value;
use std::fs;

/// Waits until `attempt` succeeds; its error says what is missing.
#[track_caller]
pub fn eventually<T>(attempt: impl FnMut() -> Result<T, String>) -> T {
    kit::wait::until(attempt).expect("it comes true in the end")
}

/// Prepares a call of the JSON gateway, such as `kv/put`.
pub fn gateway(path: &str, body: &str) -> Request {
    Request::from(format!("POST /v3/{path}")).body(body)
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

    pub fn endpoint(&self) -> Endpoint {
        Endpoint::loopback(self.ports[0])
    }

    #[track_caller]
    pub fn metrics(&self) -> Metrics {
        self.endpoint().metrics().expect("it answers")
    }

    pub fn try_post(&self, path: &str, body: &str) -> Result<Value, String> {
        let response = self.endpoint().request(gateway(path, body))?;
        match serde_json::from_slice(&response.body) {
            Ok(value) if response.status == 200 => Ok(value),
            _ => Err(format!("{response:?}")),
        }
    }

    #[track_caller]
    pub fn post(&self, path: &str, body: &str) -> Value {
        self.try_post(path, body).expect(path)
    }
}
