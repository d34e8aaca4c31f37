//! A watch client. It records every event, and reconnects when its stream breaks.

use crate::{
    evidence,
    form::range_end,
    rpc::{CallId, CallResult, Request},
    scene::{Act, Scene},
    schedule::{Micros, SECOND},
    users,
};
use bytes::Bytes;
use history::{
    Keys,
    watch::{Received, WatchHistory},
};
use proto::{
    Message,
    etcdserverpb::{self as pb, watch_request::RequestUnion},
};

/// Maximum time between two actions of a watcher.
pub const PAUSE_MAX: Micros = 2 * SECOND;

#[derive(Clone, Copy, Debug)]
struct Stream {
    call: CallId,
    reads: bool,
}

#[derive(Debug)]
pub struct Watcher {
    pause_max: Micros,
    stream: Option<Stream>,
    /// The first revision that the watcher has not received. A reopened stream starts there.
    next: i64,
    pub watched: WatchHistory,
    /// Earlier watches that a compaction cancelled. Each is checked separately.
    pub past: Vec<WatchHistory>,
    /// The user as which the watcher logs in before each stream, as clientv3 does. Without one, it uses root's token.
    pub user: Option<&'static str>,
    login: Option<CallId>,
    /// Set while a script has taken the watcher's permission away, to a revision at or after that change.
    pub forbidden_after: Option<i64>,
}

fn request(union: RequestUnion) -> Request {
    Request::Watch(pb::WatchRequest { request_union: Some(union) })
}

impl Watcher {
    /// Creates a watcher of `keys` from revision `start`. If `start` is 0, it watches only new events.
    pub fn new(id: u64, keys: Keys, start: i64, pause_max: Micros) -> Watcher {
        let name = format!("w{id}");
        let watched = WatchHistory { name, keys, start, received: Vec::new(), through: 0 };
        Watcher {
            pause_max,
            stream: None,
            next: start,
            watched,
            past: Vec::new(),
            user: None,
            login: None,
            forbidden_after: None,
        }
    }

    /// Returns the first revision that the watcher has not received.
    pub fn next(&self) -> i64 {
        self.next
    }

    pub fn is_watching(&self) -> bool {
        self.stream.is_some_and(|stream| stream.reads)
    }

    pub fn wake(&mut self, scene: &mut Scene<'_>) {
        let pause = scene.draw.between(self.pause_max / 20, self.pause_max);
        scene.wake(pause);
        let Some(stream) = &mut self.stream else { return self.open(scene) };
        let call = stream.call;
        if scene.closing || !stream.reads {
            if !std::mem::replace(&mut stream.reads, true) {
                scene.acts.push(Act::Read { call, reads: true });
            }
            return ask_progress(call, scene);
        }
        match scene.draw.below(12) {
            0..=2 => {
                stream.reads = false;
                scene.acts.push(Act::Read { call, reads: false });
            }
            3..=5 => ask_progress(call, scene),
            6 => {
                scene.acts.push(Act::HangUp(call));
                self.open(scene);
            }
            _ => {}
        }
    }

    fn open(&mut self, scene: &mut Scene<'_>) {
        self.stream = None;
        match self.user {
            None => self.open_stream(scene),
            Some(user) => {
                self.login = scene.any_up().map(|slot| scene.call(slot, users::login(user), SECOND))
            }
        }
    }

    fn open_stream(&mut self, scene: &mut Scene<'_>) {
        let Some(slot) = scene.any_up() else { return };
        let (key, range_end) = range_end(&self.watched.keys);
        let create = pb::WatchCreateRequest {
            key,
            range_end,
            start_revision: self.next,
            prev_kv: true,
            progress_notify: scene.draw.percent(50),
            ..Default::default()
        };
        let needs_leader = scene.draw.percent(30);
        let call = scene.open(slot, request(RequestUnion::CreateRequest(create)), needs_leader);
        self.stream = Some(Stream { call, reads: true });
    }

    /// Opens a stream after a login. After the end of a stream, the watcher opens a new one when it next wakes.
    pub fn answered(&mut self, call: CallId, response: &CallResult, scene: &mut Scene<'_>) {
        self.stream.take_if(|stream| stream.call == call);
        if self.login.take_if(|login| *login == call).is_none() {
            return;
        }

        if let Some(pb::AuthenticateResponse { token, .. }) = response.message() {
            scene.acts.push(Act::LogIn { token, is_root: false });
        }
        self.open_stream(scene);
    }

    /// Handles a watch response.
    pub fn received(&mut self, call: CallId, body: &Bytes, scene: &mut Scene<'_>) {
        let response = pb::WatchResponse::decode(&body[..]).expect("a member sends what the method says");
        let revision = response.header.map_or(0, |header| header.revision);
        if response.compact_revision != 0 {
            assert!(response.compact_revision >= self.next, "cancelled, though its next revision is there");
            scene.acts.push(Act::HangUp(call));
            self.stream = None;
            self.next = response.compact_revision + 1;
            let fresh = WatchHistory { start: self.next, received: Vec::new(), ..self.watched.clone() };
            self.past.push(std::mem::replace(&mut self.watched, fresh));
        } else if response.canceled
            && (self.user.is_some() || users::is_refused_token(&response.cancel_reason))
        {
            scene.acts.push(Act::HangUp(call));
            self.stream = None;
        } else if response.canceled {
            scene
                .evidence
                .report_violation(format!("{} is refused: {}", self.watched.name, response.cancel_reason));
        } else if response.created {
            if self.next == 0 {
                self.next = revision + 1;
                self.watched.start = self.next;
            }
        } else if response.events.is_empty() {
            self.next = self.next.max(revision + 1);
            self.watched.received.push(Received::Progress { revision });
        } else {
            if let Some(event) = response.events.iter().find(|event| !follows_its_prev_kv(event)) {
                scene
                    .evidence
                    .report_violation(format!("{} got a wrong prev_kv: {event:?}", self.watched.name));
            }
            for (revision, change) in response.events.into_iter().map(evidence::of_event) {
                if self.forbidden_after.is_some_and(|last| revision > last) {
                    let name = &self.watched.name;
                    scene
                        .evidence
                        .report_violation(format!("{name} got revision {revision} without a permission"));
                }
                self.next = self.next.max(revision + 1);
                self.watched.received.push(Received::Event { revision, change });
            }
            self.next = self.next.max(revision + 1);
            self.watched.received.push(Received::Header { revision });
        }
    }
}

/// An event may lack its `prev_kv`, because the key is new or the previous revision is compacted.
fn follows_its_prev_kv(event: &proto::mvccpb::Event) -> bool {
    let (Some(kv), Some(prev)) = (&event.kv, &event.prev_kv) else { return true };
    // A deletion has version 0.
    prev.key == kv.key && prev.mod_revision < kv.mod_revision && [0, prev.version + 1].contains(&kv.version)
}

fn ask_progress(call: CallId, scene: &mut Scene<'_>) {
    let request = request(RequestUnion::ProgressRequest(pb::WatchProgressRequest {}));
    scene.acts.push(Act::Transmit { call, request });
}
