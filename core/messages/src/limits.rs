//! Storage limits for key prefixes: the format of the rules that set them, and a member's report of how much of each is used.
//!
//! A rule is stored as an ordinary etcd key. The key is `quorate/limits/` ([`RULES`]) followed by the prefix to limit
//! ([`Pattern`]), and the value is the limit ([`Setting`]). A *folder* is a prefix that ends in `/`, such as `/tenants/a/`.

use serde::{Deserialize, Serialize};
use std::{fmt, str::FromStr};
use units::MemberId;

/// `GET` returns a [`Report`] of all storage limits, and needs the role `root`. With the parameter `prefix` (a Go string
/// literal), the report has only the limits that may apply to keys with that prefix, and needs only permission to write
/// all those keys.
pub const PATH: &str = "/quorate/limits";

/// The reserved prefix of the keys that define storage limits, one rule per key. It has no leading slash, so that
/// deleting everything under `/` does not delete the rules.
pub const RULES: &[u8] = crate::moves::LIMIT_RULES;

/// The fixed overhead, in bytes, that each stored revision of a key counts against its prefix's storage limit, in
/// addition to the length of its key and value.
pub const REVISION_BYTES: u64 = 256;
/// Once a prefix uses this percentage of its storage limit, new keys under it are refused. The rest of the limit is left
/// for updates of existing keys.
pub const NEW_KEYS_PERCENT: u64 = 90;
/// Once a prefix uses this percentage of its storage limit, `quorate doctor` warns, and `--quorate-reclaim` may compact old history.
pub const NEARLY_FULL_PERCENT: u64 = 80;
/// `--quorate-reclaim` compacts for a prefix only if that frees this percentage of its limit, beyond any excess over the
/// limit. It is half the room that is left for updates, so a prefix that updates have filled always reaches it.
pub const USEFUL_ROOM_PERCENT: u64 = 5;
/// For this many milliseconds after a refused write, the tools report that its prefix refuses writes. The alert
/// `EtcdPrefixRefusesWrites` has the same period.
pub const RECENT_REFUSAL_MS: u64 = 300_000;

/// Maximum number of storage limit rules that a member accepts.
pub const RULES_MAX: usize = 10_000;
const PATTERN_BYTES_MAX: usize = 512;
/// The smallest storage limit that can be set. A smaller number is most likely a size whose unit was forgotten.
const SIZE_BYTES_MIN: u64 = 1 << 10;

/// The folder that a final `*` stands for is cut to this many bytes, and folders that are equal up to there share one
/// limit. A `*` in the middle matches no longer folder. That bounds the length of the names in errors and metrics.
const FOLDER_NAME_BYTES_MAX: usize = 256;

const WILDCARD: &[u8] = b"*/";
/// The end of a separate rule's value. It makes the value invalid as a [`Size`], so a member that does not know separate
/// rules ignores the rule, and does not take it for an ordinary one.
const SEPARATE: &str = " separate";

/// The units of a [`Size`], in descending order.
const UNITS: [(&str, u64); 9] = [
    ("TiB", 1 << 40),
    ("TB", 1_000_000_000_000),
    ("GiB", 1 << 30),
    ("GB", 1_000_000_000),
    ("MiB", 1 << 20),
    ("MB", 1_000_000),
    ("KiB", 1 << 10),
    ("kB", 1000),
    ("B", 1),
];

/// The reason why a key under `quorate/limits/` ([`RULES`]) does not define a valid storage limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Invalid {
    #[error("the prefix is empty")]
    EmptyPrefix,
    #[error("the prefix has more than {PATTERN_BYTES_MAX} bytes")]
    LongPrefix,
    #[error("a `*` may only stand for one whole folder, as in /tenants/*/ or /tenants/*/locks/")]
    MisplacedWildcard,
    #[error("the keys that hold the rules cannot be limited")]
    ReservedPrefix,
    #[error("the size is neither a number with a unit, such as 8MiB or 500MB, nor `unlimited`")]
    Size,
    #[error("the size is less than 1KiB; give its unit, such as 8MiB, or write `unlimited`")]
    SmallSize,
    #[error("a rule takes no lease")]
    Lease,
    #[error("a rule must be written whole, without ignore_value or ignore_lease")]
    Partial,
    #[error(
        "a cluster can have {RULES_MAX} rules; remove some first, and replace those of many folders by one with a `*`"
    )]
    TooMany,
}

