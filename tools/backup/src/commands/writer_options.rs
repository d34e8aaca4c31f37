//! The flags of `backup run` that configure the writer.

use std::path::Path;

use cobra::{
    exit::{Failure, bad_args},
    flag::Flags,
};
use follow::{
    Log,
    flags::{DATA_DIR, WAL_DIR},
};
use jiff::SignedDuration;

use super::options::{RetentionOptions, duration};
use crate::{
    flags::{IDENTITY, UNENCRYPTED},
    location::StoreAccess,
    writer::Settings,
};

/// Small enough for one put, and for several to be in memory.
const OBJECT_BYTES: usize = 16 << 20;
/// A log of this size is replayed in a few minutes, so a small database needs no new base before it.
const LOG_BYTES_MIN: u64 = 1 << 30;
/// A chain needs some seconds to get its first hash.
const BASE_INTERVAL_MIN: SignedDuration = SignedDuration::from_secs(10);
/// The log objects of about an hour: the time that an operator has from a restore to the stop of the old cluster.
const SWITCH_LOGS_MAX: usize = 720;

pub struct WriterOptions<'a> {
    /// The store in `--to`.
    pub url: &'a str,
    pub access: StoreAccess,
    /// `None` without `--recipient`. An empty list is a mistake.
    pub recipients: Option<&'a [String]>,
    pub data_dir: &'a Path,
    /// Empty without `--wal-dir`.
    pub wal_dir: &'a Path,
    pub log: Log,
    pub settings: Settings,
}

impl WriterOptions<'_> {
    pub fn parse(flags: &Flags) -> Result<WriterOptions<'_>, Failure> {
        follow::flags::check_data_dir(flags)?;

        Ok(WriterOptions {
            url: flags.string("to"),
            access: StoreAccess::parse(flags),
            recipients: flags.changed("recipient").then(|| flags.strings("recipient")),
            data_dir: Path::new(flags.string(DATA_DIR.name)),
            wal_dir: Path::new(flags.string(WAL_DIR.name)),
            log: follow::flags::log(flags),
            settings: settings(flags)?,
        })
    }
}

fn settings(flags: &Flags) -> Result<Settings, Failure> {
    let base_interval = duration("base-interval", flags.string("base-interval"))?;
    if base_interval < BASE_INTERVAL_MIN {
        return Err(bad_args(format!("--base-interval must be at least {BASE_INTERVAL_MIN:#}")));
    }

    let is_write_only = flags.bool("write-only");
    let needs_reading =
        ["keep-for", "keep-chains", "verify", IDENTITY.name].into_iter().find(|name| flags.changed(name));
    if is_write_only && let Some(name) = needs_reading {
        return Err(bad_args(format!(
            "--{name} needs to read the backup location, which --write-only forbids"
        )));
    }

    Ok(Settings {
        work_dir: follow::flags::work_dir(flags)?,
        base_interval,
        log_bytes_min: LOG_BYTES_MIN,
        object_bytes: OBJECT_BYTES,
        retention: RetentionOptions::parse(flags).resolve()?,
        switch_logs_max: SWITCH_LOGS_MAX,
        may_drop_key: flags.bool(UNENCRYPTED.name),
        verifies: if flags.changed("verify") { flags.bool("verify") } else { flags.changed(IDENTITY.name) },
        is_write_only,
    })
}
