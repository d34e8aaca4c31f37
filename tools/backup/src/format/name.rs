//! The names of chains and objects. They hold all that is known without the private key.
//!
//! A name is valid only in the exact form in which it is printed, so that one object cannot have two.

use std::fmt::{self, Display, Formatter};

use follow::Position;
use jiff::{Timestamp, civil::DateTime, tz::Offset};
use sha2::{Digest as _, Sha256};
use units::{Index, MemberId, Term};

const VERSION: &str = "v1";
const TIME: &str = "%Y%m%dT%H%M%S%.3fZ";
/// Stands in a chain's name in place of a key.
const UNENCRYPTED: &str = "plain";

/// The first half of a SHA-256.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Digest(pub u128);

impl Digest {
    /// The predecessor of a chain's first log object.
    pub const NONE: Digest = Digest(0);

    /// Covers the name too, so that a renamed object is a damaged one.
    pub fn of(chain: ChainName, kind: Kind, stored: &[u8]) -> Digest {
        let sum = Sha256::new().chain_update(format!("{chain}/{kind}\n")).chain_update(stored).finalize();
        Digest(sum[..16].iter().fold(0, |number, byte| number << 8 | u128::from(*byte)))
    }

    fn parse(text: &str) -> Option<Digest> {
        u128::from_str_radix(text, 16).ok().map(Digest)
    }
}

impl Display for Digest {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ChainName {
    /// The time of the base, or just after the end of the other chains if that is later. So the order of chains does not
    /// depend on their writers' clocks.
    pub started: Timestamp,
    pub cluster_id: u64,
    /// Identifies the set of public keys; `None` if the chain is not encrypted.
    pub key: Option<u32>,
    pub random: u32,
}

impl ChainName {
    pub fn parse(text: &str) -> Option<ChainName> {
        let [VERSION, started, cluster, key, random] = text.split('-').collect::<Vec<_>>()[..] else {
            return None;
        };
        let name = ChainName {
            started: parse_time(started)?,
            cluster_id: u64::from_str_radix(cluster, 16).ok()?,
            key: u32::from_str_radix(key, 16).ok(),
            random: u32::from_str_radix(random, 16).ok()?,
        };
        (name.to_string() == text).then_some(name)
    }

    /// True for a folder that begins like a chain, with a later version.
    pub fn is_of_later_format(text: &str) -> bool {
        let mut fields = text.strip_prefix('v').unwrap_or_default().split('-');
        fields.next().and_then(|version| version.parse::<u32>().ok()).is_some_and(|version| version > 1)
            && fields.next().and_then(parse_time).is_some()
    }

    /// Stands for this chain in the notes of others.
    pub fn token(self) -> u64 {
        token(&self.to_string())
    }

    fn suffix(self) -> &'static str {
        if self.key.is_some() { ".zst.age" } else { ".zst" }
    }
}

impl Display for ChainName {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let key = self.key.map_or(UNENCRYPTED.to_owned(), |key| format!("{key:08x}"));
        write!(
            f,
            "{VERSION}-{}-{:016x}-{key}-{:08x}",
            self.started.strftime(TIME),
            self.cluster_id,
            self.random
        )
    }
}

/// The first 8 bytes of a SHA-256.
pub fn token(text: &str) -> u64 {
    Sha256::digest(text)[..8].iter().fold(0, |number, byte| number << 8 | u64::from(*byte))
}

/// The latest time and the highest index in some chains. One of them rises if any chain goes on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct End {
    pub time: Timestamp,
    pub index: Index,
}

/// A fact about a chain, stored as the name of an object in its folder (`note-FACT`). So a listing shows it, and
/// reading it needs no key. Other chains appear in it as their [`ChainName::token`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Note {
    /// The writer that started the chain has looked for its predecessors.
    Traced,
    /// Both chains are of one cluster, without a restore between them.
    Follows(u64),
    /// The cluster was restored after the timeline of that chain had reached `end`. With `is_source`, it was restored
    /// from that timeline's history.
    Replaces { token: u64, end: End, is_source: bool },
    /// A member with this data directory is in the cluster. For another host, its running process stands for the directory.
    Directory(u64),
    /// A verification has failed, or objects have disappeared.
    Unsound(Timestamp),
    /// A majority of the voters had one of the hashes that the chain records.
    Agreed,
    /// The member that gave the base had another hash than its peers, and no majority had its own.
    Differs(Timestamp),
    /// An operator has asked for a new base.
    BaseWanted(Timestamp),
}

