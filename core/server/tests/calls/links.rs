//! One member, and clients on links of limited speed. The links charge and report their output as `net/rpc` does.

use call::{Budget, CONNECTION_BYTES, CallId, Charge, Event, Metadata, Purpose, ResponsePart, Unread};
use disk::sim::SimDisk;
use proto::{Message, method::Rpc};
use server::{
    Config, Server,
    inline::{InlineDriver, single_member_log},
};
use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

/// The time that passes in one step.
const STEP_MS: u64 = 10;
/// The most turns that the member has in one step.
const TURNS_PER_STEP: usize = 20;

#[derive(Default)]
struct Link {
    bytes_per_ms: usize,
    queue: VecDeque<(CallId, usize)>,
    bytes: usize,
    reported: Unread,
}

/// The output of a call so far. The chunks of a unary response are joined.
#[derive(Default)]
pub struct Output {
    pub messages: Vec<Vec<u8>>,
    pub end: Option<Result<(), String>>,
}

pub struct Links {
    pub server: Server,
    pub budget: Budget,
    pub outputs: BTreeMap<CallId, Output>,
    /// The most memory that was charged at once.
    pub peak: usize,
    driver: InlineDriver,
    links: Vec<Link>,
    unsent: Charge,
    overhang: Charge,
}

impl Links {
    pub fn start(budget_bytes: usize) -> Links {
        let committer =
            backend::Committer::open(Arc::new(SimDisk::new()), "db".as_ref(), bolt::Options::default())
                .unwrap();
        let state = state::State::open(committer.reader(), state::Options::default()).unwrap();
        let budget = Budget::new(budget_bytes);
        let mut config = Config { budget: budget.clone(), ..Config::for_tests(1, 1) };
        config.api.backlog_bytes_max = 512 << 10;
        Links {
            server: Server::new(config, single_member_log(), state, 1).unwrap(),
            outputs: BTreeMap::new(),
            peak: 0,
            driver: InlineDriver::new(committer, 1),
            links: Vec::new(),
            unsent: budget.charge_for(Purpose::Responses, 0),
            overhang: budget.charge_for(Purpose::Overhang, 0),
            budget,
        }
    }

    pub fn connect(&mut self, bytes_per_ms: usize) -> u64 {
        self.links.push(Link { bytes_per_ms, ..Link::default() });
        self.links.len() as u64 - 1
    }

    pub fn set_speed(&mut self, connection: u64, bytes_per_ms: usize) {
        self.links[connection as usize].bytes_per_ms = bytes_per_ms;
    }

    pub fn call(&mut self, connection: u64, rpc: Rpc, request: &impl Message) -> CallId {
        let id = CallId { connection, stream: self.outputs.len() as u32 };
        let (method, metadata, body) = (rpc as usize, Metadata::default(), request.encode_to_vec().into());
        self.driver.client_events.extend(match rpc {
            Rpc::Watch => vec![Event::Open { id, method, metadata }, Event::Message { id, body }],
            _ => vec![Event::Call { id, method, metadata, body }],
        });
        self.outputs.insert(id, Output::default());
        id
    }

    pub fn cancel(&mut self, id: CallId) {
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
            self.driver.now_ms += STEP_MS;
            self.transmit();
            for _ in 0..TURNS_PER_STEP {
                self.report();
                let has_input = !self.driver.client_events.is_empty() || !self.driver.job_results.is_empty();
                if !has_input && self.server.wake_ms() > self.driver.now_ms {
                    break;
                }
                self.turn();
            }
        }
    }

    fn turn(&mut self) {
        self.server.turn(&mut self.driver).unwrap();
        self.driver.run_jobs().unwrap();
        self.driver.responses.drain(|id, part, message| {
            let link = &mut self.links[id.connection as usize];
            link.queue.push_back((id, message.len()));
            link.bytes += message.len();
            let output = self.outputs.get_mut(&id).unwrap();
            match (&part, output.messages.last_mut()) {
                (ResponsePart::Chunk { .. }, Some(first)) => first.extend_from_slice(message),
                (ResponsePart::Finish | ResponsePart::Fail(_), _) => {}
                _ => output.messages.push(message.to_vec()),
            }
            output.end = match part {
                ResponsePart::Fail(status) => Some(Err(status.message)),
                ResponsePart::Message { .. } | ResponsePart::Chunk { remaining: 1.., .. } => None,
                _ => Some(Ok(())),
            };
        });
    }

    fn transmit(&mut self) {
        for link in &mut self.links {
            let mut allowed = link.bytes_per_ms * STEP_MS as usize;
            while allowed > 0
                && let Some((id, left)) = link.queue.pop_front()
            {
                let bytes = left.min(allowed);
                allowed -= bytes;
                link.bytes -= bytes;
                self.driver.client_events.push(Event::Sent { id, bytes });
                if bytes < left {
                    link.queue.push_front((id, left - bytes));
                }
            }
        }
    }

    fn report(&mut self) {
        self.unsent.set(self.links.iter().map(|link| link.bytes.min(CONNECTION_BYTES)).sum());
        self.overhang.set(self.links.iter().map(|link| link.bytes.saturating_sub(CONNECTION_BYTES)).sum());
        self.peak = self.peak.max(self.budget.used());
        for (connection, link) in (0..).zip(&mut self.links) {
            let amount = match link.bytes {
                0 => Unread::Nothing,
                bytes if bytes <= 1 << 20 => Unread::Little,
                _ => Unread::Much,
            };
            if std::mem::replace(&mut link.reported, amount) != amount {
                self.driver
                    .client_events
                    .push(Event::Unread { id: CallId { connection, stream: 0 }, amount });
            }
        }
    }
}
