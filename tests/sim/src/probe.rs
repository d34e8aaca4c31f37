//! A client that stays with one member, and shows whether that member makes progress.
//!
//! It logs in, writes and reads in turn, and repeats each request until it succeeds. Its operations are part of the
//! history, like those of any client.

use crate::{
    form::{self, RequestForm},
    liveness::Liveness,
    rpc::{CallId, CallResult, Request},
    scene::{Act, Scene},
    schedule::{MS, Micros},
    users,
};
use bytes::Bytes;
use history::{Call, Keys, OperationId};
use proto::etcdserverpb as pb;

/// The longest pause between two requests.
const THINK_MAX: Micros = 150 * MS;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    Login,
    Put,
    /// Takes the place of a put that the quota refuses, unless the members must make room by themselves.
    Delete,
    Get,
}

#[derive(Debug)]
pub struct Probe {
    slot: usize,
    has_users: bool,
    value_bytes: usize,
    timeout: Micros,
    puts: u64,
    step: Step,
    /// True if a member has refused the token. The probe then logs in before it repeats its step.
    needs_token: bool,
    current: Option<(CallId, Option<OperationId>, Micros)>,
    /// When the probe began its current step.
    pub since: Micros,
    /// When the probe made the call of its last successful write.
    pub wrote_at: Micros,
    /// How the last attempt ended.
    pub last_result: Option<CallResult>,
    /// If false, a put that the quota refuses is repeated like any other.
    pub accepts_full: bool,
    pub logins: u64,
    pub refused_puts: u64,
    /// True from a put that the quota has refused until a put succeeds.
    is_full: bool,
    /// How often a put has succeeded after a refused one.
    pub resumptions: u64,
}

impl Probe {
    pub fn new(slot: usize, liveness: &Liveness) -> Probe {
        let has_users = liveness.features.tokens.is_some();
        Probe {
            slot,
            has_users,
            value_bytes: liveness.value_bytes,
            timeout: liveness.timeout(),
            puts: 0,
            step: if has_users { Step::Login } else { Step::Put },
            needs_token: false,
            current: None,
            since: 0,
            wrote_at: 0,
            last_result: None,
            accepts_full: !liveness.makes_room(),
            logins: 0,
            refused_puts: 0,
            is_full: false,
            resumptions: 0,
        }
    }

    pub fn step(&self) -> Step {
        self.step
    }

    fn user(&self) -> &'static str {
        if self.slot.is_multiple_of(2) { users::ROOT } else { users::APPLICATION }
    }

    pub fn wake(&mut self, scene: &mut Scene<'_>) {
        if scene.closing {
            return;
        }
        let (request, operation) = match self.next_call() {
            None => (users::login(self.user()), None),
            Some(call) => {
                let request: Request = form::request(&call, RequestForm::Plain);
                (request, Some(scene.evidence.recorder.call(200 + self.slot as u64, call, scene.now)))
            }
        };
        self.current = Some((scene.call(self.slot, request, self.timeout), operation, scene.now));
    }

    /// Returns `None` if a login is next.
    fn next_call(&mut self) -> Option<Call> {
        let key = Bytes::from(format!("p{}", self.slot));
        match if self.needs_token { Step::Login } else { self.step } {
            Step::Login => None,
            Step::Put => {
                self.puts += 1;
                let mut value = format!("p{}.{}", self.slot, self.puts).into_bytes();
                value.resize(value.len().max(self.value_bytes), b' ');
                Some(Call::Put { key, value: value.into(), lease: 0 })
            }
            // This key never exists, so the probes' keys stay. If a deletion empties the store, etcd's hash of that
            // revision changes with a compaction at it, and the operator's comparison would fail.
            Step::Delete => Some(Call::Delete { keys: Keys::one("p") }),
            Step::Get => Some(Call::Get { keys: Keys::One(key), revision: 0, serializable: false }),
        }
    }

    pub fn answered(&mut self, call: CallId, response: &CallResult, scene: &mut Scene<'_>) {
        let Some((_, operation, called)) = self.current.take_if(|(current, ..)| *current == call) else {
            return;
        };
        if let Some(operation) = operation {
            let outcome = scene.evidence.outcome(operation, RequestForm::Plain, response);
            scene.evidence.recorder.end(operation, outcome, scene.now);
        } else if let Some(pb::AuthenticateResponse { token, .. }) = response.message() {
            scene.acts.push(Act::LogIn { token, is_root: self.user() == users::ROOT });
            self.needs_token = false;
            self.logins += 1;
        }
        match response {
            // A login that only replaces a refused token completes no step.
            CallResult::Done(_) if operation.is_some() || self.step == Step::Login => {
                self.complete_step(called, scene.now)
            }
            CallResult::Full => {
                self.refused_puts += 1;
                self.is_full = true;
                if self.accepts_full {
                    self.step = Step::Delete;
                    self.since = scene.now;
                }
            }
            CallResult::NotDone(why) => self.needs_token |= users::is_refused_token(why),
            CallResult::Done(_) | CallResult::Lost => {}
        }
        let succeeded = matches!(response, CallResult::Done(_));
        self.last_result = Some(response.clone());
        let pause = if succeeded { scene.draw.between(0, THINK_MAX) } else { 500 * MS };
        scene.wake(pause);
    }

    fn complete_step(&mut self, called: Micros, now: Micros) {
        self.since = now;
        self.resumptions += u64::from(self.step == Step::Put && std::mem::take(&mut self.is_full));
        self.step = match self.step {
            Step::Put | Step::Delete => {
                self.wrote_at = called;
                Step::Get
            }
            Step::Get if self.has_users => Step::Login,
            Step::Get | Step::Login => Step::Put,
        };
    }
}
