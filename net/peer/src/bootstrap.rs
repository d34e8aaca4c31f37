//! Blocking requests that a starting member sends to the others: for the member list, versions, downgrade status and
//! key-value hashes. Each request has its own timeout, as in etcd. It begins after the name lookup.

use crate::{
    Dialer, LookupError, ReceivedResponse,
    blocking::{connect, connect_plain, error_text, lookup_error, read_response},
    endpoint::Endpoint,
};
use bytes::BytesMut;
pub use call::peer::{Cluster, HashKvResponse, Member, Versions};
use link::http1::{Framing, put_request};
use messages::process;
use std::{
    io::Write,
    time::{Duration, Instant},
};

/// Maximum size of a response body, in bytes. A member list takes a few hundred bytes per member.
const RESPONSE_BYTES_MAX: usize = 16 << 20;

/// Requests the member list from each URL in order and returns the first valid response.
///
/// # Errors
/// No URL returns a valid response, or the list is empty. The text is etcd's.
pub fn members(
    urls: &[String],
    dialer: &Dialer,
    timeout: Duration,
    log_failures: bool,
) -> Result<Cluster, String> {
    for url in urls {
        match get_members(url, dialer, timeout) {
            Ok(cluster) if cluster.members.is_empty() => {
                return Err("failed to get raft cluster member(s) from the given URLs".into());
            }
            Ok(cluster) => return Ok(cluster),
            Err(Failure { stage, error }) if log_failures => {
                let message = match stage {
                    Stage::Fetch => "failed to get cluster response",
                    Stage::Parse => "failed to unmarshal cluster response",
                    Stage::ClusterId => "failed to parse cluster ID",
                };
                log::warn!(address:% = format!("{url}/members"), error:% = error; "{message}");
            }
            Err(_) => {}
        }
    }

    Err("could not retrieve cluster information from the given URLs".into())
}

enum Stage {
    Fetch,
    Parse,
    ClusterId,
}

struct Failure {
    stage: Stage,
    error: String,
}

fn get_members(url: &str, dialer: &Dialer, timeout: Duration) -> Result<Cluster, Failure> {
    let failed = |stage| move |error| Failure { stage, error };
    let response = get(url, "/members", dialer, timeout).map_err(failed(Stage::Fetch))?;

    // Go encodes a nil slice as `null`.
    let members: Option<Vec<Member>> = serde_json::from_slice(&response.body)
        .map_err(|error| Failure { stage: Stage::Parse, error: error.to_string() })?;

    let id = response.header("X-Etcd-Cluster-ID").unwrap_or_default();
    let id = u64::from_str_radix(id, 16).map_err(|error| Failure {
        stage: Stage::ClusterId,
        error: format!("strconv.ParseUint: parsing \"{id}\": {error}"),
    })?;
    Ok(Cluster { id, members: members.unwrap_or_default() })
}

/// Fetches the versions of the member at a peer URL.
///
/// # Errors
/// The request failed or the response cannot be parsed.
pub fn version(url: &str, dialer: &Dialer, timeout: Duration) -> Result<Versions, String> {
    let response = get(url, "/version", dialer, timeout)?;
    serde_json::from_slice(&response.body).map_err(|error| error.to_string())
}

/// Fetches the version of the member at a peer URL, if it is Go etcd. Quorate may announce any version.
pub fn go_version(url: &str, dialer: &Dialer, timeout: Duration) -> Option<String> {
    // Only Quorate serves this path.
    let response = get(url, process::PATH, dialer, timeout).ok()?;
    if response.status != 404 {
        return None;
    }
    Some(version(url, dialer, timeout).ok()?.server)
}

/// True if a connection to a peer URL is accepted. It makes no TLS handshake, which a running member could fail.
///
/// # Errors
/// The name lookup has got no answer, so the member may be running.
pub fn is_listening(url: &str, dialer: &Dialer, timeout: Duration) -> Result<bool, String> {
    let Ok(endpoint) = Endpoint::parse(url) else { return Ok(false) };
    match dialer.addresses(&endpoint) {
        Ok(addresses) => Ok(connect_plain(&endpoint, addresses, dialer, Instant::now() + timeout).is_ok()),
        Err(LookupError::NoSuchHost) => Ok(false),
        Err(error) => Err(lookup_error(&endpoint.host, &error)),
    }
}

