//! One level of the key space. The member counts the keys of a large folder, and does not send them.

use proto::keys::KeyRange;
use proto::mvccpb::KeyValue;
use serde::Serialize;
use terminal::Raw;

use crate::{
    cluster::Cluster,
    error::Error,
    pages::{PAGE_KEYS_FIRST, PAGE_KEYS_MAX, Pages, count, count_part},
    progress::{OnProgress, report},
    window::between,
};

const SEPARATOR: u8 = b'/';
/// Pages grow while they have fewer keys than this for each entry. Larger folders are faster to skip than to read.
const KEYS_PER_ENTRY_MAX: usize = 64;
/// The most bytes of a name that [`near_end`] searches. Each takes eight requests.
const SEARCHED_BYTES_MAX: usize = 64;

#[derive(Clone, Debug, Default)]
pub struct ListOptions {
    /// The name of an entry, after which the listing begins.
    pub after: Option<Vec<u8>>,
    /// A key or a folder's name, at which the listing begins.
    pub from: Option<Vec<u8>>,
    /// The most entries to return.
    pub limit: Option<usize>,
    /// The listing also ends with the entry at which the names reach this many bytes.
    pub bytes_max: Option<usize>,
    /// 0 selects the current revision.
    pub revision: i64,
}

#[derive(Clone, Debug, Serialize)]
pub struct Listing {
    /// The given prefix, with a slash added if it names a folder and nothing else.
    pub prefix: Raw,
    pub revision: i64,
    pub entries: Vec<Entry>,
    /// The number of keys after the last entry. It is 0 unless the limit has cut the listing.
    pub remaining_keys: u64,
}

#[derive(Clone, Debug, Serialize)]
pub struct Entry {
    /// A whole key, or a folder's prefix with its final slash.
    pub name: Raw,
    pub is_folder: bool,
    /// The number of keys at any depth; 1 for a key.
    pub keys: u64,
}

/// Lists the keys and folders that begin with `prefix`. The progress is in keys.
///
/// # Errors
/// A call fails, or the revision is compacted meanwhile.
pub async fn list(
    cluster: &Cluster,
    prefix: &[u8],
    options: &ListOptions,
    on_progress: OnProgress<'_>,
) -> Result<Listing, Error> {
    let (prefix, revision) = complete(cluster, prefix, options.revision).await?;
    let mut pages = Pages::keys_only(cluster, KeyRange::prefix(&prefix), revision);
    if let Some(after) = &options.after {
        let folder = if after.starts_with(&prefix) { folder_of(after, &prefix) } else { None };
        pages.skip(&folder.map_or_else(|| KeyRange::one(after.to_vec()), KeyRange::prefix));
    }
    if let Some(from) = &options.from {
        pages.skip(&between(Vec::new(), Some(from.clone())));
    }

    let limit = options.limit.unwrap_or(usize::MAX);
    let mut bytes_left = options.bytes_max.unwrap_or(usize::MAX);
    let mut entries = Vec::new();
    let mut listed = 0;
    let mut page_keys = PAGE_KEYS_FIRST;
    let mut page = pages.next(page_keys).await?;
    let revision = pages.revision;
    let total = pages.total.unwrap_or(0);

    while !page.is_empty() {
        let mut found = group(&page, &prefix);
        let is_dense = found.len() > 1 && page.len() < found.len() * KEYS_PER_ENTRY_MAX;
        page_keys =
            if is_dense { page_keys * 4 } else { page_keys / 4 }.clamp(PAGE_KEYS_FIRST, PAGE_KEYS_MAX);

        found.truncate(limit - entries.len());
        found.retain(|entry| {
            let has_room = bytes_left > 0;
            bytes_left = bytes_left.saturating_sub(entry.name.0.len());
            has_room
        });
        let is_full = entries.len() + found.len() == limit || bytes_left == 0;

        // The last folder may continue after the page.
        let open = found.last_mut().filter(|entry| entry.is_folder);
        let open = open.map(|folder| (KeyRange::prefix(&folder.name.0), folder));
        if let Some((span, _)) = &open {
            pages.skip(span);
        }
        let recount = async {
            if let Some((span, folder)) = open {
                folder.keys = count_part(cluster, &span, revision).await?;
            }
            Ok(())
        };
        let next = async { if is_full { Ok(Vec::new()) } else { pages.next(page_keys).await } };
        ((), page) = tokio::try_join!(recount, next)?;

        listed += found.iter().map(|entry| entry.keys).sum::<u64>();
        entries.append(&mut found);
        report(on_progress, listed, total)?;
    }

    Ok(Listing { prefix: Raw(prefix), revision, entries, remaining_keys: total.saturating_sub(listed) })
}

