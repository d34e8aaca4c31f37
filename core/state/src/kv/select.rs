//! Filters, sort orders and limits of ranges. Everything except sorting by value needs only the index.

use mvcc::{Collect, Hits, KeyInfo};
use proto::etcdserverpb::{
    RangeRequest,
    range_request::{SortOrder, SortTarget},
};

/// True when the response is in ascending key order, as the index yields it.
pub(super) fn is_in_key_order(request: &RangeRequest) -> bool {
    sort_order(request).is_none()
}

pub(super) fn has_filters(request: &RangeRequest) -> bool {
    request.min_mod_revision != 0
        || request.max_mod_revision != 0
        || request.min_create_revision != 0
        || request.max_create_revision != 0
}

/// True when the response is one key's row, unmodified.
pub(super) fn is_one_row(request: &RangeRequest) -> bool {
    let whole = !request.count_only && !request.keys_only;
    request.range_end.is_empty() && whole && !has_filters(request)
}

/// Decides what a scan must collect for the request. With a limit, the scan collects one extra key, which shows whether
/// to set `more`. With sorting or filters, it collects all keys, and [`prune`] drops most of them between its steps.
pub(super) fn collect(request: &RangeRequest) -> Collect {
    let filtered = has_filters(request);
    let limit = match usize::try_from(request.limit) {
        Ok(limit) if limit > 0 && is_in_key_order(request) && !filtered => limit.saturating_add(1),
        _ => usize::MAX,
    };

    if request.count_only {
        Collect::Nothing
    } else if needs_rows(request) && is_in_key_order(request) && !filtered {
        Collect::Rows(limit)
    } else {
        Collect::Keys(limit)
    }
}

/// True if the request needs the stored rows. A keys-only request that does not sort by value is answered from the key index
/// alone.
pub(super) fn needs_rows(request: &RangeRequest) -> bool {
    !request.keys_only || request.sort_target == SortTarget::Value as i32
}

/// The order to sort in; `None` for ascending key order. `NONE` with a target other than the key means ascending.
fn sort_order(request: &RangeRequest) -> Option<SortOrder> {
    let by_key = request.sort_target == SortTarget::Key as i32;
    match SortOrder::try_from(request.sort_order) {
        Ok(SortOrder::Descend) => Some(SortOrder::Descend),
        Ok(SortOrder::Ascend | SortOrder::None) if by_key => None,
        Ok(SortOrder::Ascend | SortOrder::None) => Some(SortOrder::Ascend),
        // Validation rejects other values. If the log contains one anyway, use key order.
        Err(_) => None,
    }
}

/// True when the values must be read before the response can be sorted and limited.
pub(super) fn sorts_by_value(request: &RangeRequest) -> bool {
    request.sort_target == SortTarget::Value as i32 && sort_order(request).is_some()
}

/// Filters, sorts and limits the keys, and returns whether the limit dropped any. For a sort by value it only filters,
/// because sorting and limiting must wait until the values are read.
pub(super) fn select(request: &RangeRequest, found: &mut Vec<KeyInfo>) -> bool {
    if has_filters(request) {
        found.retain(|info| passes_filters(request, info));
    }
    if sorts_by_value(request) {
        return false;
    }

    match rank(request) {
        Some(rank) => found.sort_by_key(rank),
        // The index yields ascending keys.
        None if is_descending_by_key(request) => found.reverse(),
        None => {}
    }

    apply_limit(request, found)
}

pub(super) fn is_descending(request: &RangeRequest) -> bool {
    sort_order(request) == Some(SortOrder::Descend)
}

fn is_descending_by_key(request: &RangeRequest) -> bool {
    is_descending(request) && request.sort_target == SortTarget::Key as i32
}

/// Drops the keys of an unfinished scan that [`select`] would drop whatever follows. It keeps one more than the limit, which
/// shows whether to set `more`. It waits until it can drop half of the keys, so that the total cost stays linear.
pub(super) fn prune(request: &RangeRequest, hits: &mut Hits) {
    let kept = limit(request).saturating_add(1);
    if hits.keys.len() / 2 < kept || sorts_by_value(request) {
        return;
    }
    hits.retain(|info| passes_filters(request, info));
    if hits.keys.len() <= kept {
        return;
    }

    // Among equal ranks, the lower key comes first in the response.
    let rank = rank(request);
    let place = |position: usize, info: &KeyInfo| match &rank {
        Some(rank) => (rank(info), position),
        None if is_descending_by_key(request) => (0, !position),
        None => (0, position),
    };
    let mut places =
        Vec::from_iter(hits.keys.iter().enumerate().map(|(position, info)| place(position, info)));
    let first_dropped = *places.select_nth_unstable(kept).1;

    let mut position = 0;
    hits.retain(|info| {
        position += 1;
        place(position - 1, info) < first_dropped
    });
}

/// For a sort by a number of the index, returns the function by whose result the keys ascend.
fn rank(request: &RangeRequest) -> Option<impl Fn(&KeyInfo) -> i64> {
    let sign = if sort_order(request)? == SortOrder::Descend { -1 } else { 1 };
    let number: fn(&KeyInfo) -> i64 = match SortTarget::try_from(request.sort_target) {
        Ok(SortTarget::Version) => |info| info.version,
        Ok(SortTarget::Create) => |info| info.created.main,
        Ok(SortTarget::Mod) => |info| info.modified.main,
        Ok(SortTarget::Key | SortTarget::Value) | Err(_) => return None,
    };
    Some(move |info: &KeyInfo| number(info).saturating_mul(sign))
}

fn passes_filters(request: &RangeRequest, info: &KeyInfo) -> bool {
    let within =
        |revision: i64, min: i64, max: i64| (min == 0 || revision >= min) && (max == 0 || revision <= max);
    within(info.modified.main, request.min_mod_revision, request.max_mod_revision)
        && within(info.created.main, request.min_create_revision, request.max_create_revision)
}

/// The maximum number of KeyValues in the response; `usize::MAX` if the request sets no limit.
pub(super) fn limit(request: &RangeRequest) -> usize {
    usize::try_from(request.limit).ok().filter(|limit| *limit > 0).unwrap_or(usize::MAX)
}

pub(super) fn apply_limit<T>(request: &RangeRequest, rows: &mut Vec<T>) -> bool {
    let more = rows.len() > limit(request);
    rows.truncate(limit(request));
    more
}
