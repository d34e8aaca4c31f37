//! A newcomer or another member has the address of a dead member.

use crate::{
    member::{Member, heartbeat},
    raw::{MEMBER_HEADERS, exchange, post},
};
use link::Address;
use peer::{Event, Mode};
use proto::Message as _;

#[test]
fn the_dead_member_stays_unreachable_and_no_sender_is_told_to_stop() {
    for mode in [Mode::Newcomer, Mode::Auto] {
        let any = Address::Tcp("127.0.0.1:0".parse().unwrap());
        let (sender, successor) =
            (Member::start(2), Member::start_with(3, &any, None, |config| config.mode = mode));
        successor.transport.add_remote(2, vec![sender.url()]);
        let request = post("/raft", MEMBER_HEADERS, &heartbeat(2, 1).encode_to_vec());
        assert_eq!(exchange(&successor, &request).0, 503);
        sender.transport.add_peer(1, vec![successor.url()]);
        for url in [successor.url(), "unix://replaced-1:0".to_owned()] {
            sender.transport.update_peer(1, vec![url]);
            sender.transport.send(vec![heartbeat(2, 1)]);
            sender.wait("a failure", |event| {
                assert!(!matches!(event, Event::Active(_) | Event::Removed), "{event:?}");
                matches!(event, Event::Unreachable(1)).then_some(())
            });
        }
    }
}
