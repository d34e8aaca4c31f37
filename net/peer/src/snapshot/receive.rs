//! Receives one snapshot and saves its database atomically.
//!
//! The main loop may refuse the message before the database is read. The database is written to a temporary file, checked,
//! synced and renamed to `<index>.snap.db`. The message is for raft only after the directory is synced. An existing file of
//! that name is kept: it has the same data.

use super::{CHUNK_BYTES, send::index_of, size_text, socket::CancellableSocket};
use crate::{
    CheckResult, DatabaseCheck, DirectorySync,
    blocking::error_text,
    identity::{Identity, hex},
    totals::Counts,
    wire::{FrameError, decode_message},
};
use bytes::BytesMut;
use call::{HttpResponse, http::text_error, peer::SNAPSHOT_UNWANTED};
use link::{
    Blocking,
    http1::{Body, Framing, ResponseMode, put_response},
    remote_text,
};
use proto::{
    Message as _,
    raftpb::{Message, MessageType},
};
use std::{
    fs::{self, File, OpenOptions},
    io::{self, Write},
    net::SocketAddr,
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::AtomicBool,
        mpsc::{SyncSender, sync_channel},
    },
    thread,
    time::{Duration, Instant},
};
use units::{Index, MemberId};

/// Maximum size of the message that precedes the database image, in bytes. The image itself is unlimited.
const MESSAGE_BYTES_MAX: u64 = 64 << 20;
/// Time limit for one read or write. It equals etcd's deadlines on accepted connections.
const IO_TIMEOUT: Duration = Duration::from_secs(5);
/// Time limit for the main loop to pass the message to raft and respond.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(300);
/// The number of names to try for the temporary file.
const NAMES_MAX: u32 = 10_000;

pub(crate) struct Receiver {
    pub(crate) stop: Arc<AtomicBool>,
    /// `None` once the transfer has started.
    pub(crate) stream: Option<Blocking>,
    pub(crate) remote: Option<SocketAddr>,
    /// The member ID in the request's `X-Server-From` header.
    pub(crate) sender: MemberId,
    pub(crate) framing: Framing,
    /// Bytes that the peer thread read after the request head.
    pub(crate) input: BytesMut,
    /// Bytes that the peer thread had not flushed. They are written first.
    pub(crate) output: BytesMut,
    pub(crate) directory: PathBuf,
    pub(crate) sync_directory: DirectorySync,
    pub(crate) make_room: fn(&Path),
    pub(crate) check: DatabaseCheck,
    pub(crate) identity: Arc<Identity>,
    pub(crate) counts: Arc<Counts>,
}

/// A snapshot's message for the main loop, and the channel for the response.
pub(crate) struct Question {
    pub(crate) message: Message,
    /// `None` before the database is read, and set once it is durable.
    pub(crate) checked: Option<CheckResult>,
    pub(crate) responder: SyncSender<HttpResponse>,
}

/// Reads the request body incrementally.
struct BodyReader {
    socket: CancellableSocket,
    input: BytesMut,
    body: Body,
    /// Decoded body bytes that are not consumed yet.
    bytes: BytesMut,
    /// Scratch buffer for socket reads.
    chunk: Vec<u8>,
}

impl BodyReader {
    /// Blocks until more body bytes are available. Returns false at the end of the body.
    fn read_more(&mut self) -> Result<bool, String> {
        let before = self.bytes.len();
        loop {
            self.body.advance(&mut self.input, &mut self.bytes).map_err(|error| error.to_string())?;
            if self.bytes.len() > before {
                return Ok(true);
            }
            if self.body.is_done() {
                return Ok(false);
            }

            match self.socket.read(&mut self.chunk, IO_TIMEOUT)? {
                0 => return Err("unexpected EOF".into()),
                read => self.input.extend_from_slice(&self.chunk[..read]),
            }
        }
    }

    fn message(&mut self) -> Result<Message, String> {
        loop {
            match decode_message(&mut self.bytes, MESSAGE_BYTES_MAX) {
                Ok(Some(message)) => return Ok(message),
                Ok(None) if !self.read_more()? => return Err("unexpected EOF".into()),
                Ok(None) => {}
                Err(
                    error @ (FrameError::TooLarge | FrameError::UnknownType(_) | FrameError::Protobuf(_)),
                ) => {
                    return Err(error.to_string());
                }
            }
        }
    }
}

impl Receiver {
    /// Serves the request, and asks the main loop through `post`. Returns the duration of the request if the
    /// response is 204.
    pub(crate) fn run(mut self, post: impl Fn(Question)) -> Option<Duration> {
        let start = Instant::now();
        let mut incoming = match self.begin() {
            Ok(incoming) => incoming,
            Err(error) => {
                log::warn!("remote-addr" = remote_text(self.remote), error = error; "lost a snapshot's connection");
                self.count(MemberId::NONE, false);
                return None;
            }
        };

        let (counted, response) = match incoming.message() {
            Ok(message) => (self.sender, self.receive(&mut incoming, message, start, post)),
            Err(error) => (MemberId::NONE, self.reject_unreadable(&error)),
        };

        let took = (response.status == 204).then(|| start.elapsed());
        self.count(counted, took.is_some());
        self.respond(incoming, response);
        took
    }

