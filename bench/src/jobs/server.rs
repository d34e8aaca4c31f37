//! A single-member cluster of `bench jobs`, and the jobs that a request to it starts.

use super::meter::{Cost, Meter, TIMEOUT};
use crate::{
    client::Client,
    disk,
    process::{Setup, Target},
    request::{self, path},
    response, subject,
};
use kit::{Layout, Member, Timing};
use prost::Message;
use proto::etcdserverpb as pb;
use std::{fs, io, net::SocketAddr, path::Path};

/// Dropping a server kills its member.
pub struct Server {
    pub member: Member,
    setup: Setup,
}

impl Server {
    /// Describes a member on the data directory `data`. Starts nothing.
    pub fn new(setup: &Setup, data: &Path) -> Server {
        Server::named(setup.clone(), "member", data)
    }

    fn named(setup: Setup, name: &str, data: &Path) -> Server {
        let mut member = Member::on_loopback(&setup.binary, name, data, setup.port);
        member.log = setup.directory.join(format!("jobs-{name}.log"));
        member.timing = Timing::Etcd;
        member.layout = Layout::OfMachine;
        member.flags = [&subject::FLAGS.map(str::to_owned)[..], &setup.flags].concat();
        Server { member, setup }
    }

    pub fn connect(&self) -> io::Result<Client> {
        let address = SocketAddr::from(([127, 0, 0, 1], self.setup.port));
        Client::with_timeout(&Target { address, connector: None, token: None }, TIMEOUT)
    }

    /// Measures the time from the start of the process to its first linearizable read.
    pub fn start(&mut self) -> io::Result<Cost> {
        self.start_until(Meter::start(), false, 1)
    }

    /// Starts the member, and ends the job once a read returns at least `revision`.
    fn start_until(&mut self, mut meter: Meter, is_serializable: bool, revision: u64) -> io::Result<Cost> {
        self.member.start()?;
        meter.include(self.member.pid()?);

        let mut get = Vec::new();
        request::get(0, is_serializable, &mut get);
        let mut connected = None;
        meter.poll(|| {
            if !self.member.is_running() {
                return Err(io::Error::other(format!("a member has exited:\n{}", self.member.tail())));
            }

            // A member that starts may refuse connections and reads.
            let Some(mut client) = connected.take().or_else(|| self.connect().ok()) else { return Ok(false) };
            let Ok(response) = client.ask(path::RANGE, &get) else { return Ok(false) };
            connected = Some(client);
            Ok(response::revision(&response) >= revision)
        })?;

        let cost = meter.finish()?;
        self.member.check_owns_port()?;
        Ok(cost)
    }

    /// Begins the measurement of a job, with an idle member whose database is in the kernel's page cache.
    pub fn start_meter(&self) -> io::Result<Meter> {
        disk::read_into_cache(&self.member.data.join("member/snap/db"))?;
        Meter::start_on(self.member.pid()?)
    }

    fn measure(&self, path: usize, request: &[u8]) -> io::Result<(Cost, Vec<u8>)> {
        let mut client = self.connect()?;
        client.status()?;

        let meter = self.start_meter()?;
        let response = client.ask(path, request)?;
        Ok((meter.finish()?, response))
    }

    pub fn hash(&self) -> io::Result<(Cost, u32)> {
        let (cost, response) = self.measure(path::HASH_KV, &[])?;
        Ok((cost, pb::HashKvResponse::decode(&response[..])?.hash))
    }

    pub fn compact(&self, revision: u64) -> io::Result<Cost> {
        let mut request = Vec::new();
        request::compact(revision, &mut request);
        Ok(self.measure(path::COMPACT, &request)?.0)
    }

    pub fn defragment(&self) -> io::Result<Cost> {
        Ok(self.measure(path::DEFRAGMENT, &[])?.0)
    }

    /// Measures the time from the start of an empty learner in `data` until it serves `revision`, and removes it again.
    pub fn add_learner(&self, data: &Path, revision: u64) -> io::Result<Cost> {
        let setup = Setup { port: self.setup.port + 2, ..self.setup.clone() };
        let mut learner = Server::named(setup, "learner", data);
        learner.member.initial_cluster = vec![self.member.entry(), learner.member.entry()];
        learner.member.flags.push("--initial-cluster-state=existing".into());

        let add = pb::MemberAddRequest { peer_ur_ls: learner.member.peer_urls.clone(), is_learner: true };
        let added = self.connect()?.ask(path::MEMBER_ADD, &add.encode_to_vec())?;
        let id = pb::MemberAddResponse::decode(&added[..])?.member.unwrap_or_default().id;

        let cost = learner.start_until(self.start_meter()?, true, revision)?;
        if !learner.member.metrics()?.matching("snapshot_receive_success").any(|(_, count)| count > 0.0) {
            return Err(io::Error::other("the learner has received no snapshot"));
        }

        drop(learner);
        self.connect()?.ask(path::MEMBER_REMOVE, &pb::MemberRemoveRequest { id }.encode_to_vec())?;
        fs::remove_dir_all(data)?;
        Ok(cost)
    }
}
