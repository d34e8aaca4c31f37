//! Stands between a tool and the member, and loses the response to one request.

use std::{
    io::{Read as _, Write as _},
    net::Shutdown,
    os::unix::net::{UnixListener, UnixStream},
    path::Path,
    sync::{Arc, OnceLock},
    thread,
};

use kit::wait;

use super::fixture::SOCKET;

pub const ENDPOINT: &str = "unix://localhost:3";

/// Holds the tool's first connection, once a request on it has contained the marker. It gets no more responses.
pub struct Relay(Arc<OnceLock<UnixStream>>);

impl Relay {
    pub fn start(dir: &Path, marker: &'static [u8]) -> Relay {
        let listener = UnixListener::bind(dir.join("localhost:3")).expect("a socket");
        let socket = dir.join(SOCKET);
        let relay = Relay(Arc::default());
        let mut first = Some(Arc::clone(&relay.0));
        thread::spawn(move || {
            for tool in listener.incoming().map_while(Result::ok) {
                let member = UnixStream::connect(&socket).expect("the member listens");
                let is_first = first.is_some();
                let muted = first.take().unwrap_or_default();
                let seen = Arc::clone(&muted);
                let handle = clone(&tool);
                let mut requests = Vec::new();
                forward(clone(&tool), clone(&member), move |bytes| {
                    requests.extend_from_slice(bytes);
                    if is_first && requests.windows(marker.len()).any(|part| part == marker) {
                        seen.get_or_init(|| clone(&handle));
                    }
                    true
                });
                forward(member, tool, move |_| muted.get().is_none());
            }
        });
        relay
    }

    /// Breaks the connection that has sent the marker.
    pub fn cut(&self) {
        let tool = wait::until(|| self.0.get().ok_or("no marker")).expect("the request");
        tool.shutdown(Shutdown::Both).expect("it is open");
    }
}

fn clone(stream: &UnixStream) -> UnixStream {
    stream.try_clone().expect("a file descriptor")
}

fn forward(mut from: UnixStream, mut to: UnixStream, mut passes: impl FnMut(&[u8]) -> bool + Send + 'static) {
    thread::spawn(move || {
        let mut buffer = vec![0; 1 << 16];
        while let Ok(length @ 1..) = from.read(&mut buffer) {
            if passes(&buffer[..length]) && to.write_all(&buffer[..length]).is_err() {
                break;
            }
        }
    });
}