    /// Counts the snapshot as received or failed in the metrics of the member `from`. As in etcd, `from` is 0 if the
    /// message could not be read.
    fn count(&self, from: MemberId, accepted: bool) {
        self.counts.peer(from, |totals| {
            let total =
                if accepted { &mut totals.snapshots_received } else { &mut totals.snapshot_receive_failures };
            *total += 1;
        });
    }

    fn begin(&mut self) -> Result<BodyReader, String> {
        let stream = self.stream.take().expect("it begins once");
        let mut socket = CancellableSocket::new(stream, self.stop.clone())?;
        socket.write_all(&std::mem::take(&mut self.output), IO_TIMEOUT)?;

        Ok(BodyReader {
            socket,
            input: std::mem::take(&mut self.input),
            body: Body::new(self.framing),
            bytes: BytesMut::new(),
            chunk: vec![0; CHUNK_BYTES],
        })
    }

    fn reject_unreadable(&self, error: &str) -> HttpResponse {
        log::warn!(
            "local-member-id":% = hex(self.identity.member_id), "remote-snapshot-sender-id":% = hex(self.sender),
            error = error; "failed to decode Raft message"
        );
        self.counts.malformed_request(self.remote);
        text_error(400, &format!("failed to decode raft message ({error})"))
    }

    /// Validates the message, saves the database and returns the response.
    fn receive(
        &self,
        incoming: &mut BodyReader,
        message: Message,
        start: Instant,
        post: impl Fn(Question),
    ) -> HttpResponse {
        let local = hex(self.identity.member_id);
        let from = self.sender;
        let message_bytes = message.encoded_len() as u64;
        self.counts.peer(from, |totals| totals.received_bytes += message_bytes);

        if message.r#type() != MessageType::MsgSnap {
            log::warn!(
                "local-member-id" = local, "remote-snapshot-sender-id":% = hex(from),
                "message-type" = message.r#type().as_str_name(); "unexpected Raft message type"
            );
            return text_error(400, "wrong raft message type");
        }
        if message.sender() != from {
            log::warn!(
                "local-member-id" = local, "remote-snapshot-sender-id":% = hex(from),
                "from":% = hex(message.sender()); "refused a snapshot in another member's name"
            );
            return text_error(400, "snapshot of another member");
        }

        // Ask the main loop first, so that the database of an unwanted snapshot is not transferred.
        let admission = ask(message.clone(), None, &post);
        if admission.status != 204 {
            return admission;
        }

        self.counts.peer(from, |totals| *totals.snapshots_receiving.get_or_insert_default() += 1);
        let path = saved_path(&self.directory, index_of(&message));
        let response = match self.save(incoming, &message, message_bytes, start) {
            Ok(checked) => ask(message, Some(checked), post),
            Err(response) => response,
        };

        if response.status == SNAPSHOT_UNWANTED
            && let Err(error) = fs::remove_file(&path)
        {
            log::warn!(path:% = path.display(), error:%; "failed to remove a refused snapshot");
        }
        self.counts.peer(from, |totals| {
            let receiving = totals.snapshots_receiving.get_or_insert_default();
            *receiving = receiving.saturating_sub(1);
        });
        response
    }

    /// Makes the database durable, or returns an error response.
    fn save(
        &self,
        incoming: &mut BodyReader,
        message: &Message,
        message_bytes: u64,
        start: Instant,
    ) -> Result<CheckResult, HttpResponse> {
        let local = hex(self.identity.member_id);
        let from = message.sender();
        let index = index_of(message);
        log::info!(
            "local-member-id" = local, "remote-snapshot-sender-id":% = hex(from),
            "incoming-snapshot-index" = index, "incoming-snapshot-message-size-bytes" = message_bytes,
            "incoming-snapshot-message-size" = size_text(message_bytes); "receiving database snapshot"
        );

        let check = |path: &Path| (self.check)(path, message);
        let saved = save(incoming, &self.directory, index, check, self.sync_directory, self.make_room);
        let Saved { bytes, sync, checked } = match saved {
            Ok(saved) => saved,
            Err(error) => {
                log::warn!(
                    "local-member-id" = local, "remote-snapshot-sender-id":% = hex(from),
                    "incoming-snapshot-index" = index, error = error; "failed to save incoming database snapshot"
                );
                return Err(text_error(500, &format!("failed to save KV snapshot ({error})")));
            }
        };

        self.counts.peer(from, |totals| {
            totals.received_bytes += bytes;
            totals.snapshot_sync = sync;
        });
        log::info!(
            "local-member-id" = local, "remote-snapshot-sender-id":% = hex(from),
            "incoming-snapshot-index" = index, "incoming-snapshot-size-bytes" = bytes,
            "incoming-snapshot-size" = size_text(bytes), "download-took":? = start.elapsed();
            "received and saved database snapshot"
        );
        Ok(checked)
    }

    fn respond(&self, mut incoming: BodyReader, mut response: HttpResponse) {
        response.headers.push(("X-Etcd-Cluster-ID", self.identity.cluster_id.clone()));
        let mut out = BytesMut::new();
        put_response(&mut out, &response, ResponseMode::default().with_close());

        match incoming.socket.write_all(&out, IO_TIMEOUT) {
            Ok(()) => incoming.socket.close(IO_TIMEOUT),
            Err(error) => {
                log::warn!("remote-addr" = remote_text(self.remote), error = error; "failed to answer a snapshot's sender");
            }
        }
    }
}

