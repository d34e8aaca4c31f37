//! The flags that name a backup and a moment in it. Other tools take them too.

use cobra::flag::{Flag, Kind};

pub const FROM: Flag = Flag::string("from", "", "the backup location: a directory, or s3://BUCKET/PREFIX");
pub const IDENTITY: Flag =
    Flag::new("identity", Kind::StringArray, "", "file with a private key; may be repeated");
pub const UNENCRYPTED: Flag = Flag::bool(
    "unencrypted",
    "with --identity: also accept an unencrypted chain, which needs no key to forge",
);
pub const INSTANCE: Flag =
    Flag::bool("instance-credentials", "get this machine's credentials from the cloud's metadata service");
pub const CHAIN: Flag =
    Flag::string("chain", "", "use only this chain; `list` and error messages show the names");
pub const TO_TIME: Flag =
    Flag::string("to-time", "", "such as 2026-03-01T14:30:00Z, \"2026-03-01 14:30\" (local) or \"10m ago\"");
pub const TO_REVISION: Flag = Flag::int("to-revision", "stop after the write with this revision");
pub const HOSTS: Flag =
    Flag::new("hosts", Kind::Strings, "", "all hosts, each with the http URL of its --listen-metrics-urls");
