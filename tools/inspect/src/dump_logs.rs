//! `tools dump-logs`: prints the entries of a WAL in the format of `etcd-dump-logs`.
//!
//! The WAL is opened read-only, so a server may be writing to it. Except with `--raw`, it is read twice: to find out
//! which entries a later leader has replaced, and to print the others.

use std::fmt::Write as _;
use std::io::{BufRead as _, BufReader, Write as _};
use std::ops::Range;
use std::path::Path;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};

use bytes::Bytes;
use cobra::exit::{self, Failure, Outcome, write_line};
use disk::RealDisk;
use notation::hex;
use proto::raftpb::{ConfChange, ConfChangeType, Entry, EntryType, HardState};
use proto::{Message as _, etcdserverpb::InternalRaftRequest, etcdserverpb::Metadata};
use units::{Index, Term};
use wal::{Record, Wal, visit_records};

use crate::table::Invocation;
use crate::text::Schema;
use utl::files;

pub fn run(run: &Invocation) -> Outcome {
    let data_dir = files::argument(&run.args[0]);
    let wal_dir = match run.flags.string("wal-dir") {
        "" => files::wal(&data_dir),
        given => given.into(),
    };
    let first = run.flags.changed("start-index").then(|| Index(run.flags.uint("start-index")));
    if run.flags.bool("raw") {
        return raw(&wal_dir, first.unwrap_or(Index::ZERO));
    }

    let after = match first {
        Some(first) => {
            write_line(&format!("Start dumping log entries from index {first}."))?;
            first.saturating_sub(1)
        }
        None => print_last_snapshot(&wal_dir)?,
    };

    let mut log = Log::new(after, Index(run.flags.uint("end-index")));
    visit_records(&RealDisk, &wal_dir, |record| {
        log.replay(record);
        Ok::<(), wal::Error>(())
    })
    .map_err(|error| Failure::new(exit::ERROR, format!("Failed reading WAL: {error}")))?;
    log.show(run, &wal_dir)
}

/// Prints the last snapshot recorded in the WAL, and returns its index.
fn print_last_snapshot(wal_dir: &Path) -> Result<Index, Failure> {
    let snapshots = Wal::valid_snapshots(&RealDisk, wal_dir).map_err(exit::with(exit::ERROR))?;
    let last = snapshots.last().cloned().unwrap_or_default();
    let term = last.raft_term();
    let index = last.raft_index();

    let voters: Vec<String> = last.conf_state.unwrap_or_default().voters.into_iter().map(hex).collect();
    let text = match index {
        Index::ZERO => "empty".to_owned(),
        _ => format!("term={term} index={index} nodes=[{}]", voters.join(" ")),
    };
    write_line(&format!("Snapshot:\n{text}\nStart dumping log entries from snapshot."))?;
    Ok(index)
}

/// The result of replaying the WAL's records, without the entries' data.
struct Log {
    metadata: Metadata,
    state: HardState,
    /// The indexes that are asked for.
    wanted: Range<Index>,
    /// The wanted entries, in runs of one term. An entry's term and index identify it.
    runs: Vec<(Term, Range<Index>)>,
}

impl Log {
    fn new(after: Index, end: Index) -> Log {
        Log {
            metadata: Metadata::default(),
            state: HardState::default(),
            wanted: Index(after.0.saturating_add(1))..end,
            runs: Vec::new(),
        }
    }

    fn replay(&mut self, record: Record) {
        match record {
            Record::Metadata(metadata) => self.metadata = metadata,
            Record::State(state) => self.state = state,
            Record::Entry(entry) => self.add(entry.raft_term(), entry.raft_index()),
            Record::Crc(_) | Record::Snapshot(_) => {}
        }
    }

    fn add(&mut self, term: Term, index: Index) {
        // An entry replaces all earlier entries with the same or a higher index.
        self.runs.truncate(self.runs.partition_point(|(_, run)| run.start < index));
        if let Some((_, run)) = self.runs.last_mut() {
            run.end = run.end.min(index);
        }

        match self.runs.last_mut() {
            _ if !self.wanted.contains(&index) => {}
            Some((last, run)) if *last == term && run.end == index => run.end = index + 1,
            _ => self.runs.push((term, index..index + 1)),
        }
    }

    /// Reads the WAL again, and calls `visit` with each entry of the runs.
    fn each_entry(&self, wal_dir: &Path, mut visit: impl FnMut(&Entry) -> Outcome) -> Outcome {
        let mut left = self
            .runs
            .iter()
            .flat_map(|(term, run)| run.start.through(run.end - 1).map(|index| (*term, index)))
            .peekable();
        visit_records(&RealDisk, wal_dir, |record| match record {
            Record::Entry(entry) if left.next_if_eq(&(entry.raft_term(), entry.raft_index())).is_some() => {
                visit(&entry).map_err(DumpError)
            }
            _ => Ok(()),
        })
        .map_err(|DumpError(failure)| failure)?;

        match left.next() {
            Some((_, index)) => {
                Err(Failure::new(exit::ERROR, format!("the member has just purged entry {index}; try again")))
            }
            None => Ok(()),
        }
    }