/// The key prefix to which a storage limit applies. One of its folders may be the wildcard `*/`. Each prefix that it
/// matches then has a limit of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Pattern<'a> {
    /// The part before `*/`, or the whole prefix.
    pub base: &'a [u8],
    /// The part after `*/`, which may be empty; `None` without a wildcard.
    pub tail: Option<&'a [u8]>,
}

impl<'a> Pattern<'a> {
    pub fn parse(text: &'a [u8]) -> Result<Pattern<'a>, Invalid> {
        let (base, rest) = text.split_at(text.iter().position(|byte| *byte == b'*').unwrap_or(text.len()));
        let tail = rest.strip_prefix(WILDCARD).filter(|_| base.is_empty() || base.ends_with(b"/"));
        match text.len() {
            0 => Err(Invalid::EmptyPrefix),
            length if length > PATTERN_BYTES_MAX => Err(Invalid::LongPrefix),
            _ if tail.unwrap_or(rest).contains(&b'*') => Err(Invalid::MisplacedWildcard),
            _ if base.starts_with(RULES) => Err(Invalid::ReservedPrefix),
            _ => Ok(Pattern { base, tail }),
        }
    }

    pub fn text(self) -> Vec<u8> {
        self.with_folder(if self.tail.is_some() { WILDCARD } else { b"" })
    }

    /// Returns the prefix in which `folder`, with its final slash, takes the place of the wildcard.
    pub fn with_folder(self, folder: &[u8]) -> Vec<u8> {
        [self.base, folder, self.tail.unwrap_or_default()].concat()
    }

    /// Returns the prefix of `key` that this pattern matches.
    pub fn prefix_of(self, key: &[u8]) -> Option<&[u8]> {
        let rest = key.strip_prefix(self.base)?;
        let Some(tail) = self.tail else { return Some(&key[..self.base.len()]) };
        let folder = folder(rest).filter(|folder| tail.is_empty() || folder.ends_with(b"/"))?;
        rest[folder.len()..].starts_with(tail).then(|| &key[..self.base.len() + folder.len() + tail.len()])
    }
}

/// Returns the folder that a `*` stands for, with its final slash. `rest` is the part of a key after the pattern's base.
/// The folder is cut to [`FOLDER_NAME_BYTES_MAX`] bytes. Returns `None` if `rest` is shorter than that and has no slash.
#[inline]
pub fn folder(rest: &[u8]) -> Option<&[u8]> {
    let slash = rest.iter().take(FOLDER_NAME_BYTES_MAX).position(|byte| *byte == b'/');
    rest.get(..slash.map_or(FOLDER_NAME_BYTES_MAX, |at| at + 1))
}

/// The value of a rule, such as `8MiB` or `8MiB separate`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Setting {
    pub size: Size,
    /// True if the keys under the rule's prefix count against no limit of an enclosing prefix.
    pub is_separate: bool,
}

impl Setting {
    pub fn of_value(value: &[u8]) -> Result<Setting, Invalid> {
        let size = value.trim_ascii_end().strip_suffix(SEPARATE.as_bytes());
        Ok(Setting { size: Size::of_value(size.unwrap_or(value))?, is_separate: size.is_some() })
    }
}

impl fmt::Display for Setting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.size, if self.is_separate { SEPARATE } else { "" })
    }
}

/// A storage limit in bytes, or `None` for `unlimited`. It is printed without rounding, in the largest unit that divides it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Size(pub Option<u64>);

impl Size {
    pub fn of_value(value: &[u8]) -> Result<Size, Invalid> {
        str::from_utf8(value).map_err(|_| Invalid::Size)?.parse()
    }
}

impl FromStr for Size {
    type Err = Invalid;

