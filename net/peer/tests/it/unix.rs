//! Tests all types of peer traffic over Unix sockets, with and without TLS.

use crate::{
    member::{Member, TIMEOUT, heartbeat, message},
    requests::{request, respond, response},
    snapshots::{image, receive, sent, snapshot},
};
use link::Address;
use peer::{Dialer, bootstrap};
use proto::raftpb::MessageType;
use std::{fs, os::unix::net::UnixListener, path::Path, sync::Arc, thread};
use tls::{Connector, Settings};
use units::MemberId;

#[test]
fn unix_sockets_carry_everything() {
    for secure in [false, true] {
        let temporary = tempfile::tempdir().unwrap();
        let directory = temporary.path();
        let settings = secure.then(|| Settings {
            server_name: Some("member".into()),
            ..tls::self_signed(directory, &["member".into()], 1).unwrap()
        });
        exchange_everything(directory, settings);
        let left = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().file_name());
        assert!(
            left.into_iter().all(|name| name.to_string_lossy().ends_with(".pem")),
            "sockets go with their members"
        );
    }
}

fn exchange_everything(directory: &Path, settings: Option<Settings>) {
    let [first, second] = [1, 2].map(|id| {
        let file = directory.join(id.to_string());
        // A stale socket file is replaced.
        drop(UnixListener::bind(&file).unwrap());
        Member::start_with(id, &Address::Unix(file), settings.clone(), |_| ())
    });
    let vote = message(MessageType::MsgVote, 2, 1);
    first.transport.add_remote(MemberId(2), vec![second.url()]);
    second.transport.add_remote(MemberId(1), vec![first.url()]);
    second.transport.send(vec![vote.clone()]);
    assert_eq!(first.messages(1), [vote], "a post");

    first.add_peer(&second);
    second.add_peer(&first);
    first.wait_active(2);
    first.transport.send(vec![heartbeat(1, 2)]);
    assert_eq!(second.messages(1), [heartbeat(1, 2)]);
    first.transport.send_snapshot(snapshot(1, 2), image(1 << 20));
    assert_eq!(receive(&second, 204), snapshot(1, 2));
    assert!(sent(&first));

    first.transport.request(request(7, vec![second.url()], "/leases"));
    assert_eq!(respond(&second, 200, b"renewed".to_vec()).path, "/leases");
    assert_eq!(&response(&first).1.unwrap().body[..], b"renewed");

    let connector = Arc::new(Connector::new(settings.unwrap_or_default(), &[]).unwrap());
    let url = second.url();
    let dialer = Dialer { from: None, connector, resolve: peer::resolve };
    let fetch = thread::spawn(move || bootstrap::version(&url, &dialer, TIMEOUT));
    assert_eq!(respond(&second, 200, b"{\"etcdserver\":\"3.7.1\"}".to_vec()).path, "/version");
    assert_eq!(fetch.join().unwrap().unwrap().server, "3.7.1");
}
