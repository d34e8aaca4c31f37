//! The ordinary tenants beside a flood. Besides its puts and gets, each repeats a cycle of all the calls that a flood could hurt.
//!
//! A tenant's connection keeps its first token, although the tenant logs in again in each cycle. A tenant whose cycle
//! fails makes only puts and gets from then on, so that one failure is not counted again in the later steps.

use super::{
    ordinary::{self, TENANT_RATE},
    users,
};
use crate::{
    connection::Connection,
    driver::Driver,
    logins::login,
    process::Target,
    request::{self, path},
};
use prost::Message;
use proto::{
    etcdserverpb::{self as pb, watch_request::RequestUnion},
    mvccpb::event::EventType,
    v3lockpb::{LockRequest, UnlockRequest},
};
use std::{
    collections::BTreeMap,
    io,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::{Duration, Instant},
};

/// The TTL of the lease in a cycle, and so about the length of a cycle.
const TTL: Duration = Duration::from_secs(5);
/// A call without a response for this long has failed. It exceeds the members' own timeout of 7 s. A tenant also waits
/// at most this long for a late expiry.
const PATIENCE: Duration = Duration::from_secs(10);
/// The longest that one call of [`Driver::turn`] waits for network events.
const TURN: Duration = Duration::from_millis(5);
/// The tag of the puts and gets.
const PLAIN: u32 = u32::MAX;
/// A tenant's number is the tag of its cycle's calls. With this bit, it is the tag of its watch stream.
const WATCH: u32 = 1 << 30;

/// The steps of a cycle, in order. Each begins when the previous one has its response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Idle,
    Login,
    Watch,
    Grant,
    Put,
    Lock,
    Unlock,
    KeepAlive,
    Expiry,
    Cancel,
    Failed,
}

#[derive(Debug, Default)]
pub struct Tally {
    /// The number of failures of each kind of call.
    pub failures: BTreeMap<String, u64>,
    /// The longest time from the end of a lease's TTL to the event of its key's deletion.
    pub lateness_max: Duration,
}

impl Tally {
    fn fail(&mut self, what: &str, times: u64) {
        if times > 0 {
            *self.failures.entry(what.to_owned()).or_default() += times;
        }
    }
}

#[derive(Debug)]
struct Tenant {
    number: u32,
    step: Step,
    /// The start of the step; for [`Step::Idle`], the time at which the next cycle is due.
    since: Instant,
    /// The time at which the lease's renewal was sent.
    renewed_at: Instant,
    watch_stream: u32,
    watch_id: i64,
    lease: i64,
}

impl Tenant {
    /// Sends the request of a step.
    fn begin(&mut self, step: Step, connection: &mut Connection) {
        (self.step, self.since) = (step, Instant::now());
        let (number, lease) = (self.number, self.lease);
        let key = |name: &str| format!("/tenants/{number}/{name}");
        let watch =
            |request| (path::WATCH, pb::WatchRequest { request_union: Some(request) }.encode_to_vec());

        let (method, request) = match step {
            Step::Login => (path::AUTHENTICATE, login(&number.to_string()).encode_to_vec()),
            Step::Watch => watch(RequestUnion::CreateRequest(pb::WatchCreateRequest {
                key: key("leased").into(),
                ..Default::default()
            })),
            Step::Grant => {
                let ttl = TTL.as_secs().cast_signed();
                (path::LEASE_GRANT, pb::LeaseGrantRequest { ttl, id: 0 }.encode_to_vec())
            }
            Step::Put => {
                (path::PUT, pb::PutRequest { lease, ..ordinary::put(key("leased"), 1) }.encode_to_vec())
            }
            Step::Lock => (path::LOCK, LockRequest { name: key("lock").into(), lease }.encode_to_vec()),
            Step::Unlock => {
                (path::UNLOCK, UnlockRequest { key: key(&format!("lock/{lease:x}")).into() }.encode_to_vec())
            }
            Step::KeepAlive => {
                self.renewed_at = self.since;
                (path::LEASE_KEEP_ALIVE, request::lease_keep_alive(lease))
            }
            Step::Cancel => {
                watch(RequestUnion::CancelRequest(pb::WatchCancelRequest { watch_id: self.watch_id }))
            }
            Step::Idle | Step::Expiry | Step::Failed => return,
        };
        if method == path::WATCH {
            connection.send(self.watch_stream, &request);
        } else {
            connection.call_with_response(method, &request, number);
        }
    }

    /// Returns the step that follows the response to a call.
    fn on_response(&mut self, response: &[u8]) -> io::Result<Step> {
        Ok(match self.step {
            Step::Login => Step::Watch,
            Step::Grant => {
                self.lease = pb::LeaseGrantResponse::decode(response)?.id;
                Step::Put
            }
            Step::Put => Step::Lock,
            Step::Lock => Step::Unlock,
            Step::Unlock => Step::KeepAlive,
            Step::KeepAlive if pb::LeaseKeepAliveResponse::decode(response)?.ttl > 0 => Step::Expiry,
            _ => Step::Failed,
        })
    }

