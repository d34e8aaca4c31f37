//! Decides how rows (key-value pairs) are divided into leaves. Appends, splits, merges and defragmentation all use this rule.
//!
//! A leaf takes whole pages, and its unused end counts against the database quota, which favours long leaves. But reading
//! one row loads and verifies its whole leaf, which favours short ones. So a leaf ends at the first page boundary at
//! which it wastes little. If none of the first few boundaries qualifies, it ends at the one that leaves it fullest.

use super::node::Item;
use crate::{
    file::LARGE_BYTES,
    page::{COUNT_MAX, PAGE_OVERHEAD},
};

/// The unused space in a leaf is acceptable if it is at most `leaf size / WASTE_DIVISOR`. No other way to divide the same
/// rows into leaves can then save more than a tenth of the space.
pub const WASTE_DIVISOR: usize = 11;
/// The unused space in a leaf of any size is acceptable if it is at most `page size / PAGE_WASTE_DIVISOR`. As a result,
/// rows of up to 500 bytes are always packed into leaves of one page.
const PAGE_WASTE_DIVISOR: usize = 7;
/// Maximum number of pages in a leaf. A leaf with large rows may be longer: up to [`LARGEST_ROWS_MAX`] times the size of
/// its largest row, plus one page.
const PAGES_MAX: usize = 4;
const LARGEST_ROWS_MAX: usize = 3;

/// The rows of one leaf.
#[derive(Clone, Copy, Debug)]
pub struct Packed<'a> {
    pub items: &'a [Item],
    /// The size of the leaf in bytes, rounded up to whole pages.
    pub span: usize,
    /// The number of unused bytes at the end of the leaf's last page.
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

        // If the next row is large, let this leaf have unused space in proportion to that row's size instead of its own.
        // The leaf then tends to end before the large row, so reading its small rows stays cheap.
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
