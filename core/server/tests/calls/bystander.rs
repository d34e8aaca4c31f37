//! A client that reads its responses is served in time, whatever its neighbours do. All times are simulated.
//!
//! The server never sees half a request, so `net/rpc` tests that neighbour.

use crate::{
    links::Links,
    memory::{FAST, SLOW, WRITER, fill, list, start},
};
use call::CallId;
use proto::{
    Message,
    etcdserverpb::{self as pb, watch_request::RequestUnion},
    method::Rpc,
    v3lockpb::{LockRequest, LockResponse, UnlockRequest},
};

/// The longest time that a call of the bystander may take, in milliseconds.
const BOUND_MS: u64 = 100;

#[derive(Clone, Copy, Debug)]
enum Neighbour {
    FrozenOnOneKey,
    FrozenOnOwnKeys,
    Slow,
    Resuming,
    DeletingWatchedPrefix,
    UnreadStreams,
    UnreadStreamsBesideBystander,
}

const NEIGHBOURS: [Neighbour; 7] = [
    Neighbour::FrozenOnOneKey,
    Neighbour::FrozenOnOwnKeys,
    Neighbour::Slow,
    Neighbour::Resuming,
    Neighbour::DeletingWatchedPrefix,
    Neighbour::UnreadStreams,
    Neighbour::UnreadStreamsBesideBystander,
];

struct Scene {
    links: Links,
    /// The bystander's connection.
    connection: u64,
    neighbours: Vec<Neighbour>,
    /// A client resumes its watch from the first revision in each step.
    has_fleet: bool,
}

impl Scene {
    fn new(budget_bytes: usize) -> Scene {
        let mut links = start(budget_bytes);
        fill(&mut links, "page", 100, 1000);
        let connection = links.connect(FAST);
        Scene { links, connection, neighbours: Vec::new(), has_fleet: false }
    }

    fn watch(&mut self, connection: u64, prefix: &str, start_revision: i64) -> CallId {
        let pb::RangeRequest { key, range_end, .. } = list(prefix);
        let create =
            pb::WatchCreateRequest { key, range_end, start_revision, prev_kv: true, ..Default::default() };
        let request = pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        self.links.call(connection, Rpc::Watch, &request)
    }

    fn add_watchers(&mut self, count: usize, speed: usize, prefix: &str) {
        for _ in 0..count {
            let connection = self.links.connect(speed);
            self.watch(connection, prefix, 0);
        }
    }

    fn add_unread_streams(&mut self, count: usize, connection: u64, prefix: &str) {
        for _ in 0..count {
            let stream = self.watch(connection, prefix, 0);
            self.links.leave_unread(stream);
        }
    }

    fn add(&mut self, neighbour: Neighbour, count: usize, value_bytes: usize) {
        let prefix = format!("neighbour{}", self.neighbours.len());
        self.neighbours.push(neighbour);

        match neighbour {
            Neighbour::FrozenOnOneKey => self.add_watchers(count, 0, &prefix),
            Neighbour::Slow => self.add_watchers(count, SLOW, &prefix),
            Neighbour::UnreadStreams => self.add_unread_streams(count, WRITER, &prefix),
            Neighbour::UnreadStreamsBesideBystander => {
                self.add_unread_streams(count, self.connection, &prefix)
            }
            Neighbour::FrozenOnOwnKeys => {
                for own in (0..count).map(|n| format!("{prefix}/{n}")) {
                    self.add_watchers(1, 0, &own);
                    fill(&mut self.links, &own, 1, value_bytes);
                }
            }
            Neighbour::Resuming => {
                // One scan of this history takes longer than the time between two arrivals.
                (0..30).for_each(|_| fill(&mut self.links, &prefix, 1, 270_000));
                self.has_fleet = true;
            }
            Neighbour::DeletingWatchedPrefix => {
                fill(&mut self.links, &prefix, 2500, 1000);
                [0, SLOW, FAST].into_iter().for_each(|speed| self.add_watchers(2, speed, &prefix));
                let pb::RangeRequest { key, range_end, .. } = list(&prefix);
                self.links.call(
                    WRITER,
                    Rpc::DeleteRange,
                    &pb::DeleteRangeRequest { key, range_end, prev_kv: false },
                );
            }
        }

        (0..2).for_each(|_| fill(&mut self.links, &prefix, 1, value_bytes));
    }

