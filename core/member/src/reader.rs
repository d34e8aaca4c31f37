//! Long or uncached reads. They run on immutable snapshots of the database, so they do not delay applying entries.
//!
//! The `etcd` program calls [`run_slice`] on reader threads, and the simulation calls [`run`]. A job's `tag` is copied
//! into its result, so that the main loop can find the call that waits for it.

use crate::{
    comparison::Writes,
    log_reader::{LogChunk, LogRead},
    restart::Checked,
};
use aws_lc_rs::digest;
use backend::{FileHash, HashScope, ReadTx, Slice, View};
use bytes::{Bytes, BytesMut};
use mvcc::{
    CompactionRead, HashKv, HashWork, UsageWalk,
    watch::{Allowance, CatchUp, History, Part, REVISIONS_PER_PASS_MAX, StoredEvents},
};
use state::{
    Bounds, ChunkedResponse, ColdRows, Fetched, RangeFetch,
    limits::{Count, Gain, GainRead},
};
use std::{
    fmt,
    ops::ControlFlow,
    sync::{Arc, Weak},
};

/// Bytes of one chunk of a database image, as etcd sends them.
pub const IMAGE_CHUNK_BYTES: usize = 32 * 1024;

/// The number of chunks of a `Snapshot` response that one reader-thread job reads.
const IMAGE_CHUNKS_PER_JOB: usize = 8;

/// A job that hashes the database reads about this many bytes of rows at a time, so that other jobs can run in between.
const HASH_SLICE_BYTES: usize = 1 << 20;

#[derive(Debug)]
pub enum ReadJob {
    /// Reads past revisions for watchers that are catching up.
    History {
        view: View,
        pass: CatchUp,
    },
    Compaction(CompactionRead),
    /// Sums the bytes that are stored under the key prefixes that have size limits.
    Count(Box<Count>),
    /// Reads the sizes of rows that a compaction would remove from a prefix that nears its limit.
    Gain(Box<GainRead>),
    /// Loads the database rows that the next log entry needs into memory, so that applying it does not wait for the disk.
    Rows(ColdRows),
    /// Reads entries from the WAL for a follower.
    Log(Box<LogRead>),
    /// Checks whether a database that a peer has sent as a snapshot contains the writes in this member's own database.
    Compare {
        received: Box<ReceivedSnapshot>,
        own: Box<Writes>,
    },
    /// Loads about `bytes` of a watch stream's next events.
    Events {
        tag: u64,
        wanted: Wanted,
        deliveries: Vec<StoredEvents>,
        bytes: usize,
    },
    Range {
        tag: u64,
        wanted: Wanted,
        fetch: Box<RangeFetch>,
        bounds: Bounds,
    },
    /// Encodes the next chunk of a long response.
    Chunk {
        tag: u64,
        wanted: Wanted,
        rest: Box<ChunkedResponse>,
    },
    HashKv {
        tag: u64,
        work: Box<HashWork>,
        pace: Pace,
    },
    /// Hashes every bucket, for `Maintenance.Hash`.
    Hash {
        tag: u64,
        work: FileHash,
        pace: Pace,
    },
    /// Reads the next chunks of a database snapshot that is streamed to a client.
    Image {
        tag: u64,
        connection: u64,
        image: Box<ImageReader>,
    },
    /// Verifies the checksums of about `bytes` of database pages on disk, starting at the page `from`, for the background scrub.
    Scrub {
        read_tx: ReadTx,
        from: u64,
        bytes: u64,
    },
    /// Reads the next rows for a scan that sums the database's space by key prefix.
    Usage {
        tag: u64,
        view: View,
        walk: Box<UsageWalk>,
    },
}

/// A received snapshot that is being compared with the member's data, while its sender waits for the response.
#[derive(Debug)]
pub struct ReceivedSnapshot {
    pub tag: u64,
    pub message: Box<proto::raftpb::Message>,
    pub checked: Box<Checked>,
    /// The consistent index of the member's own data, with which the snapshot is compared.
    pub own_index: units::Index,
}

/// A request holds this while it waits for a read job, and dropping it cancels the job. An overloaded reader thread
/// then spends no time on requests that have ended.
#[derive(Debug)]
pub struct Interest {
    _held: Arc<()>,
}

/// A read job's weak handle to the [`Interest`] that its request holds. It tells the job whether the request still
/// waits for the result.
#[derive(Debug)]
pub struct Wanted {
    held: Weak<()>,
    connection: u64,
}

/// How a job that hashes the database piece by piece continues after each piece.
#[derive(Debug)]
pub enum Pace {
    Prompt,
    /// The job hashes the next piece without a pause, but is canceled if its client has gone.
    WhileWanted(Wanted),
    /// After hashing each piece of the database, the job pauses for as long as that piece took. Longer pauses would
    /// make the file grow, because the job's read transaction keeps freed pages from being reused.
    Resting,
}

impl Interest {
    pub fn new(connection: u64) -> (Interest, Wanted) {
        let held = Arc::new(());
        let wanted = Wanted { held: Arc::downgrade(&held), connection };
        (Interest { _held: held }, wanted)
    }
}