/// Fetches the size of a member's database and its quota. Returns `None` if the member does not tell them, like Go etcd.
pub fn database_size(url: &str, dialer: &Dialer, timeout: Duration) -> Option<(u64, Option<u64>)> {
    let response = get(url, process::PATH, dialer, timeout).ok()?;
    let status: process::Status = serde_json::from_slice(&response.body).ok()?;
    (status.database_bytes > 0).then_some((status.database_bytes, status.quota_bytes))
}

/// Fetches from a peer URL whether the cluster is being downgraded. etcd 3.4 lacks this endpoint.
///
/// # Errors
/// The request failed or the response is not a boolean.
pub fn downgrade_enabled(url: &str, dialer: &Dialer, timeout: Duration) -> Result<bool, String> {
    let response = get(url, "/downgrade/enabled", dialer, timeout)?;
    // These are the spellings that Go's `strconv.ParseBool` accepts.
    match &response.body[..] {
        b"1" | b"t" | b"T" | b"true" | b"TRUE" | b"True" => Ok(true),
        b"0" | b"f" | b"F" | b"false" | b"FALSE" | b"False" => Ok(false),
        other => Err(format!(
            "strconv.ParseBool: parsing {:?}: invalid syntax",
            String::from_utf8_lossy(other).as_ref()
        )),
    }
}

/// Fetches the key-value hash at `revision` from the member at a peer URL.
///
/// # Errors
/// The request failed, or the member has no hash at that revision; in the latter case, the error is the member's
/// response body.
pub fn hash_kv(
    url: &str,
    dialer: &Dialer,
    cluster_id: u64,
    revision: i64,
    timeout: Duration,
) -> Result<HashKvResponse, String> {
    let header = format!("X-Etcd-Cluster-ID: {cluster_id:x}\r\n");
    let body = format!("{{\"revision\":{revision}}}");
    let response = get_with_body(url, "/members/hashkv", dialer, &[&header], body.as_bytes(), timeout)?;
    if response.status != 200 {
        return Err(String::from_utf8_lossy(&response.body).trim_end().to_owned());
    }
    serde_json::from_slice(&response.body).map_err(|error| error.to_string())
}

fn get(url: &str, path: &str, dialer: &Dialer, timeout: Duration) -> Result<ReceivedResponse, String> {
    get_with_body(url, path, dialer, &[], &[], timeout)
}

