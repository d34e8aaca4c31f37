//! Shows what a rule covers right after it was set, so that the operator notices a mistyped prefix. All texts are escaped
//! for a terminal.

use client::{Client, method};
use messages::limits::{Pattern, Report, Use};
use notation::si_size;
use proto::{etcdserverpb::RangeRequest, keys::prefix_range_end};
use session::Session;
use terminal::{counted, name};

use crate::raw;

/// Says what the prefixes of `pattern` store. `uses` are the rule's entries in `report`.
pub fn stored(pattern: Pattern<'_>, uses: &[&Use], report: &Report) -> Option<String> {
    let is_complete = report.omitted == 0;
    let Some(largest) = uses.iter().filter(|row| row.used_bytes > 0).max_by_key(|row| row.used_bytes) else {
        let is_matched = |row: &Use| pattern.prefix_of(&raw(&row.prefix).0).is_some() && row.used_bytes > 0;
        if report.uses.iter().any(is_matched) {
            return Some("The keys that it matches now have other rules.".into());
        }
        return (is_complete || !uses.is_empty()).then(|| "It covers no key yet.".into());
    };

    let size = si_size(largest.used_bytes);
    Some(match pattern.tail {
        None => format!("It stores {size} now."),
        Some(_) => format!(
            "It covers {}{} now. The largest, {}, stores {size}.",
            if is_complete { "" } else { "at least " },
            counted(uses.len() as u64, "folder"),
            name(raw(&largest.prefix))
        ),
    })
}

/// Warns if `prefix`, which has no final slash, also covers a key with a longer name. A failed read gives no warning.
pub async fn neighbour(session: &Session, client: &Client, prefix: &[u8]) -> Option<String> {
    // These are all keys with the prefix, except for the prefix itself and the folder of that name.
    let followed_by = |byte: u8| [prefix, &[byte]].concat();
    for (key, range_end) in
        [(followed_by(0), followed_by(b'/')), (followed_by(b'/' + 1), prefix_range_end(prefix))]
    {
        let request = RangeRequest {
            key: key.into(),
            range_end: range_end.into(),
            limit: 1,
            keys_only: true,
            ..RangeRequest::default()
        };
        if let Some(found) = client.call(&method::RANGE, session.call(), request).await.ok()?.kvs.first() {
            return Some(format!(
                "{} also covers {}. To limit only the keys below it, remove this rule, and end the prefix with a slash.",
                name(prefix),
                name(&found.key)
            ));
        }
    }
    None
}
