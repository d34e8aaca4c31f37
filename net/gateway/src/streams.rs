//! Charges the streaming calls that arrive over HTTP/1.1 to the memory budget. Over HTTP/2, their connection does that.
//!
//! Each of these calls has a connection of its own, so all those of one host count as one client's.

use call::{Budget, CallId, Charge, JSON_STREAM_BYTES, Metadata, Purpose, Status};
use std::{collections::BTreeMap, net::IpAddr};

/// A client's address; `None` for a Unix socket.
type Host = Option<IpAddr>;

#[derive(Debug, Default)]
pub(crate) struct Streams {
    open: BTreeMap<CallId, (Host, Charge)>,
    bytes_by_host: BTreeMap<Host, usize>,
}

impl Streams {
    pub(crate) fn open(&mut self, id: CallId, metadata: &Metadata, budget: &Budget) -> Result<(), Status> {
        let host = metadata.peer.map(|peer| peer.ip());
        let bytes = JSON_STREAM_BYTES + metadata.headers.bytes();
        let host_bytes = self.bytes_by_host.get(&host).unwrap_or(&0) + bytes;
        if !budget.admits_stream(host_bytes) {
            return Err(Status::too_many_streams());
        }

        self.bytes_by_host.insert(host, host_bytes);
        self.open.insert(id, (host, budget.charge_for(Purpose::Streams, bytes)));
        Ok(())
    }

    /// Releases the charge of a call, if it has one.
    pub(crate) fn close(&mut self, id: CallId) {
        let Some((host, charge)) = self.open.remove(&id) else { return };
        let bytes = self.bytes_by_host.get_mut(&host).expect("the host has an open stream");
        *bytes -= charge.bytes();
        if *bytes == 0 {
            self.bytes_by_host.remove(&host);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_that_leaks_streams_is_refused_alone() {
        let from =
            |host, port| Metadata { peer: Some(([10, 0, 0, host], port).into()), ..Metadata::default() };
        let budget = Budget::new(8 << 20);
        let mut streams = Streams::default();
        let id = |port: u16| CallId { connection: port.into(), stream: CallId::JSON_STREAM };
        let admitted =
            (1..u16::MAX).take_while(|port| streams.open(id(*port), &from(1, *port), &budget).is_ok());
        assert_eq!(admitted.count(), (6 << 20) / JSON_STREAM_BYTES);

        streams.open(id(0), &from(2, 1), &budget).expect("another host");
        (0..u16::MAX).for_each(|port| streams.close(id(port)));
        assert_eq!((budget.used(), streams.bytes_by_host.len()), (0, 0));
    }
}