    /// Parses a size such as `8MiB`, or `unlimited`. The unit is case-insensitive, and its `B` is optional, as in
    /// Kubernetes' `8Mi`.
    fn from_str(text: &str) -> Result<Size, Invalid> {
        let text = text.trim();
        if text.eq_ignore_ascii_case("unlimited") {
            return Ok(Size(None));
        }

        let number = text.trim_end_matches(|c: char| c.is_ascii_alphabetic());
        let unit = text[number.len()..].trim_suffix(['b', 'B']);
        let is_named = |(name, _): &&(&str, u64)| name[..name.len() - 1].eq_ignore_ascii_case(unit);
        let (_, factor) = UNITS.iter().find(is_named).ok_or(Invalid::Size)?;

        let bytes = number.trim_end().parse::<f64>().map_err(|_| Invalid::Size)? * *factor as f64;
        match bytes {
            _ if !(0.0..i64::MAX as f64).contains(&bytes) => Err(Invalid::Size),
            _ if bytes < SIZE_BYTES_MIN as f64 => Err(Invalid::SmallSize),
            _ => Ok(Size(Some(bytes.round() as u64))),
        }
    }
}

impl fmt::Display for Size {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(bytes) = self.0 else { return f.write_str("unlimited") };
        let (name, factor) = UNITS.into_iter().find(|(_, factor)| bytes % factor == 0).unwrap_or(("B", 1));
        write!(f, "{}{name}", bytes / factor)
    }
}

/// True if `used_bytes` are at least this percentage of `limit_bytes`.
#[inline]
pub fn reaches(used_bytes: u64, percent: u64, limit_bytes: u64) -> bool {
    u128::from(used_bytes) * 100 >= u128::from(limit_bytes) * u128::from(percent)
}

/// A member's report of the storage limits on key prefixes, and of the bytes used under each. Prefixes are quoted as Go
/// string literals.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    pub member_id: MemberId,
    /// The member's current revision. The report includes all changes of the limit rules up to this revision.
    pub revision: i64,
    /// The valid rules, ordered by prefix.
    pub rules: Vec<Rule>,
    /// The usage of each limited prefix, the fullest first. Those that have refused a write recently come right after the
    /// nearly full ones. A wildcard rule has one entry for each prefix that it matches.
    pub uses: Vec<Use>,
    /// The number of limited prefixes that `uses` leaves out, because it lists only the fullest ones.
    pub omitted: usize,
    /// Some of the keys under `quorate/limits/` ([`RULES`]) that are not valid rules. Such a key can be written only
    /// through a member that does not support limits, such as Go etcd.
    pub ignored: Vec<Ignored>,
    /// True if the member has no memory left to track more prefixes under wildcard rules (such as `/tenants/*/`). It then
    /// refuses any write that would create the first key of another such prefix.
    pub refuses_new_folders: bool,
    pub quota_bytes: Option<u64>,
    /// True if the member is configured to compact history automatically, or if the cluster has been compacted before.
    pub compacts: bool,
    /// False for a member that ignores a separate rule, and a rule with a `*` in the middle.
    #[serde(default)]
    pub knows_separate_rules: bool,
    /// The cluster's unfinished moves of prefixes. Only the report of all limits has them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub moves: Vec<crate::moves::Unfinished>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rule {
    /// The prefix as the operator has set it, with its `*/` if it has one.
    pub prefix: String,
    /// `None` for `unlimited`.
    pub limit_bytes: Option<u64>,
    /// False while the member is still reading its database to count the bytes under this rule.
    pub is_counted: bool,
    #[serde(default)]
    pub is_separate: bool,
}

impl Rule {
    pub fn setting(&self) -> Setting {
        Setting { size: Size(self.limit_bytes), is_separate: self.is_separate }
    }
}

/// The bytes that are stored under one key prefix, and that prefix's storage limit.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Use {
    pub prefix: String,
    /// The pattern of the rule that sets this limit, such as `/tenants/*/` (see [`Rule::prefix`]).
    pub rule: String,
    /// `None` for `unlimited`.
    pub limit_bytes: Option<u64>,
    pub used_bytes: u64,
    /// The number of writes that the member has refused because of this limit since the process started.
    pub refusals: u64,
    /// The time since the last of those refusals. `None` without one, or if the limit has been raised since.
    #[serde(default)]
    pub refused_age_ms: Option<u64>,
    /// True if the prefix counts against no limit of an enclosing prefix.
    #[serde(default)]
    pub is_separate: bool,
}