/// Passes the message to the main loop and waits for its response.
fn ask(message: Message, checked: Option<CheckResult>, post: impl Fn(Question)) -> HttpResponse {
    let (responder, responses) = sync_channel(1);
    post(Question { message, checked, responder });
    let response = responses.recv_timeout(RESPONSE_TIMEOUT);
    response.unwrap_or_else(|error| text_error(500, &format!("failed to process raft message ({error})")))
}

fn saved_path(directory: &Path, index: Index) -> PathBuf {
    directory.join(format!("{index:016x}.snap.db"))
}

struct Saved {
    bytes: u64,
    /// The time that syncing took.
    sync: Duration,
    checked: CheckResult,
}

/// Saves the rest of the body.
fn save(
    incoming: &mut BodyReader,
    directory: &Path,
    index: Index,
    check: impl FnOnce(&Path) -> Result<CheckResult, String>,
    sync_directory: DirectorySync,
    make_room: fn(&Path),
) -> Result<Saved, String> {
    let (mut file, temporary) = create(directory).map_err(failed("create a file in", directory))?;
    let saved = copy(incoming, &mut file, &temporary, || make_room(directory)).and_then(|bytes| {
        let (checked, syncing) = check_and_sync(&file, &temporary, check)?;

        let name = saved_path(directory, index);
        let start = Instant::now();
        publish(&temporary, &name)?;
        // Sync even if the file existed: an earlier attempt may have ended before this sync.
        sync_directory(directory).map_err(|error| error_text(&error)).inspect_err(|error| {
            log::warn!(
                path:% = name.display(), error = error.as_str();
                "failed to fsync snap directory after saving database snapshot"
            );
        })?;

        log::info!(path:% = name.display(), bytes = bytes, size = size_text(bytes); "saved database snapshot to disk");
        Ok(Saved { bytes, sync: syncing + start.elapsed(), checked })
    });

    // The temporary file is already gone if only the sync of the directory has failed.
    if saved.is_err()
        && let Err(error) = fs::remove_file(&temporary)
        && error.kind() != io::ErrorKind::NotFound
    {
        log::warn!(path:% = temporary.display(), error:% = error; "failed to remove a snapshot that came in part");
    }
    saved
}

fn create(directory: &Path) -> io::Result<(File, PathBuf)> {
    let mut last = None;
    for number in 0..NAMES_MAX {
        let path = directory.join(format!("tmp{number:010}"));
        match OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path) {
            Ok(file) => return Ok((file, path)),
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => last = Some(error),
            Err(error) => return Err(error),
        }
    }
    Err(last.expect("at least one name was tried"))
}

fn copy(
    incoming: &mut BodyReader,
    file: &mut File,
    path: &Path,
    after_chunk: impl Fn(),
) -> Result<u64, String> {
    let mut total = 0;
    loop {
        file.write_all(&incoming.bytes).map_err(failed("write", path))?;
        total += incoming.bytes.len() as u64;
        incoming.bytes.clear();
        after_chunk();
        if !incoming.read_more()? {
            return Ok(total);
        }
    }
}

/// The check needs the processor and the sync the disk, so they run together. Also returns the time that the sync took.
fn check_and_sync(
    file: &File,
    path: &Path,
    check: impl FnOnce(&Path) -> Result<CheckResult, String>,
) -> Result<(CheckResult, Duration), String> {
    let start = Instant::now();
    let sync = || file.sync_all().map(|()| start.elapsed());
    thread::scope(|scope| {
        let syncing = thread::Builder::new().name("peer-snap-sync".into()).spawn_scoped(scope, sync);
        let checked = check(path)?;
        let synced = syncing.and_then(|thread| thread.join().expect("a sync does not panic"));
        Ok((checked, synced.map_err(failed("sync", path))?))
    })
}

fn publish(temporary: &Path, name: &Path) -> Result<(), String> {
    if name.exists() {
        return fs::remove_file(temporary).map_err(failed("remove", temporary));
    }
    fs::rename(temporary, name).map_err(failed("rename", temporary))
}

fn failed(operation: &str, path: &Path) -> impl FnOnce(io::Error) -> String {
    move |error| format!("{operation} {}: {}", path.display(), error_text(&error))
}