impl Note {
    fn parse(fields: &[&str]) -> Option<Note> {
        let hex = |text| u64::from_str_radix(text, 16).ok();
        Some(match *fields {
            ["traced"] => Note::Traced,
            ["follows", token] => Note::Follows(hex(token)?),
            [verb @ ("restores" | "passes"), token, time, index] => Note::Replaces {
                token: hex(token)?,
                end: End { time: parse_time(time)?, index: Index(index.parse().ok()?) },
                is_source: verb == "restores",
            },
            ["directory", token] => Note::Directory(hex(token)?),
            ["unsound", time] => Note::Unsound(parse_time(time)?),
            ["agreed"] => Note::Agreed,
            ["differs", time] => Note::Differs(parse_time(time)?),
            ["base", "wanted", time] => Note::BaseWanted(parse_time(time)?),
            _ => return None,
        })
    }
}

impl Display for Note {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Note::Traced => write!(f, "traced"),
            Note::Follows(token) => write!(f, "follows-{token:016x}"),
            Note::Replaces { token, end: End { time, index }, is_source } => {
                let verb = if *is_source { "restores" } else { "passes" };
                write!(f, "{verb}-{token:016x}-{}-{index}", time.strftime(TIME))
            }
            Note::Directory(token) => write!(f, "directory-{token:016x}"),
            Note::Unsound(time) => write!(f, "unsound-{}", time.strftime(TIME)),
            Note::Agreed => write!(f, "agreed"),
            Note::Differs(time) => write!(f, "differs-{}", time.strftime(TIME)),
            Note::BaseWanted(time) => write!(f, "base-wanted-{}", time.strftime(TIME)),
        }
    }
}

/// The part of the raft log that a log object holds, as its name records it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogRange {
    /// The times of its first and its last mark. Without marks, both are the predecessor's `until`.
    pub from: Timestamp,
    pub until: Timestamp,
    /// The branch up to here reaches at least this revision.
    pub revision: i64,
    /// The last entry of the branch up to here.
    pub last: Position,
    /// The ID of the member beside which it was written.
    pub writer: MemberId,
    pub previous: Digest,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A part of the base snapshot, counted from 1.
    Base {
        part: u32,
        parts: u32,
    },
    /// A hash of the live member, which the branch up to the log object `at` must reproduce.
    Hash {
        time: Timestamp,
        at: Digest,
    },
    Log(LogRange),
    Note(Note),
    /// The branch up to the log object `at` was restored and compared.
    Verified {
        time: Timestamp,
        at: Digest,
    },
}

impl Kind {
    /// A name after those of the base and the hashes, and before all others.
    pub const BEFORE_LOGS: &str = "log";

    /// A name before those of the log objects from `time` on, and before all notes and `Verified` objects.
    pub fn before_logs(time: Timestamp) -> String {
        format!("log-{}", time.strftime(TIME))
    }

    fn parse(text: &str) -> Option<Kind> {
        let hex = |text| u64::from_str_radix(text, 16).ok();
        Some(match text.split('-').collect::<Vec<_>>()[..] {
            ["base", part, "of", parts] => {
                Kind::Base { part: part.parse().ok()?, parts: parts.parse().ok()? }
            }
            ["hash", time, at] => Kind::Hash { time: parse_time(time)?, at: Digest::parse(at)? },
            ["note", ref fields @ ..] => Kind::Note(Note::parse(fields)?),
            ["verified", time, at] => Kind::Verified { time: parse_time(time)?, at: Digest::parse(at)? },
            ["log", until, length_ms, revision, index, term, request, writer, previous] => {
                let until = parse_time(until)?;
                let from_ms = until.as_millisecond().checked_sub(length_ms.parse().ok()?)?;
                Kind::Log(LogRange {
                    from: Timestamp::from_millisecond(from_ms).ok()?,
                    until,
                    revision: revision.parse().ok()?,
                    last: Position {
                        index: Index(index.parse().ok()?),
                        term: Term(term.parse().ok()?),
                        request: hex(request)?,
                    },
                    writer: MemberId(hex(writer)?),
                    previous: Digest::parse(previous)?,
                })
            }
            _ => return None,
        })
    }
}

