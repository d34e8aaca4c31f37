//! Sends the main loop's requests to other members. Tries the URLs in order until one responds, with any status.

use super::{
    context::{Context, Task},
    outgoing::{Exchange, ExchangeError, PendingRequest, Purpose},
};
use crate::{Event, REQUESTS_MAX, ReceivedResponse, Request, RequestError, endpoint::Endpoint};
use bytes::BytesMut;
use link::http1::{Framing, put_request};
use std::fmt::Write;

#[derive(Default)]
pub(super) struct Requests {
    in_flight: usize,
}

impl Requests {
    pub(super) fn start(&mut self, cx: &mut Context, request: Request) {
        if self.in_flight >= REQUESTS_MAX {
            cx.outbox.push(Event::Response { token: request.token, result: Err(RequestError::TooMany) });
            return;
        }

        self.in_flight += 1;
        let pending = PendingRequest { deadline: cx.now + request.timeout, request, urls_tried: 0 };
        self.try_next_url(cx, pending, ExchangeError::Error("no valid urls given".into()));
    }

    /// Sends the request to its next valid URL. Fails the request if no URL or no time is left, or if `last_error` says
    /// that the response was too large.
    fn try_next_url(&mut self, cx: &mut Context, mut pending: PendingRequest, mut last_error: ExchangeError) {
        while let Some(url) = pending.request.urls.get(pending.urls_tried)
            && last_error != ExchangeError::TooLarge
            && cx.now < pending.deadline
        {
            pending.urls_tried += 1;
            let endpoint = match Endpoint::parse(url) {
                Ok(endpoint) => endpoint,
                Err(error) => {
                    last_error = ExchangeError::Error(error);
                    continue;
                }
            };

            cx.queue(Task::Exchange(Exchange {
                request: encode(&pending, &endpoint).freeze(),
                endpoint,
                response_bytes_max: pending.request.response_bytes_max,
                deadline: pending.deadline,
                uses_read_timeout: false,
                purpose: Purpose::Request(Box::new(pending)),
            }));
            return;
        }

        if cx.now >= pending.deadline {
            last_error = ExchangeError::TimedOut;
        }
        self.finish(cx, pending.request.token, Err(last_error.into()));
    }

    pub(super) fn on_result(
        &mut self,
        cx: &mut Context,
        pending: PendingRequest,
        result: Result<ReceivedResponse, ExchangeError>,
    ) {
        match result {
            Ok(response) => self.finish(cx, pending.request.token, Ok(response)),
            Err(error) => self.try_next_url(cx, pending, error),
        }
    }

    fn finish(&mut self, cx: &mut Context, token: u64, result: Result<ReceivedResponse, RequestError>) {
        self.in_flight -= 1;
        cx.outbox.push(Event::Response { token, result });
    }
}

fn encode(pending: &PendingRequest, endpoint: &Endpoint) -> BytesMut {
    let Request { method, path, headers, body, .. } = &pending.request;
    let mut lines = String::new();
    for (name, value) in headers {
        // A line break in a value would begin another header.
        let value: String = value.chars().filter(|letter| !matches!(letter, '\r' | '\n')).collect();
        let _ = write!(lines, "{name}: {value}\r\n");
    }

    let mut out = BytesMut::new();
    put_request(&mut out, method, path, endpoint.authority(), &[&lines], Framing::Length(body.len() as u64));
    out.extend_from_slice(body);
    out
}
