//! A test member: a transport whose events go to a channel. Every wait has a timeout.

use link::Address;
use peer::{Config, Dialer, Event, Listener, Socket, Transport};
use proto::raftpb::{Message, MessageType};
use std::{
    net::TcpStream,
    path::Path,
    sync::{
        Arc,
        mpsc::{Receiver, channel},
    },
    time::Duration,
};
use tempfile::TempDir;
use tls::{Acceptor, Connector, Settings};
use units::MemberId;

/// The time limit of every wait. It is long enough for any machine, and is reached only when a test fails.
pub const TIMEOUT: Duration = Duration::from_secs(60);
pub const CLUSTER: u64 = 0xc0ffee;
pub const NON_MEMBERS_MAX: usize = 100;

pub struct Member {
    pub id: u64,
    pub address: Address,
    url: String,
    pub transport: Transport,
    pub events: Receiver<Event>,
    pub directory: TempDir,
}

impl Member {
    pub fn start(id: u64) -> Member {
        Member::start_at(id, &Address::Tcp("127.0.0.1:0".parse().unwrap()))
    }

    pub fn start_at(id: u64, address: &Address) -> Member {
        Member::start_with(id, address, None, |_| ())
    }

    /// The member uses TLS if `settings` is given.
    pub fn start_with(
        id: u64,
        address: &Address,
        settings: Option<Settings>,
        configure: impl FnOnce(&mut Config),
    ) -> Member {
        let directory = TempDir::new().unwrap();
        let socket = Socket::bind(address, false).unwrap();
        let address = socket.address().clone();
        let acceptor = settings.clone().map(|settings| Arc::new(Acceptor::new(settings).unwrap()));
        let url = match (&address, &acceptor) {
            (Address::Tcp(address), None) => format!("http://{address}"),
            (Address::Tcp(address), Some(_)) => format!("https://{address}"),
            (Address::Unix(path), None) => format!("unix://{}", path.display()),
            (Address::Unix(path), Some(_)) => format!("unixs://{}", path.display()),
        };
        let mut config = Config {
            member_id: MemberId(id),
            cluster_id: CLUSTER,
            server_version: "3.7.1".into(),
            peer_urls: vec![url.clone()],
            dial_timeout: TIMEOUT,
            snap_dir: directory.path().to_owned(),
            sync_snap_dir: |directory| std::fs::File::open(directory)?.sync_all(),
            make_room: |_| {},
            mode: peer::Mode::Manual,
            token_digest: None,
            seed_urls: Vec::new(),
            queued_bytes_max: usize::MAX,
            non_member_connections_max: NON_MEMBERS_MAX,
            dialer: Dialer {
                resolve: peer::resolve,
                from: None,
                connector: Arc::new(Connector::new(settings.unwrap_or_default(), &[]).unwrap()),
            },
            read_timeout: Duration::from_secs(5),
            write_timeout: Duration::from_secs(5),
        };
        configure(&mut config);
        let (sender, events) = channel();
        let sink = Box::new(move |batch: Vec<Event>| {
            for event in batch {
                // The test may have dropped the receiver already.
                let _ = sender.send(event);
            }
        });
        let listeners = vec![Listener { socket, acceptor }];
        let transport = Transport::start(config, listeners, sink, Arc::new(check)).unwrap();
        Member { id, address, url, transport, events, directory }
    }

    pub fn url(&self) -> String {
        self.url.clone()
    }

    /// Opens a raw connection to the member's peer port.
    pub fn connect(&self) -> TcpStream {
        let stream = TcpStream::connect(self.address.tcp().expect("a port")).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        stream
    }

    pub fn add_peer(&self, other: &Member) {
        self.transport.add_peer(MemberId(other.id), vec![other.url()]);
    }

    /// Waits for the first event that `select` maps to a value. Earlier events are dropped.
    pub fn wait<T>(&self, what: &str, mut select: impl FnMut(Event) -> Option<T>) -> T {
        // Periodic events must not prolong the wait.
        let deadline = std::time::Instant::now() + 3 * TIMEOUT;
        loop {
            assert!(std::time::Instant::now() < deadline, "member {} waited for {what}", self.id);
            match self.events.recv_timeout(TIMEOUT) {
                Ok(event) => {
                    if let Some(found) = select(event) {
                        return found;
                    }
                }
                Err(error) => panic!("member {} waited for {what}: {error}", self.id),
            }
        }
    }

    /// Waits for at least `count` messages and returns them in arrival order.
    pub fn messages(&self, count: usize) -> Vec<Message> {
        let mut messages = Vec::new();
        while messages.len() < count {
            messages.extend(self.wait("messages", |event| match event {
                Event::Messages(batch) => Some(batch.take()),
                _ => None,
            }));
        }
        messages
    }

    pub fn wait_active(&self, id: u64) {
        self.wait("an active peer", |event| {
            matches!(event, Event::Active(other) if other == MemberId(id)).then_some(())
        });
    }
}

/// A database with this prefix fails the database check.
pub const INVALID_DATABASE: &[u8] = b"unfit";

fn check(path: &Path, _: &Message) -> Result<peer::CheckResult, String> {
    let invalid = std::fs::read(path).map_err(|error| error.to_string())?.starts_with(INVALID_DATABASE);
    if invalid { Err("no database".into()) } else { Ok(Box::new(())) }
}

pub fn message(kind: MessageType, from: u64, to: u64) -> Message {
    Message { r#type: Some(kind as i32), from: Some(from), to: Some(to), term: Some(1), ..Message::default() }
}

pub fn heartbeat(from: u64, to: u64) -> Message {
    message(MessageType::MsgHeartbeat, from, to)
}
