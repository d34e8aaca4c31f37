//! A newcomer or another member has the address of a dead member, or a copy has its ID.

use crate::{
    member::{Member, heartbeat},
    raw::{MEMBER_HEADERS, exchange, post},
};
use link::Address;
use peer::{Event, Mode};
use proto::Message as _;
use units::MemberId;

#[test]
fn the_dead_member_stays_unreachable_and_no_sender_is_told_to_stop() {
    for mode in [Mode::Newcomer, Mode::Auto] {
        let any = Address::Tcp("127.0.0.1:0".parse().unwrap());
        let sender = Member::start(2);
        let successor = Member::start_with(3, &any, None, |config| config.mode = mode);
        successor.transport.add_remote(MemberId(2), vec![sender.url()]);
        let request = post("/raft", MEMBER_HEADERS, &heartbeat(2, 1).encode_to_vec());
        assert_eq!(exchange(&successor, &request).0, 503);
        sender.transport.add_peer(MemberId(1), vec![successor.url()]);
        for url in [successor.url(), "unix://replaced-1:0".to_owned()] {
            sender.transport.update_peer(MemberId(1), vec![url]);
            sender.transport.send(vec![heartbeat(2, 1)]);
            sender.wait("a failure", |event| {
                assert!(!matches!(event, Event::Active(_) | Event::Removed), "{event:?}");
                matches!(event, Event::Unreachable(MemberId(1))).then_some(())
            });
        }
    }
}

#[test]
fn another_token_is_heard_only_at_the_registered_address() {
    const HOME: &str = "unix://home:0";
    let any = Address::Tcp("127.0.0.1:0".parse().unwrap());
    let original = Member::start_with(1, &any, None, |config| config.token_digest = Some(0xa));
    original.transport.add_peer(MemberId(2), vec![HOME.to_owned()]);
    let headers = |token, url| format!("X-Quorate-Token: {token}\r\nX-PeerURLs: {url}\r\n{MEMBER_HEADERS}");
    let status = |token, url| {
        exchange(&original, &post("/raft", &headers(token, url), &heartbeat(2, 1).encode_to_vec())).0
    };
    assert_eq!(status("b", "unix://away:0"), 412);
    assert_eq!([status("a", "unix://away:0"), status("b", HOME)], [204, 204]);
    // A copy that heard of its removal would set its data aside.
    original.transport.remove_peer(MemberId(2));
    let stream = format!(
        "GET /raft/stream/message/2 HTTP/1.1\r\nConnection: close\r\n{}\r\n",
        headers("b", "unix://away:0")
    );
    assert_eq!(exchange(&original, stream.as_bytes()).0, 412);
}