/// The pseudo connection ID under which reads for watchers are scheduled. No real connection has this number.
const WATCHERS: u64 = u64::MAX;
/// The pseudo connection ID under which reads for followers, such as of WAL entries, are scheduled. A quorum may wait
/// for these reads, so they are scheduled with the short reads.
const FOLLOWERS: u64 = u64::MAX - 1;
/// The pseudo connection ID for the jobs that sum the bytes under key prefixes with size limits. A new rule takes
/// full effect only with its sum, so these jobs must not queue behind background work.
const LIMITS: u64 = u64::MAX - 2;

/// The scheduling class of a job for the reader threads, named after what waits for the result. Jobs of different classes never
/// wait for each other. Within a class, the connections take turns, and `party` identifies the connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Waiter {
    /// The next entry to apply waits for the job, so all writes wait too.
    Entry,
    /// A client that reads a few values.
    Few { party: u64 },
    /// A client that reads many values.
    Many { party: u64 },
    /// Background work that scans the database, such as a compaction, a hash or a scrub.
    Background,
}

impl ReadJob {
    pub fn hash_file(tag: u64, read_tx: ReadTx, pace: Pace) -> ReadJob {
        ReadJob::Hash { tag, work: FileHash::new(read_tx, HashScope::Comparable), pace }
    }

    pub fn waiter(&self) -> Waiter {
        match self {
            ReadJob::Rows(_) => Waiter::Entry,
            ReadJob::Log(_) | ReadJob::Compare { .. } => Waiter::Few { party: FOLLOWERS },
            ReadJob::Events { deliveries, wanted, .. } if deliveries.iter().all(StoredEvents::is_short) => {
                Waiter::Few { party: wanted.connection }
            }
            ReadJob::Range { fetch, wanted, .. } if fetch.is_small() => {
                Waiter::Few { party: wanted.connection }
            }
            ReadJob::Range { wanted, .. }
            | ReadJob::Chunk { wanted, .. }
            | ReadJob::Events { wanted, .. } => Waiter::Many { party: wanted.connection },
            ReadJob::Image { connection, .. } => Waiter::Many { party: *connection },
            ReadJob::History { .. } => Waiter::Many { party: WATCHERS },
            ReadJob::Count(_) => Waiter::Many { party: LIMITS },
            ReadJob::Compaction(_)
            | ReadJob::Gain(_)
            | ReadJob::HashKv { .. }
            | ReadJob::Hash { .. }
            | ReadJob::Scrub { .. }
            | ReadJob::Usage { .. } => Waiter::Background,
        }
    }

    /// True for a hash job that should pause after each piece of the database that it reads; see [`Pace::Resting`].
    pub fn rests(&self) -> bool {
        matches!(self, ReadJob::HashKv { pace: Pace::Resting, .. })
    }
}

#[derive(Debug)]
pub enum ReadDone {
    History(Box<History>),
    Compaction(CompactionRead),
    Count(Box<Count>),
    Gain(Gain),
    /// The rows for the next entry are in memory.
    Rows,
    Log(Box<LogChunk>),
    Compared(Box<ReceivedSnapshot>),
    /// For each group of watch events that the job was asked to load: the parts that it has read, and the events that
    /// remain to be read.
    Events {
        tag: u64,
        deliveries: Vec<(Vec<Part>, StoredEvents)>,
    },
    Range {
        tag: u64,
        fetched: Fetched,
    },
    /// The job was canceled before its end, because the request that waited for it has ended and dropped its [`Interest`].
    Skipped {
        tag: u64,
    },
    /// The next encoded chunk of a long response, and the remainder of that response.
    Chunk {
        tag: u64,
        rest: Box<ChunkedResponse>,
        piece: Bytes,
    },
    HashKv {
        tag: u64,
        hash: HashKv,
    },
    Hash {
        tag: u64,
        hash: u32,
    },
    Image {
        tag: u64,
        image: Box<ImageReader>,
        chunks: Vec<Chunk>,
    },
    Scrub(Slice),
    Usage {
        tag: u64,
        walk: Box<UsageWalk>,
    },
}

/// A chunk of the database file for a `Snapshot` response, and the number of bytes of the file that follow it.
#[derive(Debug, PartialEq, Eq)]
pub struct Chunk {
    pub remaining: u64,
    pub bytes: Bytes,
}

/// Streams a database image followed by its SHA-256.
pub struct ImageReader {
    image: bolt::Image,
    /// The running SHA-256; `None` once the checksum is returned. It uses aws-lc, which is twice as fast as the crate
    /// `sha2` on processors without SHA extensions.
    hash: Option<digest::Context>,
}

impl fmt::Debug for ImageReader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ImageReader").field("image", &self.image).finish_non_exhaustive()
    }
}

impl ImageReader {
    pub fn new(read_tx: &ReadTx) -> Self {
        ImageReader { image: read_tx.image(), hash: Some(digest::Context::new(&digest::SHA256)) }
    }

    pub fn is_finished(&self) -> bool {
        self.hash.is_none()
    }

