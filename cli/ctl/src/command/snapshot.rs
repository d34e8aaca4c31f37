//! `snapshot save`, and the two subcommands that have moved to etcdutl.
//!
//! The snapshot is written to `<file>.part`, synced and then renamed, so that an incomplete file never has the final
//! name. The server appends a checksum to the database. This command checks from the length that the checksum is
//! present, but does not verify its value. The temporary file is removed on any error.

use std::time::Instant;

use client::{CallOptions, Client, ServerStream, method};
use disk::{Appender, Disk as _, File, OpenMode, RealDisk};
use notation::{GoDuration, os_error, si_size};
use proto::etcdserverpb as pb;
use tempfile::TempPath;
use terminal::Progress;

use super::text;
use crate::cli::Invocation;
use cobra::exit::{self, Failure, Outcome, bad_args, write_line};
use cobra::{complain, parse::Arg, resolve, spec::Command};
use session::Session;
use session::logging;
use zap::Level;

/// A database's size is a multiple of this many bytes. Dividing a snapshot's size by it leaves the size of the checksum
/// as the remainder.
const SECTOR_BYTES: u64 = 512;
/// The size of the SHA-256 checksum at the end of a snapshot.
const CHECKSUM_BYTES: u64 = 32;
/// The `caller` field of this module's log lines.
const CALLER: &str = "command/snapshot.rs";

/// Runs etcdutl's command, for the scripts of etcd 3.4 and 3.5.
pub fn run_moved(command: &'static Command<utl::Action>, run: &Invocation, argv: &[Arg]) -> Outcome {
    complain!("Deprecated: Use `etcdutl snapshot {}` instead.\n", command.name());
    let path = resolve::Path { commands: vec![command] };
    utl::run(resolve::Invocation { path, flags: run.flags.clone(), args: run.args.clone() }, argv)
}

pub async fn save(run: &mut Invocation) -> Outcome {
    let [path] = run.args.as_slice() else {
        return Err(bad_args("snapshot save expects one argument <filename>"));
    };
    let path = text(path);
    let session = Session::open(run)?;

    // A snapshot can take long, so only an explicit `--command-timeout` applies.
    let call = if run.flags.changed("command-timeout") { session.call() } else { CallOptions::default() };
    let version = fetch(&session, call, &path)
        .await
        .map_err(|failure| Failure { code: exit::INTERRUPTED, ..failure })?;

    write_line(&format!("Snapshot saved at {path}"))?;
    if !version.is_empty() {
        write_line(&format!("Server version {version}"))?;
    }
    Ok(())
}

/// Saves the snapshot, and returns the server's version, which is empty if the server sent none.
async fn fetch(session: &Session, call: CallOptions, path: &str) -> Result<String, Failure> {
    let [endpoint] = session.config.endpoints.as_slice() else {
        let text = session.config.endpoints.join(" ");
        return fail(format!("snapshot must be requested to one selected node, not multiple [{text}]"));
    };
    let client = session.client().await?;

    let shown = format!("{path}.part");
    let part =
        TempPath::try_from_path(&shown).or_else(|error| fail(format!("could not open {shown} ({error})")))?;
    // Only the owner may read the new file.
    let file = RealDisk
        .open(&part, OpenMode::Truncate)
        .or_else(|error| fail(format!("could not open {shown} ({error})")))?;
    info("created temporary db file", &[("path", &shown)]);

    let start = Instant::now();
    let version = receive(&client, call, &*file, endpoint, start).await?;

    part.persist(path)
        .or_else(|error| fail(format!("could not rename {shown} to {path} ({})", os_error(&error.error))))?;
    info("saved", &[("path", path)]);
    Ok(version)
}

async fn receive(
    client: &Client,
    call: CallOptions,
    file: &dyn File,
    endpoint: &str,
    start: Instant,
) -> Result<String, Failure> {
    let call_failure = |error: client::Error| Failure::new(exit::ERROR, error);
    let mut stream = ServerStream::open(client, &method::SNAPSHOT, call, pb::SnapshotRequest {})
        .await
        .map_err(call_failure)?;
    client_info("opened snapshot stream; downloading");

    let mut version = None;
    let mut size = 0;
    let mut appender = Appender::new(file);
    let mut progress = Progress::job("saving the snapshot", 0);
    loop {
        let message = stream.next().await.map_err(|error| match version {
            Some(_) => Failure::new(exit::ERROR, format!("could not write snapshot: {error}")),
            None => call_failure(error),
        })?;
        let Some(message) = message else { break };

        if version.is_none() {
            info("fetching snapshot", &[("endpoint", endpoint)]);
        }
        version.get_or_insert(message.version);
        size = appender
            .append(&message.blob)
            .or_else(|error| fail(format!("could not write snapshot: {error}")))?;
        progress.set(size, size + message.remaining_bytes);
    }
    drop(progress);
    client_info("completed snapshot read; closing");

    let Some(version) = version else { return fail("EOF".to_owned()) };
    if size % SECTOR_BYTES != CHECKSUM_BYTES {
        return fail(format!("sha256 checksum not found [bytes: {size}]"));
    }

    file.sync_data().or_else(|error| fail(format!("could not fsync snapshot: {error}")))?;

    let took = GoDuration::from(start.elapsed()).to_string();
    let fields =
        [("endpoint", endpoint), ("size", &si_size(size)), ("took", &took), ("etcd-version", &version)];
    info("fetched snapshot", &fields);
    Ok(version)
}

fn info(message: &str, fields: &[(&str, &str)]) {
    logging::line(Level::Info, None, CALLER, message, fields);
}

/// Logs a line under the client's logger name. It is for lines that the client library writes in Go's etcdctl.
fn client_info(message: &str) {
    logging::line(Level::Info, Some(logging::CLIENT), CALLER, message, &[]);
}

fn fail<T>(text: String) -> Result<T, Failure> {
    Err(Failure::new(exit::ERROR, text))
}
