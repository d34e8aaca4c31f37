//! Long or uncached reads. They run on immutable views, so they do not block applying.
//!
//! The `etcd` program calls [`run_slice`] on reader threads, and the simulation calls [`run`]. A job's `tag` is copied
//! into its result, so that the main loop can find the call that waits for it.

use crate::log_reader::{LogChunk, LogRead};
use aws_lc_rs::digest;
use backend::{FileHash, HashScope, ReadTx, Slice, View};
use bytes::{Bytes, BytesMut};
use mvcc::{
    Census, CompactionRead, HashKv, HashWork, UsageWalk,
    watch::{Allowance, CatchUp, History, Part, REVISIONS_PER_PASS_MAX, StoredEvents},
};
use state::{Bounds, ChunkedResponse, ColdRows, Fetched, RangeFetch};
use std::{
    fmt,
    ops::ControlFlow,
    sync::{Arc, Weak},
};

/// Bytes of one chunk of a database image, as etcd sends them.
pub const IMAGE_CHUNK_BYTES: usize = 32 * 1024;

/// Chunks read in one job.
const IMAGE_CHUNKS_PER_JOB: usize = 8;

/// Bytes of rows in one slice of a hash.
const HASH_SLICE_BYTES: usize = 1 << 20;

#[derive(Debug)]
pub enum ReadJob {
    /// Reads past revisions for watchers that are catching up.
    History {
        view: View,
        pass: CatchUp,
    },
    Compaction(CompactionRead),
    /// Loads the rows that the next entry needs.
    Rows(ColdRows),
    /// Reads entries from the WAL for a follower.
    Log(Box<LogRead>),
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
    /// The next chunks of a database image.
    Image {
        tag: u64,
        connection: u64,
        image: Box<ImageReader>,
    },
    /// Verifies about `bytes` on the device from the page `from` on, for the background pass.
    Scrub {
        read_tx: ReadTx,
        from: u64,
        bytes: u64,
    },
    /// Advances a census by about `bytes` of rows.
    Census {
        read_tx: ReadTx,
        census: Box<Census>,
        bytes: u64,
    },
    /// Reads the next slice of a walk.
    Usage {
        tag: u64,
        view: View,
        walk: Box<UsageWalk>,
    },
}

/// A call holds this while it waits for a job. An overloaded reader thread then spends no time on calls that have ended.
#[derive(Debug)]
pub struct Interest {
    _held: Arc<()>,
}

/// The job's side of an [`Interest`].
#[derive(Debug)]
pub struct Wanted {
    held: Weak<()>,
    connection: u64,
}

/// How a hash goes on after a slice.
#[derive(Debug)]
pub enum Pace {
    Prompt,
    /// At once, unless its client has gone.
    WhileWanted(Wanted),
    /// After a rest that is as long as the slice. Longer rests would make the file grow, because the hash keeps the
    /// pages of its view from being reused.
    Resting,
}

impl Interest {
    pub fn new(connection: u64) -> (Interest, Wanted) {
        let held = Arc::new(());
        let wanted = Wanted { held: Arc::downgrade(&held), connection };
        (Interest { _held: held }, wanted)
    }
}

/// The party of the reads for watchers. No connection has this number.
const WATCHERS: u64 = u64::MAX;
/// The party of the reads for followers. A quorum may wait for them, so they are no bulk work.
const FOLLOWERS: u64 = u64::MAX - 1;

/// The scheduling class of a job, named after what waits for the result. Jobs of different classes never wait for each
/// other. Within a class, the parties take turns: each connection is one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Waiter {
    /// The next entry to apply waits for the job, so all writes wait too.
    Entry,
    /// A client that reads a few values.
    Few { party: u64 },
    /// A client that reads many values.
    Many { party: u64 },
    /// Work that goes through the database.
    Background,
}

impl ReadJob {
    pub fn hash_file(tag: u64, read_tx: ReadTx, pace: Pace) -> ReadJob {
        ReadJob::Hash { tag, work: FileHash::new(read_tx, HashScope::Comparable), pace }
    }

    pub fn waiter(&self) -> Waiter {
        match self {
            ReadJob::Rows(_) => Waiter::Entry,
            ReadJob::Log(_) => Waiter::Few { party: FOLLOWERS },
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
            ReadJob::Compaction(_)
            | ReadJob::HashKv { .. }
            | ReadJob::Hash { .. }
            | ReadJob::Scrub { .. }
            | ReadJob::Census { .. }
            | ReadJob::Usage { .. } => Waiter::Background,
        }
    }

    /// True for [`Pace::Resting`].
    pub fn rests(&self) -> bool {
        matches!(self, ReadJob::HashKv { pace: Pace::Resting, .. })
    }
}

#[derive(Debug)]
pub enum ReadDone {
    History(Box<History>),
    Compaction(CompactionRead),
    /// The rows for the next entry are in memory.
    Rows,
    Log(Box<LogChunk>),
    /// The new parts and the remainder of each of the job's deliveries.
    Events {
        tag: u64,
        deliveries: Vec<(Vec<Part>, StoredEvents)>,
    },
    Range {
        tag: u64,
        fetched: Fetched,
    },
    /// The job's [`Interest`] was dropped.
    Skipped {
        tag: u64,
    },
    /// A chunk, and the remainder of the response.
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
    Census(Box<Census>),
    Usage {
        tag: u64,
        walk: Box<UsageWalk>,
    },
}

/// A chunk of an image, and the number of image bytes after it.
#[derive(Debug, PartialEq, Eq)]
pub struct Chunk {
    pub remaining: u64,
    pub bytes: Bytes,
}

/// Streams a database image followed by its SHA-256.
pub struct ImageReader {
    image: bolt::Image,
    /// `None` once the checksum is returned. Without the processor's SHA extensions, aws-lc is twice as fast as the crate `sha2`.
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

/// Runs all slices of a job.
pub fn run(mut job: ReadJob) -> Result<ReadDone, state::Error> {
    loop {
        match run_slice(job)? {
            ControlFlow::Break(done) => return Ok(done),
            ControlFlow::Continue(rest) => job = rest,
        }
    }
}

/// Runs one slice of a hash, or the whole of another job. An error means that the disk or the file is faulty, and is fatal.
pub fn run_slice(job: ReadJob) -> Result<ControlFlow<ReadDone, ReadJob>, state::Error> {
    let fault = state::Error::from_mvcc;
    Ok(ControlFlow::Break(match job {
        ReadJob::History { view, pass } => {
            ReadDone::History(Box::new(pass.read(view, REVISIONS_PER_PASS_MAX).map_err(fault)?))
        }
        ReadJob::Compaction(read) => ReadDone::Compaction(read.run().map_err(fault)?),
        ReadJob::Log(read) => ReadDone::Log(Box::new(read.run())),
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
        ReadJob::Census { read_tx, mut census, bytes } => {
            census.read_slice(&read_tx, bytes).map_err(fault)?;
            ReadDone::Census(census)
        }
        ReadJob::Usage { tag, view, mut walk } => {
            walk.read(&view).map_err(fault)?;
            ReadDone::Usage { tag, walk }
        }
    }))
}
