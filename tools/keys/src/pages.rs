//! Reads a span of keys at one revision, in pages of bounded size.

use proto::keys::KeyRange;
use proto::{
    etcdserverpb::{RangeRequest, RangeResponse},
    mvccpb::KeyValue,
};

use crate::{
    cluster::Cluster,
    error::Error,
    window::{Page, Windows},
};

/// The keys in the first page, whose size in bytes cannot be estimated yet.
pub const PAGE_KEYS_FIRST: usize = 16;
/// The most keys in a page. Larger pages save no time, and delay the member's other calls.
pub const PAGE_KEYS_MAX: usize = 2048;
/// The size in bytes at which a page aims, going by the page before it.
const PAGE_BYTES: usize = 4 << 20;

pub struct Pages<'a> {
    cluster: &'a Cluster,
    windows: Windows,
    is_keys_only: bool,
    is_for_move: bool,
    /// The number of keys that are expected to fit in the next page.
    fitting: usize,
    /// If it begins as 0, the first page sets it to the current revision.
    pub revision: i64,
    /// The number of keys in the span, from the first page on.
    pub total: Option<u64>,
}

impl<'a> Pages<'a> {
    #[must_use]
    pub fn with_values(cluster: &'a Cluster, span: KeyRange, revision: i64) -> Pages<'a> {
        let windows = Windows::new(span);
        Pages {
            cluster,
            windows,
            is_keys_only: false,
            is_for_move: false,
            fitting: PAGE_KEYS_FIRST,
            revision,
            total: None,
        }
    }

    pub(crate) fn keys_only(cluster: &'a Cluster, span: KeyRange, revision: i64) -> Pages<'a> {
        Pages { is_keys_only: true, ..Pages::with_values(cluster, span, revision) }
    }

    /// Reads each page at the revision that is then current, and also where a move has closed the keys.
    #[must_use]
    pub fn for_move(cluster: &'a Cluster, span: KeyRange, is_keys_only: bool) -> Pages<'a> {
        Pages { is_keys_only, is_for_move: true, ..Pages::with_values(cluster, span, 0) }
    }

    async fn read(&self, request: RangeRequest) -> Result<RangeResponse, Error> {
        if !self.is_for_move {
            return if self.total.is_some() {
                self.cluster.part(request).await
            } else {
                self.cluster.range(request).await
            };
        }
        let mut pages = self.cluster.ranges_for_move(vec![RangeRequest { revision: 0, ..request }]).await?;
        pages.pop().ok_or(client::Error::UnexpectedEof.into())
    }

    /// Returns up to `limit` keys, and none only at the end.
    ///
    /// # Errors
    /// A call fails.
    pub async fn next(&mut self, limit: usize) -> Result<Vec<KeyValue>, Error> {
        while let Some(window) = self.windows.current() {
            let limit = limit.min(self.fitting);
            let request = RangeRequest {
                limit: limit as i64,
                keys_only: self.is_keys_only,
                ..request(&window, self.revision)
            };
            let page = match self.read(request).await {
                Err(Error::Client(error)) if error.is_too_large() && limit > 1 => {
                    self.fitting = limit.div_ceil(8);
                    continue;
                }
                page => page?,
            };

            if self.revision == 0 {
                self.revision = page.header.unwrap_or_default().revision;
            }
            // The first window is the whole span.
            self.total.get_or_insert(page.count as u64);

            let ends = page.kvs.first().zip(page.kvs.last());
            let ends = ends.map(|(first, last)| (&first.key[..], &last.key[..]));
            self.windows.advance(&Page {
                ends,
                count: page.count as u64,
                limit: limit as u64,
                has_more: page.more,
            });

            if !page.kvs.is_empty() {
                let bytes: usize = page.kvs.iter().map(|row| row.key.len() + row.value.len()).sum();
                self.fitting = (PAGE_BYTES * page.kvs.len() / bytes.max(1)).clamp(1, self.fitting * 4);
                self.fitting = self.fitting.min(PAGE_KEYS_MAX);
                return Ok(page.kvs);
            }
        }
        Ok(Vec::new())
    }

    /// Continues after the end of `span`.
    pub(crate) fn skip(&mut self, span: &KeyRange) {
        self.windows.skip(span);
    }
}

/// The number of keys in a span at one revision.
pub struct Count {
    pub keys: u64,
    pub current_revision: i64,
    pub cluster_id: u64,
}

/// Counts at `revision`, or now if that is 0.
pub async fn count(cluster: &Cluster, span: &KeyRange, revision: i64) -> Result<Count, Error> {
    let response = cluster.range(RangeRequest { count_only: true, ..request(span, revision) }).await?;
    let header = response.header.unwrap_or_default();
    Ok(Count {
        keys: response.count as u64,
        current_revision: header.revision,
        cluster_id: header.cluster_id,
    })
}

/// Counts the keys in a part of a span that has been read at `revision`.
pub async fn count_part(cluster: &Cluster, part: &KeyRange, revision: i64) -> Result<u64, Error> {
    Ok(cluster.part(RangeRequest { count_only: true, ..request(part, revision) }).await?.count as u64)
}

/// Counts the keys that begin with `prefix` at `revision`, or now if that is 0.
///
/// # Errors
/// The call fails.
pub async fn count_keys(cluster: &Cluster, prefix: &[u8], revision: i64) -> Result<u64, Error> {
    Ok(count(cluster, &KeyRange::prefix(prefix), revision).await?.keys)
}

fn request(span: &KeyRange, revision: i64) -> RangeRequest {
    let key = span.key.clone();
    let range_end = span.range_end().to_vec().into();
    RangeRequest { key, range_end, revision, ..RangeRequest::default() }
}
