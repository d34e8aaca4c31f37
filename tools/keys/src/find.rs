//! Searches keys for a word. A member has no index for that, so the keys are read in pages, with a rest after each.

use memchr::memmem::Finder;
use proto::keys::KeyRange;
use proto::mvccpb::KeyValue;
use serde::Serialize;
use terminal::Raw;
use tokio::time::{Instant, sleep};

use crate::{
    cluster::Cluster,
    error::Error,
    pages::{PAGE_KEYS_MAX, Pages},
    progress::{OnProgress, report},
    value::{Reveal, Value},
};

/// A search also ends once the keys that it has found have this many bytes.
const FOUND_BYTES_MAX: usize = 16 << 20;

#[derive(Clone, Debug)]
pub struct Search<'a> {
    /// The case of ASCII letters does not matter.
    pub word: &'a [u8],
    pub prefix: &'a [u8],
    /// The key after which the search begins.
    pub after: Option<Vec<u8>>,
    /// 0 selects the current revision.
    pub revision: i64,
    /// If set, the values are searched too, as far as they may be shown.
    pub values: Option<Reveal>,
    pub found_max: usize,
    pub searched_max: u64,
}

#[derive(Clone, Debug, Default, Serialize)]
pub struct Found {
    pub revision: i64,
    pub keys: Vec<Raw>,
    pub searched_keys: u64,
    /// The keys that were not found, and whose values [`Reveal::secrets`] would have searched.
    pub skipped_secrets: u64,
    /// The keys that were not found, and whose values Kubernetes has encrypted.
    pub skipped_encrypted: u64,
    /// The keys that a limit has left unsearched, and the key after which they begin.
    pub remaining_keys: u64,
    pub continue_after: Option<Raw>,
}

/// The result for one key.
enum Verdict {
    Found,
    Absent,
    Secret,
    Encrypted,
}

/// Finds a word, whatever the case of its ASCII letters.
struct Word(Finder<'static>);

impl Word {
    fn new(word: &[u8]) -> Word {
        Word(Finder::new(&word.to_ascii_lowercase()).into_owned())
    }

    fn is_in(&self, text: &[u8]) -> bool {
        self.0.find(&text.to_ascii_lowercase()).is_some()
    }
}

impl Search<'_> {
    /// A Secret is skipped whether or not its hidden part has the word, so that a count confirms no guess of a password.
    fn examine(&self, word: &Word, row: &KeyValue) -> Verdict {
        if word.is_in(&row.key) {
            return Verdict::Found;
        }
        let Some(reveal) = self.values else { return Verdict::Absent };

        let plain = kube::unframe(&row.value).unwrap_or(row.value[..].into());
        let is_in_value = word.is_in(&plain);
        match kube::may_be_concealed(&row.key, &plain).then(|| Value::stored(row, reveal)) {
            Some(Value::Encrypted { .. }) => Verdict::Encrypted,
            Some(Value::Kubernetes { yaml, .. }) if is_in_value && word.is_in(yaml.as_bytes()) => {
                Verdict::Found
            }
            Some(value) if value.is_hidden() => Verdict::Secret,
            _ if is_in_value => Verdict::Found,
            _ => Verdict::Absent,
        }
    }
}

/// The progress is in keys.
///
/// # Errors
/// A call fails, or the revision is compacted meanwhile.
pub async fn find(
    cluster: &Cluster,
    search: &Search<'_>,
    on_progress: OnProgress<'_>,
) -> Result<Found, Error> {
    let open = if search.values.is_some() { Pages::with_values } else { Pages::keys_only };
    let mut pages = open(cluster, KeyRange::prefix(search.prefix), search.revision);
    if let Some(key) = &search.after {
        pages.skip(&KeyRange::one(key.to_vec()));
    }

    let word = Word::new(search.word);
    let mut found = Found::default();
    let mut bytes = 0;
    loop {
        let begun = Instant::now();
        let page = pages.next(PAGE_KEYS_MAX).await?;
        let took = begun.elapsed();
        let total = pages.total.unwrap_or(0);
        found.revision = pages.revision;

        for row in &page {
            found.searched_keys += 1;
            match search.examine(&word, row) {
                Verdict::Found => {
                    bytes += row.key.len();
                    found.keys.push(Raw(row.key.to_vec()));
                }
                Verdict::Absent => {}
                Verdict::Secret => found.skipped_secrets += 1,
                Verdict::Encrypted => found.skipped_encrypted += 1,
            }

            let has_found_enough = found.keys.len() >= search.found_max || bytes >= FOUND_BYTES_MAX;
            if has_found_enough || found.searched_keys >= search.searched_max {
                found.remaining_keys = total.saturating_sub(found.searched_keys);
                found.continue_after = (found.remaining_keys > 0).then(|| Raw(row.key.to_vec()));
                return Ok(found);
            }
        }

        if page.is_empty() {
            return Ok(found);
        }
        report(on_progress, found.searched_keys, total)?;
        // So the search occupies the member for half of the time at most.
        sleep(took).await;
    }
}
