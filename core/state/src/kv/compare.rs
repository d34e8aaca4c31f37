//! Evaluates a transaction's compares on the state before the transaction. A compare must hold for every key in its
//! range.

use super::decode_row;
use crate::Error;
use bytes::Bytes;
use mvcc::{Collect, KeyInfo, KeyRange, Revision, Write};
use proto::etcdserverpb::{
    Compare,
    compare::{CompareResult, CompareTarget, TargetUnion},
};
use std::cmp::Ordering;

/// True if all compares hold, or if there are none.
pub(super) fn all(write: &Write<'_>, compares: &[Compare]) -> Result<bool, Error> {
    for compare in compares {
        let (one, mut many);
        let keys = if compare.range_end.is_empty() {
            write.count_range();
            one = write.find(&compare.key);
            one.as_slice()
        } else {
            many = write.range(range(compare), 0, Collect::Keys(usize::MAX)).keys;
            if needs_rows(compare) {
                // This is the order of the rows in the file.
                many.sort_unstable_by_key(|info| info.modified);
            }
            &many
        };

        let row = |at| write.value(at).map_err(Error::from_mvcc);
        let holds = if keys.is_empty() { absent_holds(compare) } else { keys_hold(compare, keys, &row)? };
        if !holds {
            return Ok(false);
        }
    }
    Ok(true)
}

pub(super) fn range(compare: &Compare) -> KeyRange {
    KeyRange::new(compare.key.clone(), compare.range_end.clone())
}

/// Whether the compare must read rows. The index stores neither values nor leases.
pub(super) fn needs_rows(compare: &Compare) -> bool {
    [CompareTarget::Value as i32, CompareTarget::Lease as i32].contains(&compare.target)
}

/// The result for a range without keys: a value compare fails, and numeric fields count as zero.
pub(super) fn absent_holds(compare: &Compare) -> bool {
    compare.target != CompareTarget::Value as i32 && result_holds(compare, number(compare, |_| 0))
}

/// True if the compare holds for all of `keys`. `row` reads the row of a revision.
pub(super) fn keys_hold(
    compare: &Compare,
    keys: &[KeyInfo],
    row: &dyn Fn(Revision) -> Result<Bytes, Error>,
) -> Result<bool, Error> {
    for info in keys {
        if !key_holds(compare, info, row)? {
            return Ok(false);
        }
    }
    Ok(true)
}

fn key_holds(
    compare: &Compare,
    info: &KeyInfo,
    row: &dyn Fn(Revision) -> Result<Bytes, Error>,
) -> Result<bool, Error> {
    let row = || decode_row(row(info.modified)?);
    let ordering = match CompareTarget::try_from(compare.target) {
        Ok(CompareTarget::Value) => {
            let given = match &compare.target_union {
                Some(TargetUnion::Value(value)) => &value[..],
                _ => &[],
            };
            row()?.value[..].cmp(given)
        }
        Ok(CompareTarget::Lease) => {
            let lease = row()?.lease;
            number(compare, |_| lease)
        }
        Ok(CompareTarget::Version | CompareTarget::Create | CompareTarget::Mod) | Err(_) => {
            number(compare, |target| match target {
                CompareTarget::Version => info.version,
                CompareTarget::Create => info.created.main,
                CompareTarget::Mod => info.modified.main,
                CompareTarget::Value | CompareTarget::Lease => 0,
            })
        }
    };

    Ok(result_holds(compare, ordering))
}

/// Compares a key's version, revision or lease, which `stored` returns, with the operand of `compare`. The operand counts as
/// 0 if it is missing or does not match the compare's target. An unknown target gives `Equal`.
fn number(compare: &Compare, stored: impl FnOnce(CompareTarget) -> i64) -> Ordering {
    let Ok(target) = CompareTarget::try_from(compare.target) else {
        return Ordering::Equal;
    };

    let given = match (target, &compare.target_union) {
        (CompareTarget::Version, Some(TargetUnion::Version(given)))
        | (CompareTarget::Create, Some(TargetUnion::CreateRevision(given)))
        | (CompareTarget::Mod, Some(TargetUnion::ModRevision(given)))
        | (CompareTarget::Lease, Some(TargetUnion::Lease(given))) => *given,
        _ => 0,
    };
    stored(target).cmp(&given)
}

/// True if `ordering` satisfies the compare's operator. An unknown operator is always satisfied.
fn result_holds(compare: &Compare, ordering: Ordering) -> bool {
    match CompareResult::try_from(compare.result) {
        Ok(CompareResult::Equal) => ordering.is_eq(),
        Ok(CompareResult::NotEqual) => ordering.is_ne(),
        Ok(CompareResult::Greater) => ordering.is_gt(),
        Ok(CompareResult::Less) => ordering.is_lt(),
        Err(_) => true,
    }
}
