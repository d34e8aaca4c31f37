//! One member, and clients on links of limited speed. The links charge and report their output as `net/rpc` does.

use call::{
    Budget, CONGESTED_BYTES, CallId, Event, Metadata, OutputCharge, ResponsePart, SENT_REPORT_BYTES,
    SharedBytes,
};
use disk::sim::SimDisk;
use member::reader::ReadJob;
use proto::{Message, method::Rpc};
use server::{
    Config, Server,
    inline::{InlineDriver, single_member_log},
};
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
};
use units::{MemberId, Time};

/// The time that passes in one step.
const STEP_MS: u64 = 10;
/// The most turns that the member has in one step.
const TURNS_PER_STEP: usize = 20;

/// A part of a response that waits in a link.
struct Queued {
    id: CallId,
    left: usize,
    shared: Option<Arc<SharedBytes>>,
}

fn own_bytes<'a>(parts: impl IntoIterator<Item = &'a Queued>) -> usize {
    parts.into_iter().filter(|part| part.shared.is_none()).map(|part| part.left).sum()
}

struct Link {
    bytes_per_ms: usize,
    queue: VecDeque<Queued>,
    /// The parts of the streams whose own windows are closed.
    unread: Vec<Queued>,
    charge: OutputCharge,
    is_congested: bool,
}

/// The output of a call so far. The parts of a message are joined.
#[derive(Default)]
pub struct Output {
    pub messages: Vec<Vec<u8>>,
    pub end: Option<Result<(), String>>,
    incomplete: Vec<u8>,
    remaining: usize,
    unreported: usize,
}

impl Output {
    fn push(&mut self, part: &ResponsePart, bytes: &[u8]) {
        self.remaining = match part {
            ResponsePart::Fail(status) => return self.end = Some(Err(status.message.clone())),
            ResponsePart::Finish => return self.end = Some(Ok(())),
            ResponsePart::Chunk { remaining, .. } => *remaining,
            ResponsePart::Shared(_) => self.remaining - bytes.len(),
            _ if self.remaining > 0 => panic!("{part:?} interrupts a message"),
            ResponsePart::Head { remaining, .. } => *remaining,
            _ => 0,
        };

        self.incomplete.extend_from_slice(bytes);
        if self.remaining == 0 {
            self.messages.push(std::mem::take(&mut self.incomplete));
            self.end =
                matches!(part, ResponsePart::Reply { .. } | ResponsePart::Chunk { .. }).then_some(Ok(()));
        }
    }
}

pub struct Links {
    pub server: Server,
    pub budget: Budget,
    pub outputs: BTreeMap<CallId, Output>,
    /// The most memory that was charged at once.
    pub peak: usize,
    /// While this is set, the jobs of long responses collect in it, as if a reader thread were slow.
    held_jobs: Option<Vec<server::Output>>,
    driver: InlineDriver,
    links: Vec<Link>,
    unread: BTreeSet<CallId>,
    canceled: BTreeSet<CallId>,
}

impl Links {
    pub fn start(budget_bytes: usize) -> Links {
        Links::start_with(budget_bytes, |_| {})
    }

    pub fn start_with(budget_bytes: usize, change: impl FnOnce(&mut Config)) -> Links {
        let committer =
            backend::Committer::open(Arc::new(SimDisk::new()), "db".as_ref(), bolt::Options::default())
                .unwrap();
        let state = state::State::open(committer.reader(), state::Options::default()).unwrap();
        let budget = Budget::new(budget_bytes);
        let mut config = Config { budget: budget.clone(), ..Config::for_tests(MemberId(1), 1) };
        config.api.backlog_bytes_max = 512 << 10;
        change(&mut config);
        Links {
            server: Server::new(config, single_member_log(), state, Time(1)).unwrap(),
            outputs: BTreeMap::new(),
            peak: 0,
            held_jobs: None,
            driver: InlineDriver::new(committer, Time(1)),
            links: Vec::new(),
            unread: BTreeSet::new(),
            canceled: BTreeSet::new(),
            budget,
        }
    }

    pub fn connect(&mut self, bytes_per_ms: usize) -> u64 {
        self.links.push(Link {
            bytes_per_ms,
            queue: VecDeque::new(),
            unread: Vec::new(),
            charge: OutputCharge::new(&self.budget),
            is_congested: false,
        });
        self.links.len() as u64 - 1
    }

    pub fn now(&self) -> Time {
        self.driver.now
    }

    pub fn set_speed(&mut self, connection: u64, bytes_per_ms: usize) {
        self.links[connection as usize].bytes_per_ms = bytes_per_ms;
    }

    pub fn call(&mut self, connection: u64, rpc: Rpc, request: &impl Message) -> CallId {
        self.call_with(Metadata::default(), connection, rpc, request)
    }

    pub fn call_with(
        &mut self,
        metadata: Metadata,
        connection: u64,
        rpc: Rpc,
        request: &impl Message,
    ) -> CallId {
        self.call_as(CallId { connection, stream: self.outputs.len() as u32 }, metadata, rpc, request)
    }

