//! Filters, sort orders and limits of ranges. Everything except sorting by value needs only the index.

use mvcc::{Collect, KeyInfo};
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
/// to set `more`. With sorting or filters, it collects all keys.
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

/// False when the index has enough data: the request is keys-only and does not sort by value.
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

/// Filters, sorts and limits the keys, and returns whether the limit dropped any. If [`sorts_by_value`], it only
/// filters.
pub(super) fn select(request: &RangeRequest, found: &mut Vec<KeyInfo>) -> bool {
    filter(request, found);
    if sorts_by_value(request) {
        return false;
    }

    if let Some(order) = sort_order(request) {
        let descending = order == SortOrder::Descend;
        match SortTarget::try_from(request.sort_target) {
            // The index yields ascending keys, and only a descending sort by key gets here.
            Ok(SortTarget::Key) => found.reverse(),
            Ok(SortTarget::Version) => sort(found, descending, |info| info.version),
            Ok(SortTarget::Create) => sort(found, descending, |info| info.created.main),
            Ok(SortTarget::Mod) => sort(found, descending, |info| info.modified.main),
            Ok(SortTarget::Value) | Err(_) => {}
        }
    }

    apply_limit(request, found)
}

pub(super) fn is_descending(request: &RangeRequest) -> bool {
    sort_order(request) == Some(SortOrder::Descend)
}

fn sort(found: &mut [KeyInfo], descending: bool, by: impl Fn(&KeyInfo) -> i64) {
    if descending {
        found.sort_by_key(|info| std::cmp::Reverse(by(info)));
    } else {
        found.sort_by_key(by);
    }
}

fn filter(request: &RangeRequest, found: &mut Vec<KeyInfo>) {
    if !has_filters(request) {
        return;
    }

    let within =
        |revision: i64, min: i64, max: i64| (min == 0 || revision >= min) && (max == 0 || revision <= max);
    found.retain(|info| {
        within(info.modified.main, request.min_mod_revision, request.max_mod_revision)
            && within(info.created.main, request.min_create_revision, request.max_create_revision)
    });
}

/// The most rows of the response.
pub(super) fn limit(request: &RangeRequest) -> usize {
    usize::try_from(request.limit).ok().filter(|limit| *limit > 0).unwrap_or(usize::MAX)
}

pub(super) fn apply_limit<T>(request: &RangeRequest, rows: &mut Vec<T>) -> bool {
    let more = rows.len() > limit(request);
    rows.truncate(limit(request));
    more
}
