//! `tools dump-db`: prints the contents of a database in the format of `etcd-dump-db`. The file is opened read-only.

use std::path::PathBuf;

use backend::{Bucket, HashScope, meta, row_key::RowKey};
use bolt::ReadTx;
use bytes::Bytes;
use cobra::exit::{self, Failure, Outcome, write_line};
use mvcc::KeyValueRef;
use notation::quote;
use proto::{Message as _, authpb, leasepb};

use crate::table::Invocation;
use crate::text::Schema;
use utl::files;

/// Opens the database that the first argument names, and returns its path and a read transaction. The argument is taken
/// as a database file if it ends with `db`, and otherwise as a data directory.
fn open(run: &Invocation) -> Result<(PathBuf, ReadTx), Failure> {
    let given = files::argument(&run.args[0]);
    let path = if run.args[0].ends_with(b"db") { given } else { files::backend(&given) };
    let read_tx = files::read(&path, files::timeout(&run.flags))?;
    Ok((path, read_tx))
}

pub fn buckets(run: &Invocation) -> Outcome {
    let (_, read_tx) = open(run)?;
    let buckets = read_tx.buckets().map_err(exit::with(exit::ERROR))?;
    // Release the database before the output, which may block.
    drop(read_tx);

    buckets.iter().try_for_each(|name| write_line(&String::from_utf8_lossy(name)))
}

pub fn hash(run: &Invocation) -> Outcome {
    let (path, read_tx) = open(run)?;
    let hash = backend::hash(&read_tx, HashScope::Comparable).map_err(exit::with(exit::ERROR))?;
    write_line(&format!("db path: {}\nHash: {hash}", path.display()))
}

pub fn bucket(run: &Invocation) -> Outcome {
    let (_, read_tx) = open(run)?;
    let name = run.args[1].as_slice();
    if !read_tx.buckets().map_err(exit::with(exit::ERROR))?.iter().any(|bucket| bucket == name) {
        let text = format!("got nil bucket for {}", String::from_utf8_lossy(name));
        return Err(Failure::new(exit::ERROR, text));
    }

    let known = Bucket::ALL.into_iter().find(|bucket| run.flags.bool("decode") && bucket.name() == name);
    let schema = Schema::new();
    let mut rows = read_tx.cursor(name).map_err(exit::with(exit::ERROR))?;
    rows.seek_end().map_err(exit::with(exit::ERROR))?;

    let mut left = match run.flags.uint("limit") {
        0 => u64::MAX,
        limit => limit,
    };
    while left > 0
        && let Some((key, value)) = rows.previous().map_err(exit::with(exit::ERROR))?
    {
        let plain = || format!("key={}, value={}", quote(&key), quote(&value));
        let line = match known {
            Some(bucket) => {
                decode_row(bucket, &key, &value, &schema, plain).map_err(exit::with(exit::ERROR))?
            }
            None => plain(),
        };
        write_line(&line)?;
        left -= 1;
    }
    Ok(())
}

/// Formats a row for `--decode`. Rows without a decoded form are formatted by `plain`.
fn decode_row(
    bucket: Bucket,
    key: &Bytes,
    value: &Bytes,
    schema: &Schema,
    plain: impl Fn() -> String,
) -> Result<String, String> {
    let malformed = |error: &dyn std::fmt::Display| format!("{}: {error}", plain());
    Ok(match bucket {
        Bucket::Key => {
            let RowKey { main, sub, tombstone } = RowKey::read(key).map_err(|error| malformed(&error))?;
            let state = KeyValueRef::decode(value).map_err(|error| malformed(&error))?;
            format!(
                "rev={{Revision:{{Main:{main} Sub:{sub}}} tombstone:{tombstone}}}, value=[key {} | val {} | created {} | mod {} | ver {}]",
                quote(state.key),
                quote(state.value),
                state.create_revision,
                state.mod_revision,
                state.version
            )
        }
        Bucket::Lease => {
            let lease = leasepb::Lease::decode(value.clone()).map_err(|error| malformed(&error))?;
            let ttl = lease.ttl;
            let remaining = lease.remaining_ttl;
            format!("lease ID={:016x}, TTL={ttl}s, remaining TTL={remaining}s", lease.id)
        }
        Bucket::AuthRoles => {
            let role = authpb::Role::decode(value.clone()).map_err(|error| malformed(&error))?;
            let permissions = role.key_permission.iter();
            let texts =
                permissions.filter_map(|p| schema.text("authpb.Permission", p.encode_to_vec().into()));
            let texts: Vec<String> = texts.collect();
            format!("role={}, keyPermission=[{}]", quote(&role.name), texts.join(" "))
        }
        Bucket::AuthUsers => {
            let user = authpb::User::decode(value.clone()).map_err(|error| malformed(&error))?;
            let roles: Vec<String> = user.roles.iter().map(quote).collect();
            let options = user.options.map_or_else(
                || Some("<nil>".to_owned()),
                |options| schema.text("authpb.UserAddOptions", options.encode_to_vec().into()),
            );
            let options = options.unwrap_or_default();
            format!("user={}, roles=[{}], option={options}", quote(&user.name), roles.join(" "))
        }
        Bucket::Auth | Bucket::Meta => match &value[..] {
            _ if [meta::SCHEDULED_COMPACT, meta::FINISHED_COMPACT].contains(&&key[..]) => {
                let mark = RowKey::read(value).map_err(|error| malformed(&error))?;
                format!("key={}, value={{{} {}}}", quote(key), mark.main, mark.sub)
            }
            // The flag that enables authentication is the only one-byte value.
            [byte] => format!("key={}, value=[{byte}]", quote(key)),
            bytes => match <[u8; 8]>::try_from(bytes) {
                Ok(number) => format!("key={}, value={}", quote(key), u64::from_be_bytes(number)),
                Err(_) => plain(),
            },
        },
        Bucket::Alarm | Bucket::Cluster | Bucket::Members | Bucket::MembersRemoved => plain(),
    })
}
