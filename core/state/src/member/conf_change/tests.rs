//! The encoding of contexts, and the validation of changes at apply.

use super::*;
use proto::raftpb::ConfChangeType::{
    ConfChangeAddLearnerNode, ConfChangeAddNode, ConfChangeRemoveNode, ConfChangeUpdateNode,
};
use units::MemberId;

fn change(kind: ConfChangeType, id: MemberId, context: impl Into<Bytes>) -> Result<Change, Unreadable> {
    Change::read(&ConfChange {
        id: Some(1),
        r#type: Some(kind as i32),
        node_id: Some(id.0),
        context: Some(context.into()),
    })
}

fn member(id: MemberId, url: &str, is_learner: bool) -> Member {
    Member { id, peer_urls: vec![url.into()], is_learner, ..Member::default() }
}

#[test]
fn contexts_are_etcds() {
    let added = member(MemberId(3), "http://c:2380", true);
    assert_eq!(add_context(&added), r#"{"id":3,"peerURLs":["http://c:2380"],"isLearner":true}"#.as_bytes());
    assert_eq!(promote_context(MemberId(3)), r#"{"id":3,"peerURLs":null,"isPromote":true}"#.as_bytes());
    assert_eq!(update_context(MemberId(3), vec!["u".into()]), r#"{"id":3,"peerURLs":["u"]}"#.as_bytes());
}

#[test]
fn changes_are_read() {
    let added = member(MemberId(3), "http://c:2380", true);
    assert_eq!(change(ConfChangeAddLearnerNode, MemberId(3), add_context(&added)), Ok(Change::Add(added)));
    assert_eq!(
        change(ConfChangeAddNode, MemberId(3), promote_context(MemberId(3))),
        Ok(Change::Promote(MemberId(3)))
    );
    assert_eq!(change(ConfChangeRemoveNode, MemberId(3), ""), Ok(Change::Remove(MemberId(3))));
    let urls = vec!["u".to_owned()];
    assert_eq!(
        change(ConfChangeUpdateNode, MemberId(3), update_context(MemberId(3), urls.clone())),
        Ok(Change::Update { id: MemberId(3), peer_urls: urls })
    );
    assert!(change(ConfChangeAddNode, MemberId(4), promote_context(MemberId(3))).is_err(), "IDs differ");
    assert!(change(ConfChangeAddNode, MemberId(3), "").is_err(), "no context");
    let unknown = ConfChange { r#type: Some(9), ..ConfChange::default() };
    assert_eq!(Change::read(&unknown), Err(Unreadable::ChangeType(9)));
}

#[test]
fn changes_are_validated_against_the_members() {
    let mut members = Membership::new(1);
    for member in [member(MemberId(1), "a", false), member(MemberId(2), "b", true)] {
        members.members.insert(member.id, member);
    }
    members.removed.insert(MemberId(9));
    let update = |id, url: &str| Change::Update { id, peer_urls: vec![url.into()] };
    for (change, expected) in [
        (Change::Add(member(MemberId(3), "c", false)), Ok(())),
        (Change::Add(member(MemberId(1), "c", false)), Err(Reject::MemberExists)),
        (Change::Add(member(MemberId(9), "c", false)), Err(Reject::MemberNotFound)),
        (Change::Add(member(MemberId(3), "b", false)), Err(Reject::PeerUrlExists)),
        (Change::Add(member(MemberId(3), "c", true)), Err(Reject::TooManyLearners)),
        (Change::Promote(MemberId(2)), Ok(())),
        (Change::Promote(MemberId(1)), Err(Reject::MemberNotLearner)),
        (Change::Promote(MemberId(3)), Err(Reject::MemberNotFound)),
        (Change::Promote(MemberId(9)), Err(Reject::MemberNotFound)),
        (Change::Remove(MemberId(1)), Ok(())),
        (Change::Remove(MemberId(9)), Err(Reject::MemberNotFound)),
        (Change::Remove(MemberId(3)), Err(Reject::MemberNotFound)),
        (update(MemberId(1), "a"), Ok(())),
        (update(MemberId(1), "b"), Err(Reject::PeerUrlExists)),
        (update(MemberId(3), "c"), Err(Reject::MemberNotFound)),
        (update(MemberId(9), "c"), Err(Reject::MemberNotFound)),
    ] {
        assert_eq!(members.validate(&change), expected, "{change:?}");
    }
}
