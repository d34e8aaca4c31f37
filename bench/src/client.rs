//! A client with one connection, whose methods wait for their responses.

use crate::{
    driver::{self, Driver, Request, STALL_TIMEOUT},
    process::Target,
    request::{self, path},
    subject::Subject,
};
use prost::Message;
use proto::etcdserverpb as pb;
use std::{io, thread, time::Duration};

const CALLS_IN_FLIGHT: usize = 16;

/// A method from [`path`], and its request.
pub type Call = (usize, Vec<u8>);

pub struct Client(Driver);

impl Client {
    pub fn connect(subject: &Subject) -> io::Result<Client> {
        Client::connect_to(&subject.target())
    }

    pub fn connect_to(target: &Target) -> io::Result<Client> {
        Driver::connect(target, 1).map(Client)
    }

    /// Makes calls that must all succeed.
    pub fn complete(&mut self, calls: Vec<Call>) -> io::Result<()> {
        let mut calls = calls.into_iter();
        driver::complete(&mut self.0, CALLS_IN_FLIGHT, calls.len() as u64, &mut |body| {
            let (path, request) = calls.next().expect("as many as were counted");
            *body = request;
            Request { path, response_bytes_min: 1 }
        })
    }

    pub fn ask(&mut self, path: usize, request: &[u8]) -> io::Result<Vec<u8>> {
        let mut response = None;
        self.0.connections[0].call_with_response(path, request, 0);
        loop {
            self.0.turn(STALL_TIMEOUT, &mut |_, message| response = Some(message.to_vec()))?;
            if !self.0.done.is_empty() {
                return response.ok_or_else(|| io::Error::other(format!("{} failed", request::PATHS[path])));
            }
        }
    }

    pub fn status(&mut self) -> io::Result<pb::StatusResponse> {
        Ok(pb::StatusResponse::decode(&self.ask(path::STATUS, &[])?[..])?)
    }

    pub fn revision(&mut self) -> io::Result<u64> {
        Ok(self.status()?.header.unwrap_or_default().revision.cast_unsigned())
    }

    /// Waits until the sizes are current. Go counts freed pages only some commits later, and Quorate commits once a second.
    pub fn settle(&mut self) -> io::Result<()> {
        let mut put = Vec::new();
        request::put(0, &mut put);
        for _ in 0..6 {
            self.ask(path::PUT, &put)?;
            thread::sleep(Duration::from_millis(200));
        }
        Ok(())
    }
}
