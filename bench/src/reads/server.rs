//! One single-member cluster of `bench reads`: its writes, its restarts and its measured lists.

use super::{
    check::Check,
    objects::{self, Objects, RANGE},
    plan::{Method, Read},
};
use crate::{
    disk,
    driver::{self, Driver, Request},
    process::{self, Setup, Target},
    request::{self, path},
    response::field,
    subject::Subject,
};
use prost::Message;
use proto::etcdserverpb::{
    self as pb,
    range_request::{SortOrder, SortTarget},
    request_op,
};
use std::{io, time::Duration};

/// The puts in one transaction. With single puts, Go etcd's filling would take most of the run.
const PUTS_PER_TXN: usize = 10;
/// The transactions in flight. They share the log's syncs, and stay below 100 MB with the largest values.
const TXNS_IN_FLIGHT: usize = 64;
/// The longest wait for a start or a response. A start or a compaction of several GB takes minutes on a slow disk.
const TIMEOUT: Duration = Duration::from_secs(600);

pub struct Server {
    subject: Subject,
    /// The revisions after the last round of writes, and before it.
    revision: u64,
    old_revision: u64,
}

impl Server {
    pub fn start(setup: &Setup) -> io::Result<Server> {
        let subject = Subject::new(setup, |member, target| driver::wait_for_read(member, target, TIMEOUT))?;
        Ok(Server { subject, revision: 0, old_revision: 0 })
    }

    pub fn restart(&mut self) -> io::Result<()> {
        self.subject.cluster.stop_all()?;
        self.subject.start_again()
    }

    pub fn pid(&self) -> io::Result<u32> {
        self.subject.pid()
    }

    pub fn bytes_in_use(&self) -> io::Result<f64> {
        let metrics = self.subject.leader().metrics()?;
        Ok(metrics.value("etcd_mvcc_db_total_size_in_use_in_bytes").unwrap_or(f64::NAN))
    }

    /// The member's port serves clients both with and without TLS.
    fn connect(&self, uses_tls: bool) -> io::Result<Driver> {
        let secure = self.subject.target();
        let target = if uses_tls { secure } else { Target { connector: None, ..secure } };
        let mut driver = Driver::connect(&target, 1)?;
        driver.stall_timeout = TIMEOUT;
        Ok(driver)
    }

    /// Puts the current values of the keys in `numbers`.
    pub fn write(&mut self, objects: &Objects, numbers: &[usize]) -> io::Result<()> {
        let put = |&number: &usize| {
            let value = objects.value(number, objects.versions[number]);
            let put = pb::PutRequest { key: objects::key(number).into(), value, ..Default::default() };
            pb::RequestOp { request: Some(request_op::Request::RequestPut(put)) }
        };

        let mut txns = numbers.chunks(PUTS_PER_TXN);
        driver::complete(&mut self.connect(false)?, TXNS_IN_FLIGHT, txns.len() as u64, &mut |body| {
            let success = txns.next().expect("as many as were counted").iter().map(put).collect();
            *body = pb::TxnRequest { success, ..Default::default() }.encode_to_vec();
            Request { path: path::TXN, response_bytes_min: 1 }
        })?;

        self.old_revision = self.revision;
        self.revision = driver::read_revision(&self.subject.target())?;
        Ok(())
    }

    /// Removes the history before the old revision, and waits until that is done.
    pub fn compact(&self) -> io::Result<()> {
        driver::complete(&mut self.connect(false)?, 1, 1, &mut |body| {
            request::compact(self.old_revision, body);
            Request { path: path::COMPACT, response_bytes_min: 1 }
        })
    }

    /// Lists all keys and checks them. Returns the server's CPU time, including the work that the list leaves behind.
    pub fn list(&self, read: Read, objects: &Objects) -> io::Result<Duration> {
        disk::read_into_cache(&self.subject.leader().data.join("member/snap/db"))?;

        let mut driver = self.connect(read.uses_tls)?;
        driver.connections[0].flush()?;

        let before = process::cpu_time_when_idle(self.pid()?)?;
        receive(&mut driver, read.method, self.request(read), Check::new(objects, read)).map_err(
            |error| {
                io::Error::other(format!(
                    "{}: {}: {error}",
                    self.subject.leader().program.display(),
                    read.name
                ))
            },
        )?;
        Ok(process::cpu_time_when_idle(self.pid()?)? - before)
    }

    fn request(&self, read: Read) -> pb::RangeRequest {
        let mut request =
            pb::RangeRequest { key: RANGE[0].into(), range_end: RANGE[1].into(), ..Default::default() };
        match read.method {
            Method::Pages(limit) => {
                request.limit = limit;
                request.revision = self.revision.cast_signed();
            }
            Method::SortedByValue => {
                request.set_sort_target(SortTarget::Value);
                request.set_sort_order(SortOrder::Ascend);
            }
            Method::Range | Method::Stream => {}
        }

        if read.is_old {
            request.revision = self.old_revision.cast_signed();
        }
        request
    }
}

/// Sends `request` and those for any further pages, and passes the responses to `check`.
fn receive(
    driver: &mut Driver,
    method: Method,
    mut request: pb::RangeRequest,
    mut check: Check,
) -> io::Result<()> {
    // A `RangeStreamResponse` has its `RangeResponse` in field 1.
    let (path, nesting): (usize, &[u64]) =
        if method == Method::Stream { (path::RANGE_STREAM, &[1]) } else { (path::RANGE, &[]) };

    loop {
        let mut outcome = Ok(());
        driver.connections[0].call_with_response(path, &request.encode_to_vec(), 0);
        driver.done.clear();
        while driver.done.is_empty() && outcome.is_ok() {
            driver.turn(TIMEOUT, &mut |_, message| {
                if outcome.is_ok() {
                    outcome = check.response(field(message, nesting).bytes);
                }
            })?;
        }

        if !outcome.and_then(|()| check.end_request()).map_err(io::Error::other)? {
            return Ok(());
        }
        request.key = (objects::key(check.received - 1) + "\0").into();
    }
}