impl Display for Kind {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Kind::Base { part, parts } => write!(f, "base-{part:06}-of-{parts:06}"),
            Kind::Hash { time, at } => write!(f, "hash-{}-{at}", time.strftime(TIME)),
            Kind::Note(note) => write!(f, "note-{note}"),
            Kind::Verified { time, at } => write!(f, "verified-{}-{at}", time.strftime(TIME)),
            Kind::Log(LogRange { from, until, revision, last, writer, previous }) => {
                let before = Kind::before_logs(*until);
                let length_ms = until.as_millisecond() - from.as_millisecond();
                let Position { index, term, request } = last;
                write!(f, "{before}-{length_ms}-{revision}-{index}-{term}-{request:x}-{writer:x}-{previous}")
            }
        }
    }
}

/// A stored object. It prints as its path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Object {
    pub chain: ChainName,
    pub kind: Kind,
    pub digest: Digest,
    pub stored_bytes: u64,
}

impl Object {
    pub fn parse(chain: ChainName, name: &str, stored_bytes: u64) -> Option<Object> {
        let (kind, digest) = name.strip_suffix(chain.suffix())?.rsplit_once('-')?;
        let object = Object { chain, kind: Kind::parse(kind)?, digest: Digest::parse(digest)?, stored_bytes };
        (object.name() == name).then_some(object)
    }

    /// The name within the chain's folder.
    pub fn name(&self) -> String {
        format!("{}-{}{}", self.kind, self.digest, self.chain.suffix())
    }

    /// # Panics
    /// This is no log object.
    pub fn range(&self) -> LogRange {
        match self.kind {
            Kind::Log(range) => range,
            _ => unreachable!("{self} is no log object"),
        }
    }
}

impl Display for Object {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.chain, self.name())
    }
}

fn parse_time(text: &str) -> Option<Timestamp> {
    Offset::UTC.to_timestamp(DateTime::strptime(TIME, text).ok()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const CHAIN: &str = "v1-20261226T094500.120Z-8e9e05c52164694d-plain-3fa9c2d1";

    #[test]
    fn only_the_exact_form_is_a_name() {
        let chain = ChainName::parse(CHAIN).unwrap();
        let digest = Digest(0xab);
        for kind in [
            "base-000002-of-000003".to_owned(),
            format!("hash-20261226T094505.000Z-{digest}"),
            format!("log-20261226T094505.000Z-4010-77-90-2-a1-b2-{digest}"),
            format!("verified-20261226T094505.000Z-{digest}"),
            "note-traced".to_owned(),
            "note-follows-00000000000000a1".to_owned(),
            "note-restores-00000000000000a1-20261226T094505.000Z-90".to_owned(),
            "note-passes-00000000000000a1-20261226T094505.000Z-90".to_owned(),
            "note-directory-00000000000000a1".to_owned(),
            "note-unsound-20261226T094505.000Z".to_owned(),
            "note-agreed".to_owned(),
            "note-differs-20261226T094505.000Z".to_owned(),
            "note-base-wanted-20261226T094505.000Z".to_owned(),
        ] {
            let name = format!("{kind}-{digest}.zst");
            assert_eq!(Object::parse(chain, &name, 0).unwrap().name(), name);
            for other in [
                format!("{name}.age"),
                format!("{name}.part"),
                name.replace("ab.", "AB."),
                name.replacen('-', "-0", 1),
            ] {
                assert_eq!(Object::parse(chain, &other, 0), None, "{other}");
            }
        }
        assert_eq!(ChainName::parse(&CHAIN.replace("plain", "other")), None);
        assert!(ChainName::is_of_later_format(&CHAIN.replace("v1", "v2")));
        assert!(!ChainName::is_of_later_format(CHAIN) && !ChainName::is_of_later_format("v2-photos"));
    }

    #[test]
    fn the_longest_name_fits_a_file_system() {
        let last = Position { index: Index::MAX, term: Term::MAX, request: u64::MAX };
        let from = Timestamp::UNIX_EPOCH;
        let until = Timestamp::MAX;
        let previous = Digest::NONE;
        let kind = Kind::Log(LogRange {
            from,
            until,
            revision: i64::MAX,
            last,
            writer: MemberId(u64::MAX),
            previous,
        });
        let chain = ChainName { key: Some(1), ..ChainName::parse(CHAIN).unwrap() };
        assert!(
            Object { chain, kind, digest: previous, stored_bytes: 0 }.name().len() + ".part".len() <= 255
        );
    }
}