    fn show(&self, run: &Invocation, wal_dir: &Path) -> Outcome {
        let id = hex(self.metadata.member_id());
        let cluster = hex(self.metadata.cluster_id());
        let term = self.state.raft_term();
        let commit = self.state.commit_index();
        let vote = hex(self.state.voted_for());
        write_line(&format!(
            "WAL metadata:\nnodeID={id} clusterID={cluster} term={term} commitIndex={commit} vote={vote}\nWAL entries: {}",
            self.runs.iter().map(|(_, run)| run.end - run.start).sum::<u64>()
        ))?;
        if let Some((_, last)) = self.runs.last() {
            write_line(&format!("lastIndex={}", last.end - 1))?;
        }

        let mut decoder = match run.flags.string("stream-decoder") {
            "" => None,
            command => Some(
                Decoder::start(command)
                    .map_err(notation::os_context(format!("start {command}")))
                    .map_err(exit::with(exit::ERROR))?,
            ),
        };
        let more = if decoder.is_some() { "\tdecoder_status\tdecoded_data" } else { "" };
        write_line(&format!("{:4}\t{:>10}\ttype\tdata{more}", "term", "index"))?;

        let types = run.flags.string("entry-type");
        let schema = Schema::new();
        let mut count = 0;
        self.each_entry(wal_dir, |entry| {
            if !notation::items(types).any(|kind| matches_type(entry, kind)) {
                return Ok(());
            }
            count += 1;
            let mut line =
                format!("{:4}\t{:10}\t{}", entry.raft_term(), entry.raft_index(), data(entry, &schema));
            if let Some(decoder) = &mut decoder {
                let columns = decoder
                    .annotate(entry)
                    .map_err(notation::os_context("call the stream decoder"))
                    .map_err(exit::with(exit::ERROR))?;
                line.push_str(&columns);
            }
            write_line(&line)
        })?;

        if let Some(decoder) = decoder {
            decoder.end().map_err(exit::with(exit::ERROR))?;
        }
        write_line(&format!("\nEntry types ({types}) count is : {count}"))
    }
}

fn request(entry: &Entry) -> Option<InternalRaftRequest> {
    InternalRaftRequest::decode(entry.data.clone().unwrap_or_default()).ok()
}

/// True if the entry matches `kind`, one item of `--entry-type`.
fn matches_type(entry: &Entry, kind: &str) -> bool {
    if entry.r#type() != EntryType::EntryNormal {
        return kind == "ConfigChange";
    }

    let request = request(entry);
    let has = |part: fn(&InternalRaftRequest) -> bool| request.as_ref().is_some_and(part);
    match kind {
        "Normal" => true,
        "InternalRaftRequest" => request.is_some(),
        "Request" => request.is_none(),
        "IRRRange" => has(|request| request.range.is_some()),
        "IRRPut" => has(|request| request.put.is_some()),
        "IRRDeleteRange" => has(|request| request.delete_range.is_some()),
        "IRRTxn" => has(|request| request.txn.is_some()),
        "IRRCompaction" => has(|request| request.compaction.is_some()),
        "IRRLeaseGrant" => has(|request| request.lease_grant.is_some()),
        "IRRLeaseRevoke" => has(|request| request.lease_revoke.is_some()),
        "IRRLeaseCheckpoint" => has(|request| request.lease_checkpoint.is_some()),
        _ => false,
    }
}

/// Formats the type and data columns of an entry. The password of a password change is redacted.
fn data(entry: &Entry, schema: &Schema) -> String {
    if entry.r#type() != EntryType::EntryNormal {
        let Ok(change) = ConfChange::decode(entry.data.clone().unwrap_or_default()) else {
            return "conf\t???".to_owned();
        };
        let kind = ConfChangeType::try_from(change.r#type.unwrap_or_default());
        let method = kind.map_or("???", |kind| kind.as_str_name());
        return format!("conf\tmethod={method} id={}", hex(change.member_id()));
    }

    let text = request(entry).and_then(|mut request| {
        if let Some(change) = &mut request.auth_user_change_password
            && !change.password.is_empty()
        {
            change.password = "<value removed>".into();
        }
        schema.text("etcdserverpb.InternalRaftRequest", request.encode_to_vec().into())
    });
    format!("norm\t{}", text.as_deref().unwrap_or("???"))
}