    /// Returns the step that follows a message of the watch stream, or `None` if the step goes on.
    fn on_watch(&mut self, response: &pb::WatchResponse, now: Instant, tally: &mut Tally) -> Option<Step> {
        let is_deleted = response.events.iter().any(|event| event.r#type == EventType::Delete as i32);
        match self.step {
            Step::Cancel if response.canceled => Some(Step::Idle),
            _ if response.canceled => Some(Step::Failed),
            Step::Watch if response.created => {
                self.watch_id = response.watch_id;
                Some(Step::Grant)
            }
            Step::Expiry if is_deleted && now >= self.renewed_at + TTL => {
                tally.lateness_max = tally.lateness_max.max(now - (self.since + TTL));
                Some(Step::Cancel)
            }
            // The lease has ended early.
            _ => is_deleted.then_some(Step::Failed),
        }
    }

    fn go_to(&mut self, step: Step, connection: &mut Connection, tally: &mut Tally) {
        if self.step == Step::Failed {
            return;
        }
        tally.fail(&format!("{:?}", self.step), u64::from(step == Step::Failed));
        self.begin(step, connection);
    }

    /// Begins a cycle that is due, or gives up a step that takes too long.
    fn tick(&mut self, now: Instant, may_begin: bool, connection: &mut Connection, tally: &mut Tally) {
        match self.step {
            Step::Idle if may_begin && now >= self.since => self.begin(Step::Login, connection),
            Step::Expiry if now >= self.since + TTL + PATIENCE => {
                tally.lateness_max = tally.lateness_max.max(now - (self.since + TTL));
                self.step = Step::Failed;
            }
            Step::Idle | Step::Expiry | Step::Failed => {}
            _ if now >= self.since + PATIENCE => self.go_to(Step::Failed, connection, tally),
            _ => {}
        }
    }
}

pub struct Neighbours {
    driver: Driver,
    tenants: Vec<Tenant>,
    /// A second token of each tenant, which is not used until the flood's end.
    idle_tokens: Vec<Target>,
    pub tally: Tally,
}

impl Neighbours {
    /// Logs in the users `0..count`, and connects each to one member.
    pub fn new(count: u32, members: &[Target]) -> io::Result<Neighbours> {
        let log_in = || -> io::Result<Vec<Target>> {
            (0..count)
                .zip(members.iter().cycle())
                .map(|(n, member)| users::log_in(member, &n.to_string()))
                .collect()
        };
        let idle_tokens = log_in()?;
        let mut driver = Driver::connect_each(log_in()?.iter())?;

        let now = Instant::now();
        let tenant = |(number, connection): (u32, &mut Connection)| Tenant {
            number,
            step: Step::Idle,
            since: now + TTL * number / count,
            renewed_at: now,
            watch_stream: connection.open(path::WATCH, number | WATCH),
            watch_id: 0,
            lease: 0,
        };
        let tenants = (0..).zip(&mut driver.connections).map(tenant).collect();
        Ok(Neighbours { driver, tenants, idle_tokens, tally: Tally::default() })
    }

    /// Makes calls until `stop` is set. Then finishes the cycles, and tries the idle tokens.
    pub fn run(&mut self, stop: &AtomicBool) -> io::Result<()> {
        let count = self.tenants.len() as u64;
        let start = Instant::now();
        let (mut made, mut answered, mut last_made) = (0, 0, start);

        loop {
            let (now, is_sending) = (Instant::now(), !stop.load(Relaxed));
            while is_sending && made < count * TENANT_RATE * (now - start).as_millis() as u64 / 1000 {
                let (path, request) = ordinary::call(made % count, made / count);
                self.driver.connections[(made % count) as usize].call(path, &request, PLAIN);
                (made, last_made) = (made + 1, now);
            }
            for (tenant, connection) in self.tenants.iter_mut().zip(&mut self.driver.connections) {
                tenant.tick(now, is_sending, connection, &mut self.tally);
            }

            let has_cycles =
                self.tenants.iter().any(|tenant| !matches!(tenant.step, Step::Idle | Step::Failed));
            if !is_sending && !has_cycles && (answered == made || now >= last_made + PATIENCE) {
                break;
            }
            answered += self.turn()?;
        }

        self.tally.fail("put or get", made - answered);
        for (number, target) in self.idle_tokens.iter().enumerate() {
            self.tally.fail("idle token", u64::from(!users::is_logged_in(target, &number.to_string())?));
        }
        Ok(())
    }

    /// Handles the responses of one turn. Returns the number of puts and gets that have ended.
    fn turn(&mut self) -> io::Result<u64> {
        let mut messages = Vec::new();
        let now = self.driver.turn(TURN, &mut |tag, message| messages.push((tag, message.to_vec())))?;
        let Neighbours { driver: Driver { connections, done, .. }, tenants, tally, .. } = self;

        for (tag, message) in messages {
            let number = (tag & !WATCH) as usize;
            let tenant = &mut tenants[number];
            let next = match tag & WATCH {
                0 => Some(tenant.on_response(&message)?),
                _ => tenant.on_watch(&pb::WatchResponse::decode(&message[..])?, now, tally),
            };
            if let Some(step) = next {
                tenant.go_to(step, &mut connections[number], tally);
            }
        }

        let mut answered = 0;
        for (number, call) in done {
            if call.tag == PLAIN {
                answered += 1;
                tally.fail("put or get", u64::from(!call.ok));
            } else if call.bytes == 0 || call.tag & WATCH != 0 {
                tenants[*number].go_to(Step::Failed, &mut connections[*number], tally);
            }
        }
        Ok(answered)
    }
}
