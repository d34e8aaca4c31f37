//! The one rule that divides rows into leaves. Appends, splits, merges and defragmentation all use it.
//!
//! A leaf takes whole pages, and its unused end counts against the quota. But a read of one row loads and verifies its whole
//! leaf. So a leaf ends at the first page boundary at which it wastes little, or else at the fullest of the first few.

use super::node::Item;
use crate::{
    file::LARGE_BYTES,
    page::{COUNT_MAX, PAGE_OVERHEAD},
};

/// A leaf may waste this fraction of itself. No other layout is then more than a tenth smaller.
pub const WASTE_DIVISOR: usize = 11;
/// It may also waste this fraction of one page, so rows of up to 500 bytes always have leaves of one page.
const PAGE_WASTE_DIVISOR: usize = 7;
/// The search for a boundary ends at this many pages, or at this many of the leaf's largest row if that is more.
const PAGES_MAX: usize = 4;
const LARGEST_ROWS_MAX: usize = 3;

/// The rows of one leaf.
#[derive(Clone, Copy, Debug)]
pub struct Packed<'a> {
    pub items: &'a [Item],
    /// The bytes of its pages.
    pub span: usize,
    /// The unused part of `span`.
    pub waste: usize,
}

pub fn pack(mut items: &[Item], page_size: usize) -> impl Iterator<Item = Packed<'_>> {
    std::iter::from_fn(move || {
        let leaf = first_leaf(items, page_size)?;
        items = &items[leaf.items.len()..];
        Some(leaf)
    })
}

fn first_leaf(items: &[Item], page_size: usize) -> Option<Packed<'_>> {
    let items = &items[..items.len().min(COUNT_MAX - 1)];
    let mut fullest: Option<Packed<'_>> = None;
    let mut size = PAGE_OVERHEAD;
    let mut span = page_size;
    let mut largest = 0;

    for (index, item) in items.iter().enumerate() {
        size += item.size();
        largest = largest.max(item.size());
        if size > span {
            span = size.next_multiple_of(page_size);
            if span > (PAGES_MAX * page_size).max(LARGEST_ROWS_MAX * largest + page_size) {
                break;
            }
        }

        let leaf = Packed { items: &items[..=index], span, waste: span - size };
        let Some(next) = items.get(index + 1).map(|next| next.size()) else { return Some(leaf) };
        if next <= leaf.waste && item.size() <= LARGE_BYTES {
            continue;
        }

        // Keeping small rows apart from a large one is worth a share of the large one's size.
        let paying = if next > LARGE_BYTES { span.max(next) } else { span };
        if leaf.waste <= (paying / WASTE_DIVISOR).max(page_size / PAGE_WASTE_DIVISOR) {
            return Some(leaf);
        }
        if fullest.is_none_or(|fullest| leaf.waste * fullest.span < fullest.waste * span) {
            fullest = Some(leaf);
        }
    }
    fullest
}