/// Returns a value of [`ListOptions::from`] that selects the last folder of a level, or its last keys, at most `keys_max`.
///
/// It bisects the name of the last key with counts, because a member reads a whole range to sort it backwards.
///
/// # Errors
/// A call fails.
pub async fn near_end(cluster: &Cluster, level: &Listing, keys_max: u64) -> Result<Vec<u8>, Error> {
    let prefix = &level.prefix.0;
    let end = KeyRange::prefix(prefix).end_key();
    let mut from = prefix.clone();
    while from.len() < prefix.len() + SEARCHED_BYTES_MAX && folder_of(&from, prefix).is_none() {
        let mut byte = 0;
        for bit in (0..u8::BITS).rev() {
            let start = [&from[..], &[byte | 1 << bit]].concat();
            match count(cluster, &between(start.clone(), end.clone()), level.revision).await?.keys {
                0 => {}
                keys if keys <= keys_max => return Ok(start),
                _ => byte |= 1 << bit,
            }
        }
        from.push(byte);
    }
    Ok(from)
}

/// Adds a slash to `prefix` if that hides no key that the user may list. Also fixes the revision.
async fn complete(cluster: &Cluster, prefix: &[u8], revision: i64) -> Result<(Vec<u8>, i64), Error> {
    let fix = |current| if revision == 0 { current } else { revision };
    if prefix.last().is_none_or(|last| *last == SEPARATOR) {
        // The listing may begin after the last key, and then make no request that finds the revision.
        let first = KeyRange::one(KeyRange::prefix(prefix).key);
        return Ok((prefix.to_vec(), fix(count(cluster, &first, revision).await?.current_revision)));
    }

    let folder = [prefix, &[SEPARATOR]].concat();
    let inside = count(cluster, &KeyRange::prefix(&folder), revision).await?;
    let revision = fix(inside.current_revision);
    let is_folder = match count(cluster, &KeyRange::prefix(prefix), revision).await {
        Err(error) if error.is_denied() => true,
        all => all?.keys == inside.keys && inside.keys > 0,
    };
    Ok((if is_folder { folder } else { prefix.to_vec() }, revision))
}

fn group(page: &[KeyValue], prefix: &[u8]) -> Vec<Entry> {
    let mut entries: Vec<Entry> = Vec::new();
    for row in page {
        let folder = folder_of(&row.key, prefix);
        let name = folder.unwrap_or(&row.key);
        match entries.last_mut() {
            Some(last) if last.name.0 == name => last.keys += 1,
            _ => entries.push(Entry { name: Raw(name.to_vec()), is_folder: folder.is_some(), keys: 1 }),
        }
    }
    entries
}

/// Returns the folder just below `prefix` that holds `key`. A slash at the start of a key ends no folder, so that the
/// top level shows `/registry/`, not `/`.
#[must_use]
pub fn folder_of<'a>(key: &'a [u8], prefix: &[u8]) -> Option<&'a [u8]> {
    let start = prefix.len().max(1);
    let length = key.get(start..)?.iter().position(|byte| *byte == SEPARATOR)?;
    Some(&key[..=start + length])
}