/// True if a prefix whose last refusal has this age is reported as refusing writes.
pub fn is_recent(refused_age_ms: Option<u64>) -> bool {
    refused_age_ms.is_some_and(|age_ms| age_ms < RECENT_REFUSAL_MS)
}

impl Use {
    pub fn reaches(&self, percent: u64) -> bool {
        self.limit_bytes.is_some_and(|limit| reaches(self.used_bytes, percent, limit))
    }

    /// The used bytes as a percentage of the limit, rounded down; `None` for `unlimited`.
    pub fn percent(&self) -> Option<u64> {
        self.used_bytes.saturating_mul(100).checked_div(self.limit_bytes?)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ignored {
    /// The key of the invalid rule without its leading `quorate/limits/` ([`RULES`]), truncated if it is long.
    pub prefix: String,
    pub reason: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_read_as_people_type_them_and_printed_exactly() {
        for (typed, printed) in [
            ("8MiB", "8MiB"),
            ("8 mib\n", "8MiB"),
            ("8Mi", "8MiB"),
            ("1.5GiB", "1536MiB"),
            ("500M", "500MB"),
            ("8388608", "8MiB"),
            ("1025B", "1025B"),
            ("Unlimited", "unlimited"),
        ] {
            let size: Size = typed.parse().unwrap();
            assert_eq!(size.to_string(), printed);
            assert_eq!(printed.parse(), Ok(size));
        }
        for typed in ["", "MiB", "8MiBs", "-8MiB", "8,5MiB", "NaN", "inf B", "1e30", "8 M iB", "８MiB"] {
            assert_eq!(typed.parse::<Size>(), Err(Invalid::Size), "{typed}");
        }
        for typed in ["0", "8", "0MiB"] {
            assert_eq!(typed.parse::<Size>(), Err(Invalid::SmallSize), "{typed}");
        }
    }

    #[test]
    fn a_separate_rule_is_no_valid_size() {
        for value in ["8MiB separate", "unlimited separate", "8192 separate\n"] {
            let setting = Setting::of_value(value.as_bytes()).unwrap();
            assert!(setting.is_separate && Setting::of_value(setting.to_string().as_bytes()) == Ok(setting));
            assert_eq!(Size::of_value(value.as_bytes()), Err(Invalid::Size), "{value}");
        }
        assert_eq!(
            Setting::of_value(b"8 mib\n"),
            Ok(Setting { size: Size(Some(8 << 20)), is_separate: false })
        );
        assert_eq!(Setting::of_value(b" separate"), Err(Invalid::Size));
    }

    #[test]
    fn one_whole_folder_may_be_a_wildcard() {
        for (text, key, prefix) in [
            ("/a/*/", "/a/b/c", Some("/a/b/")),
            ("/a/*/", "/a/b", None),
            ("*/", "a/b", Some("a/")),
            ("/a", "/ab", Some("/a")),
            ("quorate/", "quorate", None),
            ("/*/b/", "/a/b/c", Some("/a/b/")),
            ("/*/b/", "/a/a/b/c", None),
            ("/*/b/lock", "/a/b/lock", Some("/a/b/lock")),
        ] {
            let pattern = Pattern::parse(text.as_bytes()).unwrap();
            assert_eq!(pattern.prefix_of(key.as_bytes()), prefix.map(str::as_bytes), "{text} {key}");
            assert_eq!(pattern.text(), text.as_bytes());
        }
        for text in ["/a/*", "/a*/", "/*b/", "/*/b*", "/*/*/", "*"] {
            assert_eq!(Pattern::parse(text.as_bytes()), Err(Invalid::MisplacedWildcard), "{text}");
        }
        assert_eq!(Pattern::parse(b""), Err(Invalid::EmptyPrefix));
        assert_eq!(Pattern::parse(&[b'a'; 513]), Err(Invalid::LongPrefix));
        assert_eq!(Pattern::parse(b"quorate/limits/*/"), Err(Invalid::ReservedPrefix));
    }
}
