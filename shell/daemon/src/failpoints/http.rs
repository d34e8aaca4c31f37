//! gofail's HTTP protocol, which reads, arms and disarms failpoints.

use super::points::{self, FailpointError};
use bytes::BytesMut;
use call::{HttpRequest, http::plain};
use link::http1::{Body, ResponseMode, put_response, request_head};
use std::{
    io::{self, Read, Write},
    net::TcpStream,
    thread,
};

/// Limit on a request body. Failpoint terms are short.
const BODY_BYTES_MAX: usize = 64 << 10;

pub fn start(address: &str) -> io::Result<()> {
    let listener = link::bind_host_port(address)?;
    listener.set_nonblocking(false)?;

    let accept = move || {
        for socket in listener.incoming().flatten() {
            // A thread per connection is enough: a test opens one or two.
            let _ = thread::Builder::new().name("failpoints".into()).spawn(move || serve(&socket));
        }
    };
    thread::Builder::new().name("failpoints".into()).spawn(accept).map(drop)
}

/// Serves the requests of one connection in order, until it closes or fails.
fn serve(mut socket: &TcpStream) -> Option<()> {
    let mut input = BytesMut::new();
    loop {
        let HttpRequest { method, path, body, .. } = request(socket, &mut input)?;

        // Hold this guard until the response is written, so that a `panic` failpoint cannot end the process first.
        let _alive = points::keep_alive();
        let (status, text) = respond(&method, path.trim_start_matches('/'), std::str::from_utf8(&body).ok()?);
        let mut output = BytesMut::new();
        put_response(&mut output, &plain(status, "text/plain; charset=utf-8", text), ResponseMode::default());
        socket.write_all(&output).ok()?;
    }
}

fn request(mut socket: &TcpStream, input: &mut BytesMut) -> Option<HttpRequest> {
    let mut read = |input: &mut BytesMut| {
        let mut bytes = [0; 4096];
        let length = socket.read(&mut bytes).ok().filter(|length| *length > 0)?;
        input.extend_from_slice(&bytes[..length]);
        Some(())
    };

    let head = loop {
        match request_head(input).ok()? {
            Some(head) => break head,
            None => read(input)?,
        }
    };

    let mut rest = Body::new(head.framing);
    let mut body = BytesMut::new();
    loop {
        rest.advance(input, &mut body).ok()?;
        if rest.is_done() {
            return Some(head.into_request(body.freeze()));
        }
        if body.len() > BODY_BYTES_MAX {
            return None;
        }
        read(input)?;
    }
}

fn respond(method: &str, name: &str, body: &str) -> (u16, String) {
    match method {
        "PUT" => {
            let several = name.eq_ignore_ascii_case("failpoints");
            let armed = if several {
                points::arm_all(body)
            } else {
                points::arm(name, body).map_err(|e| e.to_string())
            };
            match armed {
                Ok(()) => (204, String::new()),
                Err(error) => (400, format!("fail to set failpoint: {error}\n")),
            }
        }
        "GET" if name.is_empty() => (200, points::list()),
        "GET" => match name.strip_suffix("/count") {
            Some(name) => match points::status(name) {
                Ok((_, count)) => (200, count.to_string()),
                Err(error @ FailpointError::Unknown) => (404, format!("failed to GET: {error}\n")),
                Err(error) => (500, format!("failed to GET: {error}\n")),
            },
            None => match points::status(name) {
                Ok((terms, _)) => (200, terms + "\n"),
                Err(error) => (404, format!("failed to GET: {error}\n\n")),
            },
        },
        "DELETE" => match points::disarm(name) {
            Ok(()) => (204, String::new()),
            Err(error) => (400, format!("failed to delete failpoint {error}\n")),
        },
        _ => (405, "Method not allowed\n".to_owned()),
    }
}