    fn step(&mut self) {
        if self.has_fleet {
            let connection = self.links.connect(FAST);
            self.watch(connection, "quiet", 1);
        }
        self.links.run(10);
    }

    /// Waits for the call's message at `index`.
    #[track_caller]
    fn message<M: Message + Default>(&mut self, call: CallId, index: usize) -> M {
        for _ in 0..BOUND_MS / 10 {
            self.step();
            if let Some(message) = self.links.messages(call).into_iter().nth(index) {
                return message;
            }
        }
        panic!("no response beside {:?}: {:?}", self.neighbours, self.links.outputs[&call].end);
    }

    #[track_caller]
    fn ask<M: Message + Default>(&mut self, rpc: Rpc, request: &impl Message) -> M {
        let call = self.links.call(self.connection, rpc, request);
        self.message(call, 0)
    }

    fn check_keys(&mut self) {
        let from_now = self.watch(self.connection, "own", 0);
        let put =
            pb::PutRequest { key: "own/key".into(), value: vec![1; 10_000].into(), ..Default::default() };
        let revision = self.ask::<pb::PutResponse>(Rpc::Put, &put).header.unwrap().revision;

        assert_eq!(self.ask::<pb::RangeResponse>(Rpc::Range, &list("own")).kvs[0].mod_revision, revision);
        assert_eq!(self.ask::<pb::RangeResponse>(Rpc::Range, &list("page")).kvs.len(), 100);

        let from_revision = self.watch(self.connection, "own", revision);
        for watch in [from_now, from_revision] {
            let response: pb::WatchResponse = self.message(watch, 1);
            assert_eq!(response.events[0].kv.as_ref().unwrap().mod_revision, revision);
            self.links.cancel(watch);
        }
    }

    fn check_lease_and_lock(&mut self) {
        let grant = pb::LeaseGrantRequest { ttl: 60, id: 0 };
        let [first, second] =
            [(); 2].map(|()| self.ask::<pb::LeaseGrantResponse>(Rpc::LeaseGrant, &grant).id);
        let renewal = pb::LeaseKeepAliveRequest { id: first };
        assert_eq!(self.ask::<pb::LeaseKeepAliveResponse>(Rpc::LeaseKeepAlive, &renewal).ttl, 60);

        // Only a lock that has to wait needs a watch.
        let lock = |lease| LockRequest { name: "lock".into(), lease };
        let held: LockResponse = self.ask(Rpc::Lock, &lock(first));
        let waiter = self.links.call(self.connection, Rpc::Lock, &lock(second));
        self.step();
        self.ask::<()>(Rpc::Unlock, &UnlockRequest { key: held.key });

        let held: LockResponse = self.message(waiter, 0);
        self.ask::<()>(Rpc::Unlock, &UnlockRequest { key: held.key });
    }
}

#[test]
fn no_mix_of_neighbours_delays_a_bystander() {
    for seed in 0..sample::size(1, 40) {
        println!("seed {seed}");
        let mut draw = seeded::Rng::new(seed);
        let mut scene = Scene::new(1 << (22 + draw.below(3)));

        let mut neighbours = NEIGHBOURS.to_vec();
        while !neighbours.is_empty() {
            let neighbour = neighbours.swap_remove(draw.below(neighbours.len() as u64) as usize);
            scene.add(neighbour, 20 + draw.below(30) as usize, 100_000 + draw.below(200_000) as usize);
            scene.check_keys();
            scene.check_lease_and_lock();
        }
    }
}
