//! Certificate policies (RFC 5280, section 6.1) for a verifier that accepts any policy.
//!
//! The RFC builds a tree of valid policies, with one level per certificate. A verifier that accepts any policy only
//! needs to know whether that tree is empty at the end, which depends on its lowest level alone. This module therefore
//! keeps only that level, as a set, so that policy mappings cannot make the work grow exponentially.

use super::der::{INTEGER, OID, Reader, primitive};
use std::collections::BTreeSet;

/// The encoded object identifier of `anyPolicy` (2.5.29.32.0), a wildcard that matches every policy.
const ANY_POLICY: &[u8] = &[0x55, 0x1d, 0x20, 0];

/// The policy extensions of one certificate.
#[derive(Debug, Default)]
pub(super) struct Policies {
    /// The encoded identifiers of the policies that the certificate lists.
    asserted: BTreeSet<Vec<u8>>,
    /// Pairs of an issuer's policy and the subject's policy that is equivalent to it.
    mappings: Vec<(Vec<u8>, Vec<u8>)>,
    /// How many more certificates may follow in the chain before a valid policy is required.
    require_explicit: Option<usize>,
    /// How many more certificates may follow in the chain before policy mappings are forbidden.
    inhibit_mapping: Option<usize>,
    /// How many more certificates may follow in the chain before [`ANY_POLICY`] stops matching other policies.
    inhibit_any: Option<usize>,
}

impl Policies {
    pub(super) fn read_asserted(&mut self, mut value: Reader) -> Option<()> {
        let ids = value.sequence()?.list(|list| list.sequence()?.encoded_oid())?;
        // A policy that is listed twice makes the extension invalid.
        ids.into_iter().all(|id| self.asserted.insert(id.to_vec())).then_some(())
    }

    pub(super) fn read_mappings(&mut self, mut value: Reader) -> Option<()> {
        for mut pair in value.sequence()?.list(Reader::sequence)? {
            self.mappings.push((pair.read(OID)?.0.to_vec(), pair.read(OID)?.0.to_vec()));
        }
        Some(())
    }

    pub(super) fn read_constraints(&mut self, mut value: Reader) -> Option<()> {
        let mut fields = value.sequence()?;
        for (tag, count) in
            [(primitive(0), &mut self.require_explicit), (primitive(1), &mut self.inhibit_mapping)]
        {
            if fields.next_is(tag) {
                *count = fields.i64(tag)?.try_into().ok();
            }
        }
        Some(())
    }

    pub(super) fn read_inhibit_any(&mut self, mut value: Reader) -> Option<()> {
        self.inhibit_any = value.i64(INTEGER)?.try_into().ok();
        Some(())
    }

    /// Returns the policies that this certificate lists and its issuers allow. `expected` holds the allowed ones. If
    /// the certificate lists [`ANY_POLICY`] and `any_counts` is true, the result includes all of `expected`.
    fn narrow<'a>(&'a self, expected: BTreeSet<&'a [u8]>, any_counts: bool) -> BTreeSet<&'a [u8]> {
        let named = self.asserted.iter().map(Vec::as_slice).filter(|policy| *policy != ANY_POLICY);
        let mut valid: BTreeSet<_> = named.filter(|policy| covers(&expected, policy)).collect();
        if any_counts && self.asserted.contains(ANY_POLICY) {
            valid.extend(expected);
        }
        valid
    }

    /// Applies this certificate's policy mappings to `valid`, and returns the policies that the next certificate may
    /// list. If `may_map` is false, a mapped policy is dropped instead of replaced.
    fn map<'a>(&'a self, mut valid: BTreeSet<&'a [u8]>, may_map: bool) -> BTreeSet<&'a [u8]> {
        let applied: Vec<_> = self.mappings.iter().filter(|(from, _)| covers(&valid, from)).collect();
        for (from, _) in &applied {
            valid.remove(from.as_slice());
        }
        if may_map {
            valid.extend(applied.into_iter().map(|(_, to)| to.as_slice()));
        }
        valid
    }
}

fn covers(policies: &BTreeSet<&[u8]>, policy: &[u8]) -> bool {
    policies.contains(policy) || policies.contains(ANY_POLICY)
}

/// True if a chain satisfies its policy constraints. `intermediates` are ordered from the root downwards; the `bool` is
/// true for a self-issued certificate, whose subject equals its issuer.
pub(super) fn are_valid<'a>(
    intermediates: impl Iterator<Item = (&'a Policies, bool)>,
    leaf: &'a Policies,
) -> bool {
    let mut expected = BTreeSet::from([ANY_POLICY]);
    // The RFC calls these counters `explicit_policy`, `policy_mapping` and `inhibit_anyPolicy`.
    let mut until_explicit = usize::MAX;
    let mut until_no_mapping = usize::MAX;
    let mut until_no_any = usize::MAX;
    let mut all_assert = true;

    for (policies, self_issued) in intermediates {
        all_assert &= !policies.asserted.is_empty();
        let maps_any = policies.mappings.iter().any(|(from, to)| from == ANY_POLICY || to == ANY_POLICY);
        if maps_any && all_assert && until_no_mapping > 0 {
            return false;
        }

        let valid = policies.narrow(expected, until_no_any > 0 || self_issued);
        expected = policies.map(valid, until_no_mapping > 0);

        let count_down = |left: usize, limit: Option<usize>| {
            left.saturating_sub(usize::from(!self_issued)).min(limit.unwrap_or(usize::MAX))
        };
        until_explicit = count_down(until_explicit, policies.require_explicit);
        until_no_mapping = count_down(until_no_mapping, policies.inhibit_mapping);
        until_no_any = count_down(until_no_any, policies.inhibit_any);
    }

    // The leaf counts down once more, so a counter of 1 has run out too.
    let required = until_explicit <= 1 || leaf.require_explicit == Some(0);
    !required || !leaf.narrow(expected, until_no_any > 0).is_empty()
}