    /// Reads a full chunk, or the remainder. A single read of the image may return less.
    fn fill(&mut self) -> backend::Result<Bytes> {
        let first = self.image.read(IMAGE_CHUNK_BYTES)?;
        if first.len() == IMAGE_CHUNK_BYTES || self.image.remaining() == 0 {
            return Ok(first);
        }

        let mut chunk = BytesMut::with_capacity(IMAGE_CHUNK_BYTES);
        chunk.extend_from_slice(&first);
        while chunk.len() < IMAGE_CHUNK_BYTES && self.image.remaining() > 0 {
            chunk.extend_from_slice(&self.image.read(IMAGE_CHUNK_BYTES - chunk.len())?);
        }
        Ok(chunk.freeze())
    }

    fn next(&mut self) -> backend::Result<Option<Chunk>> {
        let Some(mut hash) = self.hash.take() else { return Ok(None) };
        let bytes = self.fill()?;
        if bytes.is_empty() {
            return Ok(Some(Chunk { remaining: 0, bytes: Bytes::copy_from_slice(hash.finish().as_ref()) }));
        }

        hash.update(&bytes);
        self.hash = Some(hash);
        Ok(Some(Chunk { remaining: self.image.remaining(), bytes }))
    }
}

/// Runs a read job to its end, including a job that works piece by piece.
pub fn run(mut job: ReadJob) -> Result<ReadDone, state::Error> {
    loop {
        match run_slice(job)? {
            ControlFlow::Break(done) => return Ok(done),
            ControlFlow::Continue(rest) => job = rest,
        }
    }
}

/// Runs a read job. A job that hashes the database or sums the sizes of limited prefixes does only one piece of its work, and
/// is returned as `Continue` if more remains. An error means that the disk or the file is faulty, and is fatal.
pub fn run_slice(job: ReadJob) -> Result<ControlFlow<ReadDone, ReadJob>, state::Error> {
    let fault = state::Error::from_mvcc;
    Ok(ControlFlow::Break(match job {
        ReadJob::History { view, pass } => {
            ReadDone::History(Box::new(pass.read(view, REVISIONS_PER_PASS_MAX).map_err(fault)?))
        }
        ReadJob::Compaction(read) => ReadDone::Compaction(read.run().map_err(fault)?),
        ReadJob::Count(mut count) => match count.read_slice()? {
            true => ReadDone::Count(count),
            false => return Ok(ControlFlow::Continue(ReadJob::Count(count))),
        },
        ReadJob::Gain(read) => ReadDone::Gain(read.run()?),
        ReadJob::Log(read) => ReadDone::Log(Box::new(read.run())),
        ReadJob::Compare { mut received, own } => {
            received.checked.compare(&own);
            ReadDone::Compared(received)
        }
        ReadJob::Rows(rows) => {
            rows.warm()?;
            ReadDone::Rows
        }
        ReadJob::Range { tag, wanted, .. }
        | ReadJob::Chunk { tag, wanted, .. }
        | ReadJob::Events { tag, wanted, .. }
        | ReadJob::HashKv { tag, pace: Pace::WhileWanted(wanted), .. }
        | ReadJob::Hash { tag, pace: Pace::WhileWanted(wanted), .. }
            if wanted.held.strong_count() == 0 =>
        {
            ReadDone::Skipped { tag }
        }
        ReadJob::Range { tag, fetch, bounds, .. } => ReadDone::Range { tag, fetched: fetch.run(bounds)? },
        ReadJob::Chunk { tag, mut rest, .. } => {
            let piece = rest.next_chunk()?.after(&[]);
            ReadDone::Chunk { tag, rest, piece }
        }
        ReadJob::Events { tag, deliveries, bytes, .. } => {
            let mut allowance = Allowance::new(bytes);
            let read = deliveries.into_iter().map(|mut rest| Ok((rest.read(&mut allowance)?, rest)));
            ReadDone::Events { tag, deliveries: read.collect::<Result<_, _>>().map_err(fault)? }
        }
        ReadJob::HashKv { tag, mut work, pace } => match work.read_slice(HASH_SLICE_BYTES).map_err(fault)? {
            Some(hash) => ReadDone::HashKv { tag, hash },
            None => return Ok(ControlFlow::Continue(ReadJob::HashKv { tag, work, pace })),
        },
        ReadJob::Hash { tag, mut work, pace } => match work.read_slice(HASH_SLICE_BYTES)? {
            Some(hash) => ReadDone::Hash { tag, hash },
            None => return Ok(ControlFlow::Continue(ReadJob::Hash { tag, work, pace })),
        },
        ReadJob::Image { tag, mut image, .. } => {
            let mut chunks = Vec::new();
            while chunks.len() < IMAGE_CHUNKS_PER_JOB
                && let Some(chunk) = image.next()?
            {
                chunks.push(chunk);
            }
            ReadDone::Image { tag, image, chunks }
        }
        ReadJob::Scrub { read_tx, from, bytes } => ReadDone::Scrub(read_tx.scrub(from, bytes)?),
        ReadJob::Usage { tag, view, mut walk } => {
            walk.read(&view).map_err(fault)?;
            ReadDone::Usage { tag, walk }
        }
    }))
}
