//! The client of a load: sends many requests in batches, and waits until the member has released them all.

use crate::{
    http2::{self, Connection, DATA, END_STREAM, HEADERS, INITIAL_WINDOW_SIZE},
    target::Target,
};
use kit::http::Endpoint;
use proto::{
    Message,
    etcdserverpb::{WatchCreateRequest, WatchRequest, watch_request::RequestUnion},
};
use std::{
    io,
    net::SocketAddr,
    thread,
    time::{Duration, Instant},
};
use tls::Versions;

pub const WATCH: &str = "/etcdserverpb.Watch/Watch";
/// The client's first stream, a watch stream. The member releases it last when the connection closes.
const WATCH_STREAM: u32 = 1;
/// The number of requests that are in flight together.
const BATCH: usize = 500;
const RELEASE_MAX: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(100);

pub struct Client {
    pub connection: Connection,
    address: SocketAddr,
}

impl Client {
    /// Connects with the certificate that the probe uses too.
    pub fn connect(target: &Target, leader: usize) -> io::Result<Client> {
        let address = target.client(leader);
        let connector = target.identity().connector(Versions::default()).map_err(io::Error::other)?;
        let mut connection = Connection::secure(address, &connector)?;
        // The connection credits one stream with the bytes of all, which would overflow the largest window.
        connection.send(&http2::settings(&[(INITIAL_WINDOW_SIZE, 1 << 30)]))?;
        let stream = connection.stream();
        connection.send(&http2::headers(stream, WATCH, 0))?;
        let mut client = Client { connection, address };
        let create = WatchCreateRequest { key: "unused".into(), ..Default::default() };
        client.watch(0..1, |_| RequestUnion::CreateRequest(create.clone()))?;
        Ok(client)
    }

    /// Sends `frames(connection, n)` for each `n`, and waits until the member has handled them.
    pub fn send_all(
        &mut self,
        numbers: std::ops::Range<usize>,
        mut frames: impl FnMut(&mut Connection, usize) -> Vec<u8>,
    ) -> io::Result<()> {
        for first in numbers.clone().step_by(BATCH) {
            let batch = first..numbers.end.min(first + BATCH);
            let bytes: Vec<u8> = batch.flat_map(|n| frames(&mut self.connection, n)).collect();
            self.connection.send(&bytes)?;
            call(&mut self.connection, "/grpc.health.v1.Health/Check", &())?;
        }
        Ok(())
    }

    /// Sends a request on the watch stream for each number.
    pub fn watch(
        &mut self,
        numbers: std::ops::Range<usize>,
        request: impl Fn(usize) -> RequestUnion,
    ) -> io::Result<()> {
        self.send_all(numbers, |_, n| {
            http2::message(WATCH_STREAM, &WatchRequest { request_union: Some(request(n)) }.encode_to_vec(), 0)
        })
    }

    /// Makes `count` unary calls, all of which must succeed.
    pub fn call_all<M: Message>(
        &mut self,
        path: &str,
        count: usize,
        request: impl Fn(usize) -> M,
    ) -> io::Result<()> {
        for first in (0..count).step_by(BATCH) {
            let batch = first..count.min(first + BATCH);
            let frames = batch.clone().flat_map(|n| start(&mut self.connection, path, &request(n)));
            let bytes: Vec<u8> = frames.collect();
            self.connection.send(&bytes)?;
            let mut ended = 0;
            let mut answered = 0;
            while ended < batch.len() {
                let frame = self.connection.frame()?;
                answered += usize::from(frame.kind == DATA);
                ended += usize::from(frame.kind == HEADERS && frame.flags & END_STREAM != 0);
            }
            if answered < ended {
                return Err(io::Error::other(format!("{path} was refused")));
            }
        }
        Ok(())
    }

    /// Closes the connection, and waits until the member has no watcher left.
    pub fn disconnect(self) -> io::Result<()> {
        if !has_watchers(self.address)? {
            return Err(io::Error::other("the watch stream has ended early"));
        }
        if metric(self.address, "quorate_client_memory_refused_watchers_total")? != Some(0.0) {
            return Err(io::Error::other(
                "the member has refused watchers; the loads need a host with 16 GiB",
            ));
        }
        drop(self.connection);
        let until = Instant::now() + RELEASE_MAX;
        while Instant::now() < until {
            thread::sleep(POLL);
            if !has_watchers(self.address)? {
                return Ok(());
            }
        }
        Err(io::Error::other("the member keeps the watchers of a closed connection"))
    }
}

fn has_watchers(address: SocketAddr) -> io::Result<bool> {
    Ok(metric(address, "etcd_debugging_mvcc_watcher_total")? != Some(0.0))
}

fn metric(address: SocketAddr, name: &str) -> io::Result<Option<f64>> {
    Ok(Endpoint::new(address).metrics()?.value(name))
}

/// Returns the frames of a new call with one request.
pub fn start(connection: &mut Connection, path: &str, request: &impl Message) -> Vec<u8> {
    let stream = connection.stream();
    [http2::headers(stream, path, 0), http2::message(stream, &request.encode_to_vec(), END_STREAM)].concat()
}

/// Makes a unary call, which must succeed.
pub fn call(connection: &mut Connection, path: &str, request: &impl Message) -> io::Result<()> {
    let response = connection.call(path, &request.encode_to_vec())?;
    response.map(drop).ok_or_else(|| io::Error::other(format!("{path} was refused")))
}
