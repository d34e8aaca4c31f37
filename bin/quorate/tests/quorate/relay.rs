//! Stands between a tool and a member, and loses the responses to chosen requests.

use std::{
    io::{Read as _, Write as _},
    net::Shutdown,
    os::unix::net::{UnixListener, UnixStream},
    path::Path,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
    thread,
};

use kit::wait;

pub const ENDPOINT: &str = "unix://localhost:3";

#[derive(Clone, Default)]
pub struct Relay {
    markers: Arc<Mutex<Vec<Vec<u8>>>>,
    /// The tool's connections that get no more responses.
    muted: Arc<Mutex<Vec<UnixStream>>>,
}

impl Relay {
    /// `socket` is the member's, in `dir`.
    pub fn start(dir: &Path, socket: &str) -> Relay {
        let listener = UnixListener::bind(dir.join("localhost:3")).expect("a socket");
        let socket = dir.join(socket);
        let relay = Relay::default();

        let shared = relay.clone();
        thread::spawn(move || {
            for tool in listener.incoming().map_while(Result::ok) {
                shared.clone().connect(tool, UnixStream::connect(&socket).expect("the member listens"));
            }
        });
        relay
    }

    /// The next connection that sends these bytes gets no more responses.
    pub fn mute_after(&self, marker: &[u8]) {
        self.markers.lock().unwrap().push(marker.to_vec());
    }

    /// Waits until a connection is muted, and returns it.
    pub fn take_muted(&self) -> UnixStream {
        wait::until(|| self.muted.lock().unwrap().pop().ok_or("no marker")).expect("the request")
    }

    /// Breaks the connection that has sent a marker.
    pub fn cut(&self) {
        let _closed_by_the_tool = self.take_muted().shutdown(Shutdown::Both);
    }

    fn connect(self, tool: UnixStream, member: UnixStream) {
        let is_muted = Arc::new(AtomicBool::new(false));
        let has_sent_marker = Arc::clone(&is_muted);
        let handle = clone(&tool);

        forward(clone(&tool), clone(&member), move |bytes| {
            let mut markers = self.markers.lock().unwrap();
            let is_sent = |marker: &Vec<u8>| bytes.windows(marker.len()).any(|part| part == marker);
            if let Some(at) = markers.iter().position(is_sent) {
                markers.remove(at);
                has_sent_marker.store(true, Ordering::SeqCst);
                self.muted.lock().unwrap().push(clone(&handle));
            }
            true
        });
        forward(member, tool, move |_| !is_muted.load(Ordering::SeqCst));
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
        // An HTTP response ends with its connection.
        if passes(&[]) {
            let _closed_already = to.shutdown(Shutdown::Write);
        }
    });
}
