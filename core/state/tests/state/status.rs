//! Compares gRPC codes and error messages with `contract/errors.tsv`.

use state::{Reject, auth::Refusal, kv::Invalid, member::DowngradeRefusal};
use std::collections::HashMap;

/// Maps the name of each row in `errors.tsv` to its gRPC code and message.
fn contract() -> HashMap<&'static str, (u8, &'static str)> {
    include_str!("../../../../contract/errors.tsv")
        .lines()
        .skip(1)
        .filter_map(|line| {
            let columns: Vec<&str> = line.split('\t').collect();
            Some((columns[0], (columns[2].parse().ok()?, columns[3])))
        })
        .collect()
}

#[test]
fn rejections() {
    let contract = contract();
    for (reject, row) in [
        (Reject::Compacted, "Compacted"),
        (Reject::FutureRevision, "FutureRev"),
        (Reject::KeyNotFound, "KeyNotFound"),
        (Reject::LeaseNotFound, "LeaseNotFound"),
        (Reject::LeaseExists, "LeaseExist"),
        (Reject::LeaseTtlTooLarge, "LeaseTTLTooLarge"),
        (Reject::NoSpace, "NoSpace"),
        (Reject::Corrupt, "Corrupt"),
        (Reject::MemberExists, "MemberExist"),
        (Reject::PeerUrlExists, "PeerURLExist"),
        (Reject::MemberNotFound, "MemberNotFound"),
        (Reject::MemberNotLearner, "MemberNotLearner"),
        (Reject::TooManyLearners, "TooManyLearners"),
        (Reject::Auth(Refusal::RootUserNotExist), "RootUserNotExist"),
        (Reject::Auth(Refusal::RootRoleNotExist), "RootRoleNotExist"),
        (Reject::Auth(Refusal::UserExists), "UserAlreadyExist"),
        (Reject::Auth(Refusal::UserEmpty), "UserEmpty"),
        (Reject::Auth(Refusal::UserNotFound), "UserNotFound"),
        (Reject::Auth(Refusal::RoleExists), "RoleAlreadyExist"),
        (Reject::Auth(Refusal::RoleNotFound), "RoleNotFound"),
        (Reject::Auth(Refusal::RoleEmpty), "RoleEmpty"),
        (Reject::Auth(Refusal::Failed), "AuthFailed"),
        (Reject::Auth(Refusal::PermissionNotGiven), "PermissionNotGiven"),
        (Reject::Auth(Refusal::Denied), "PermissionDenied"),
        (Reject::Auth(Refusal::RoleNotGranted), "RoleNotGranted"),
        (Reject::Auth(Refusal::PermissionNotGranted), "PermissionNotGranted"),
        (Reject::Auth(Refusal::NotEnabled), "AuthNotEnabled"),
        (Reject::Auth(Refusal::InvalidToken), "InvalidAuthToken"),
        (Reject::Auth(Refusal::InvalidManagement), "InvalidAuthMgmt"),
        (Reject::Auth(Refusal::OldRevision), "AuthOldRevision"),
    ] {
        let (code, text) = state::status(&reject);
        assert_eq!(Some(&(code, text)), contract.get(format!("ErrGRPC{row}").as_str()), "{reject:?}");
    }
}

#[test]
fn malformed_requests() {
    let contract = contract();
    for (invalid, row) in [
        (Invalid::EmptyKey, "ErrGRPCEmptyKey"),
        (Invalid::SortOption, "ErrGRPCInvalidSortOption"),
        (Invalid::ValueProvided, "ErrGRPCValueProvided"),
        (Invalid::LeaseProvided, "ErrGRPCLeaseProvided"),
        (Invalid::TooManyOps, "ErrGRPCTooManyOps"),
        (Invalid::DuplicateKey, "ErrGRPCDuplicateKey"),
        (Invalid::EmptyOp, "ErrGRPCKeyNotFound"),
        (Invalid::StreamSortOrder, "wire:rangestream-sort"),
        (Invalid::StreamFilter, "wire:rangestream-filter"),
    ] {
        assert_eq!(Some(&invalid.status()), contract.get(row), "{invalid:?}");
    }
}

#[test]
fn refused_downgrades() {
    let contract = contract();
    for (refusal, row) in [
        (DowngradeRefusal::WrongFormat, "WrongDowngradeVersionFormat"),
        (DowngradeRefusal::VersionUnavailable, "ClusterVersionUnavailable"),
        (DowngradeRefusal::InvalidTarget, "InvalidDowngradeTargetVersion"),
        (DowngradeRefusal::InProcess, "DowngradeInProcess"),
    ] {
        let (code, text) = refusal.status();
        assert_eq!(
            Some(&(code, text.as_str())),
            contract.get(format!("ErrGRPC{row}").as_str()),
            "{refusal:?}"
        );
    }
}