/// The child process of `--stream-decoder`.
struct Decoder {
    child: Child,
    input: ChildStdin,
    output: BufReader<ChildStdout>,
}

impl Decoder {
    fn start(command: &str) -> std::io::Result<Decoder> {
        let mut words = command.split(' ');
        let mut command = Command::new(words.next().unwrap_or_default());
        command.args(words).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = platform::caller::with_settings(|| command.spawn())?;
        let (Some(input), Some(output)) = (child.stdin.take(), child.stdout.take()) else {
            unreachable!("both are piped")
        };
        Ok(Decoder { child, input, output: BufReader::new(output) })
    }

    /// Sends the entry's data in hexadecimal, and returns the columns `decoder_status` and `decoded_data`.
    fn annotate(&mut self, entry: &Entry) -> std::io::Result<String> {
        let mut line = hex::encode(entry.data.as_deref().unwrap_or_default()) + "\n";
        self.input.write_all(line.as_bytes())?;

        line.clear();
        self.output.read_line(&mut line)?;
        let line = line.trim_end_matches('\n');
        Ok(match line.split_once('|') {
            None => format!("\tdecoder output format is not right, print output anyway\t{line}"),
            Some((status, data)) => format!("\t{status}\t{data}"),
        })
    }

    fn end(self) -> std::io::Result<()> {
        let Decoder { mut child, input, .. } = self;
        // The decoder waits for more entries until its input is closed.
        drop(input);
        child.wait().map(drop)
    }
}

/// Prints the records from index `first` on in file order, including entries that were later replaced.
fn raw(wal_dir: &Path, first: Index) -> Outcome {
    visit_records(&RealDisk, wal_dir, |record| match record {
        Record::Crc(crc) => line(format!("CRC: {crc}")),
        Record::Metadata(metadata) => {
            let id = metadata.member_id();
            let cluster = metadata.cluster_id();
            line(format!("Metadata: NodeID:{id} ClusterID:{cluster}"))
        }
        Record::Entry(entry) if entry.raft_index() >= first => {
            let kind = match entry.r#type() {
                EntryType::EntryNormal => String::new(),
                kind => format!(" Type:{}", kind.as_str_name()),
            };
            let data = entry.data.as_ref().map(|data| format!(" Data:\"{}\" ", escape(data)));
            let term = entry.raft_term();
            let index = entry.raft_index();
            line(format!("Entry: Term:{term} Index:{index}{kind}{}", data.unwrap_or_default()))
        }
        Record::Snapshot(snapshot) if snapshot.raft_index() >= first => {
            line(format!("Snapshot: index:{} term:{}", snapshot.raft_index(), snapshot.raft_term()))
        }
        Record::State(state) if state.commit_index() >= first => {
            let term = state.raft_term();
            let vote = state.voted_for();
            let commit = state.commit_index();
            line(format!("HardState: term:{term} vote:{vote} commit:{commit}"))
        }
        Record::Entry(_) | Record::Snapshot(_) | Record::State(_) => Ok(()),
    })
    .map_err(|DumpError(failure)| failure)?;
    write_line("EOF: All entries were processed.")
}

/// A read or write error that ends a dump.
struct DumpError(Failure);

impl From<wal::Error> for DumpError {
    fn from(error: wal::Error) -> DumpError {
        DumpError(Failure::new(exit::ERROR, error))
    }
}

fn line(text: String) -> Result<(), DumpError> {
    write_line(&text).map_err(DumpError)
}

/// Escapes bytes as in a C string, with octal escapes for unprintable ones.
fn escape(bytes: &Bytes) -> String {
    let mut out = String::new();
    for byte in bytes {
        match byte {
            b'\n' => out.push_str("\\n"),
            b'\r' => out.push_str("\\r"),
            b'\t' => out.push_str("\\t"),
            b'"' | b'\\' => out.extend(['\\', char::from(*byte)]),
            b' '..=b'~' => out.push(char::from(*byte)),
            _ => write!(out, "\\{byte:03o}").expect("writing to a String cannot fail"),
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_later_entry_replaces_those_from_its_index_on() {
        let runs = |entries: &[(u64, u64)]| {
            let mut log = Log::new(Index(2), Index(8));
            entries.iter().for_each(|(term, index)| log.add(Term(*term), Index(*index)));
            Vec::from_iter(log.runs.into_iter().map(|(term, run)| (term.0, run.start.0..run.end.0)))
        };
        assert_eq!(
            runs(&[(1, 2), (1, 3), (1, 4), (1, 5), (2, 4), (2, 7), (2, 8)]),
            [(1, 3..4), (2, 4..5), (2, 7..8)]
        );
        assert_eq!(runs(&[(1, 3), (2, 4), (3, 2)]), []);
    }
}