fn get_with_body(
    url: &str,
    path: &str,
    dialer: &Dialer,
    headers: &[&str],
    body: &[u8],
    timeout: Duration,
) -> Result<ReceivedResponse, String> {
    let exchange = || -> Result<ReceivedResponse, String> {
        let endpoint = Endpoint::parse(url)?;
        let (mut stream, deadline) = connect(&endpoint, dialer, timeout)?;

        let mut request = BytesMut::new();
        put_request(
            &mut request,
            "GET",
            path,
            endpoint.authority(),
            &[headers, &["Connection: close\r\n"]].concat(),
            Framing::Length(body.len() as u64),
        );
        request.extend_from_slice(body);
        stream.set_timeout(timeout).and_then(|()| stream.write_all(&request)).map_err(|e| error_text(&e))?;

        read_response(&mut stream, deadline, RESPONSE_BYTES_MAX)
    };

    exchange().map_err(|error| format!("Get \"{url}{path}\": {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{io::Read, net::TcpListener, thread};
    use units::MemberId;

    /// Starts a server for one request. Returns its URL and a thread that yields the request line.
    fn serve(response: &'static str) -> (String, thread::JoinHandle<String>) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let thread = thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            let mut request = Vec::new();
            let mut byte = [0];
            while !request.ends_with(b"\r\n\r\n") {
                stream.read_exact(&mut byte).unwrap();
                request.push(byte[0]);
            }
            stream.write_all(response.as_bytes()).unwrap();
            String::from_utf8(request).unwrap().lines().next().unwrap().to_owned()
        });
        (url, thread)
    }

    const TIMEOUT: Duration = Duration::from_secs(10);

    fn dialer() -> Dialer {
        let connector = tls::Connector::new(tls::Settings::default(), &[]).unwrap();
        Dialer { from: None, connector: connector.into(), resolve: crate::resolve }
    }

    #[test]
    fn members_come_from_the_first_valid_response() {
        let (wrong, first) = serve("HTTP/1.1 404 Not Found\r\nContent-Length: 4\r\n\r\nno!\n");
        let (right, second) = serve(
            "HTTP/1.1 200 OK\r\nX-Etcd-Cluster-Id: cdf818194e3a8c32\r\nConnection: close\r\n\r\n\
             [{\"id\":9,\"peerURLs\":[\"http://a:1\"],\"name\":\"m\",\"clientURLs\":null},\
             {\"id\":10,\"peerURLs\":null,\"isLearner\":true,\"more\":1}]\n",
        );
        let refused = "http://127.0.0.1:1".to_owned();
        let cluster = members(&[refused, wrong, right], &dialer(), TIMEOUT, true).unwrap();
        assert_eq!(cluster.id, 0xcdf8_1819_4e3a_8c32);
        assert_eq!(cluster.members[0].peer_urls, ["http://a:1"]);
        assert_eq!((cluster.members[0].name.as_str(), cluster.members[1].id), ("m", MemberId(10)));
        assert!(cluster.members[1].is_learner && !cluster.members[0].is_learner);
        for thread in [first, second] {
            assert_eq!(thread.join().unwrap(), "GET /members HTTP/1.1");
        }
    }

    #[test]
    fn a_slow_lookup_takes_no_time_from_the_request() {
        const SHORT: Duration = Duration::from_secs(3);
        let resolve = |_: &str, port| {
            thread::sleep(SHORT);
            crate::resolve("127.0.0.1", port)
        };

        let (url, thread) = serve("HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\ntrue");
        let url = url.replace("127.0.0.1", "peer.test");
        assert_eq!(downgrade_enabled(&url, &Dialer { resolve, ..dialer() }, SHORT), Ok(true));
        thread.join().unwrap();
    }

    #[test]
    fn an_empty_member_list_is_an_error() {
        let (empty, thread) =
            serve("HTTP/1.1 200 OK\r\nX-Etcd-Cluster-Id: 1\r\nContent-Length: 3\r\n\r\n[]\n");
        assert_eq!(
            members(&[empty], &dialer(), TIMEOUT, false).unwrap_err(),
            "failed to get raft cluster member(s) from the given URLs"
        );
        thread.join().unwrap();
        assert_eq!(
            members(&[], &dialer(), TIMEOUT, false).unwrap_err(),
            "could not retrieve cluster information from the given URLs"
        );
    }

    #[test]
    fn versions_and_downgrades() {
        let (url, thread) = serve(
            "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n\
             1d\r\n{\"etcdserver\":\"3.5.16\",\"etcdc\r\n10\r\nluster\":\"3.5.0\"}\r\n0\r\n\r\n",
        );
        let versions = version(&url, &dialer(), TIMEOUT).unwrap();
        assert_eq!((versions.server.as_str(), versions.cluster.as_str()), ("3.5.16", "3.5.0"));
        assert_eq!(versions.storage, "");
        assert_eq!(thread.join().unwrap(), "GET /version HTTP/1.1");
        for (body, expected) in [("true", Some(true)), ("false", Some(false)), ("nope!", None)] {
            let response = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{body}", body.len());
            let (url, thread) = serve(response.leak());
            assert_eq!(downgrade_enabled(&url, &dialer(), TIMEOUT).ok(), expected);
            assert_eq!(thread.join().unwrap(), "GET /downgrade/enabled HTTP/1.1");
        }
    }

    #[test]
    fn hashes_and_hash_errors() {
        let (url, thread) = serve(
            "HTTP/1.1 200 OK\r\nContent-Length: 54\r\n\r\n{\"header\":{\"revision\":9},\"hash\":77,\"hash_revision\":8}\n",
        );
        let hash = hash_kv(&url, &dialer(), 1, 8, TIMEOUT).unwrap();
        assert_eq!(
            (hash.hash, hash.hash_revision, hash.compact_revision, hash.header.revision),
            (77, 8, 0, 9)
        );
        assert_eq!(thread.join().unwrap(), "GET /members/hashkv HTTP/1.1");
        let (url, thread) = serve(
            "HTTP/1.1 400 Bad Request\r\nContent-Length: 48\r\n\r\nmvcc: required revision is a future revision\n   \n",
        );
        let refused = hash_kv(&url, &dialer(), 1, 8, TIMEOUT).unwrap_err();
        assert_eq!(refused, "mvcc: required revision is a future revision");
        thread.join().unwrap();
    }
}