    pub fn call_as(&mut self, id: CallId, metadata: Metadata, rpc: Rpc, request: &impl Message) -> CallId {
        let method = rpc as usize;
        let body = request.encode_to_vec().into();
        self.driver.client_events.extend(match rpc {
            Rpc::Watch | Rpc::LeaseKeepAlive => {
                vec![Event::Open { id, method, metadata }, Event::Message { id, body }]
            }
            _ => vec![Event::Call { id, method, metadata, body }],
        });
        self.outputs.insert(id, Output::default());
        id
    }

    /// Sends another request on a stream.
    pub fn send(&mut self, id: CallId, request: &impl Message) {
        self.driver.client_events.push(Event::Message { id, body: request.encode_to_vec().into() });
    }

    /// Closes one stream's window for good.
    pub fn leave_unread(&mut self, id: CallId) {
        self.unread.insert(id);
    }

    pub fn hold_jobs(&mut self) {
        self.held_jobs = Some(Vec::new());
    }

    pub fn release_jobs(&mut self) {
        self.driver.outputs.extend(self.held_jobs.take().unwrap_or_default());
    }

    /// Like the network, the link drops the rest of the response, and reports nothing more about it.
    pub fn cancel(&mut self, id: CallId) {
        self.canceled.insert(id);
        self.links[id.connection as usize].queue.retain(|queued| queued.id != id);
        self.driver.client_events.push(Event::Closed { id });
    }

    /// Waits for the end of a call, for at most `ms` of simulated time.
    #[track_caller]
    pub fn finish<M: Message + Default>(&mut self, id: CallId, ms: u64) -> Result<Vec<M>, String> {
        for _ in 0..=ms / STEP_MS {
            if let Some(end) = self.outputs[&id].end.clone() {
                return end.map(|()| self.messages(id));
            }
            self.run(STEP_MS);
        }
        panic!("{id:?} has not ended after {ms} ms");
    }

    pub fn messages<M: Message + Default>(&self, id: CallId) -> Vec<M> {
        self.outputs[&id].messages.iter().map(|message| M::decode(&message[..]).unwrap()).collect()
    }

    /// Lets time pass. The member has a turn only if it has input or has asked for one.
    pub fn run(&mut self, ms: u64) {
        for _ in 0..ms / STEP_MS {
            self.driver.now += STEP_MS;
            self.transmit();
            if self.driver.now.0 % 1000 < STEP_MS {
                self.links.iter_mut().for_each(|link| link.charge.begin_interval());
            }

            for _ in 0..TURNS_PER_STEP {
                self.report();
                let has_input = !self.driver.client_events.is_empty() || !self.driver.job_results.is_empty();
                if !has_input && self.server.wake_at() > self.driver.now {
                    break;
                }
                self.turn();
            }
        }
    }

    fn turn(&mut self) {
        self.server.turn(&mut self.driver).unwrap();
        if let Some(held) = &mut self.held_jobs {
            held.extend(self.driver.outputs.extract_if(.., |output| {
                matches!(output, server::Output::Read(ReadJob::Range { .. } | ReadJob::Chunk { .. }))
            }));
        }
        self.driver.run_jobs().unwrap();
        self.driver.responses.drain(|id, part, message| {
            if self.canceled.contains(&id) {
                return;
            }
            let shared = if let ResponsePart::Shared(bytes) = &part { Some(bytes.clone()) } else { None };
            let bytes = shared.as_ref().map_or(message, |bytes| bytes);
            self.outputs.get_mut(&id).unwrap().push(&part, bytes);

            let link = &mut self.links[id.connection as usize];
            let queued = Queued { id, left: bytes.len(), shared };
            if self.unread.contains(&id) { link.unread.push(queued) } else { link.queue.push_back(queued) }
        });
    }

    fn transmit(&mut self) {
        for link in &mut self.links {
            let mut allowed = link.bytes_per_ms * STEP_MS as usize;
            while allowed > 0
                && let Some(Queued { id, left, .. }) = link.queue.front_mut()
            {
                let bytes = allowed.min(*left);
                allowed -= bytes;
                *left -= bytes;

                let unreported = &mut self.outputs.get_mut(id).unwrap().unreported;
                *unreported += bytes;
                if *unreported >= SENT_REPORT_BYTES {
                    self.driver
                        .client_events
                        .push(Event::Sent { id: *id, bytes: std::mem::take(unreported) });
                }
                if *left == 0 {
                    link.queue.pop_front();
                }
            }
        }
    }

    fn report(&mut self) {
        for (connection, link) in (0..).zip(&mut self.links) {
            let sendable = own_bytes(&link.queue);
            link.charge.set(sendable + own_bytes(&link.unread));

            let is_congested = sendable > CONGESTED_BYTES;
            if std::mem::replace(&mut link.is_congested, is_congested) != is_congested {
                let id = CallId { connection, stream: 0 };
                self.driver.client_events.push(Event::Congestion { id, is_congested });
            }
        }
        self.peak = self.peak.max(self.budget.used());
    }
}
