//! Tests the stores against a temporary directory, and against a scripted S3 server on loopback.

use std::{
    ffi::OsStr,
    fs,
    io::{self, BufRead as _, BufReader, Read, Write},
    net::TcpListener,
    os::unix::{
        ffi::OsStrExt as _,
        fs::{PermissionsExt as _, symlink},
    },
    path::Path,
    sync::{Arc, mpsc},
    thread,
};

use bytes::Bytes;
use object_store::RetryConfig;
use rustls::{ServerConfig, ServerConnection, StreamOwned};

use super::{Cause, Cloud, Directory, Store, settings::Settings};

const EMPTY: (u16, &[u8]) = (200, b"<ListBucketResult></ListBucketResult>");
const SLOW_DOWN: (u16, &[u8]) = (503, b"<Error><Code>SlowDown</Code></Error>");

/// Returns the endpoint, and the head of each request.
fn serve(script: &[(u16, &[u8])], tls: Option<Arc<ServerConfig>>) -> (String, mpsc::Receiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (seen, heads) = mpsc::channel();
    let endpoint =
        format!("http{}://{}", if tls.is_some() { "s" } else { "" }, listener.local_addr().unwrap());
    let script: Vec<_> = script.iter().map(|(status, body)| (*status, body.to_vec())).collect();
    thread::spawn(move || {
        for (status, body) in script {
            let socket = listener.accept().unwrap().0;
            let head = match tls.clone() {
                Some(tls) => {
                    respond(StreamOwned::new(ServerConnection::new(tls).unwrap(), socket), status, &body)
                }
                None => respond(socket, status, &body),
            };
            let _unread = seen.send(head.unwrap_or_default());
        }
    });
    (endpoint, heads)
}

fn respond(socket: impl Read + Write, status: u16, body: &[u8]) -> io::Result<String> {
    let mut reader = BufReader::new(socket);
    let mut head = String::new();
    while reader.read_line(&mut head)? > 2 {}
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    reader.read_exact(&mut vec![0; length.unwrap_or(0)])?;
    let header = match status {
        202 => "content-type: multipart/mixed; boundary=b",
        301 => "x-amz-bucket-region: eu-west-1",
        _ => "etag: 1",
    };
    let start = format!(
        "HTTP/1.1 {status} X\r\nconnection: close\r\n{header}\r\ncontent-length: {}\r\n\r\n",
        body.len()
    );
    reader.get_mut().write_all(&[start.as_bytes(), body].concat())?;
    reader.get_mut().flush().map(|()| head)
}

/// Runs `test` on a bucket without the library's own retries.
fn with_bucket<T: Send + 'static>(endpoint: &str, more: &[(&str, &str)], test: fn(Cloud) -> T) -> T {
    let usual = [
        ("AWS_ACCESS_KEY_ID", "GK31c2"),
        ("AWS_SECRET_ACCESS_KEY", "c3c3c3"),
        ("AWS_ENDPOINT_URL", endpoint),
        // These two override a proxy in the environment.
        ("AWS_PROXY_URL", endpoint),
        ("AWS_PROXY_EXCLUDES", "127.0.0.1"),
    ];
    with_cloud("s3", &[&usual, more].concat(), test)
}

fn with_cloud<T: Send + 'static>(
    scheme: &'static str,
    variables: &[(&str, &str)],
    test: fn(Cloud) -> T,
) -> T {
    with_retries(0, scheme, variables, test)
}

fn with_retries<T: Send + 'static>(
    max_retries: usize,
    scheme: &'static str,
    variables: &[(&str, &str)],
    test: fn(Cloud) -> T,
) -> T {
    let variables = variables.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect();
    let retry = RetryConfig { max_retries, ..RetryConfig::default() };
    let settings = Settings { scheme, variables, retry };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime
        .block_on(runtime.spawn_blocking(move || test(Cloud::new(&settings, "bucket", "p").unwrap())))
        .unwrap()
}

#[test]
fn a_put_has_a_length_and_an_optional_checksum() {
    for more in [&[][..], &[("AWS_REQUEST_CHECKSUM_CALCULATION", "WHEN_REQUIRED")]] {
        const LENGTHS: [usize; 2] = [0, 100_000];
        let (endpoint, heads) = serve(&[EMPTY; 2], None);
        with_bucket(&endpoint, more, |store| {
            LENGTHS.map(|length| store.put("f", "n", vec![0; length].into()).unwrap())
        });
        for (length, head) in LENGTHS.iter().zip(heads) {
            assert!(head.contains(&format!("content-length: {length}\r")), "{head}");
            assert_eq!(head.contains("x-amz-checksum-sha256: "), more.is_empty(), "{head}");
        }
    }
}

#[test]
fn a_deletion_needs_no_bulk_request() {
    let (endpoint, heads) = serve(&[(204, b""), (404, b"")], None);
    with_bucket(&endpoint, &[], |store| store.delete("f", &["a".into(), "b".into()])).unwrap();
    for head in heads {
        assert!(head.starts_with("DELETE /bucket/p/f/"), "{head}");
    }
}

#[test]
fn a_deletion_from_google_needs_no_batch() {
    let (endpoint, heads) = serve(&[(204, b""), (404, b"")], None);
    let variables = [
        ("GOOGLE_BASE_URL", endpoint.as_str()),
        ("GOOGLE_BEARER_TOKEN", "t"),
        ("GOOGLE_ALLOW_HTTP", "true"),
        ("GOOGLE_PROXY_URL", &endpoint),
        ("GOOGLE_PROXY_EXCLUDES", "127.0.0.1"),
    ];
    with_cloud("gs", &variables, |store| store.delete("f", &["a".into(), "b".into()])).unwrap();
    for head in heads {
        assert!(head.starts_with("DELETE /bucket/"), "{head}");
    }
}

#[test]
fn a_batch_of_deletions_is_repeated_if_azure_was_too_busy_for_a_part() {
    let batch = |status| {
        format!(
            "--b\r\nContent-Type: application/http\r\nContent-ID: 0\r\n\r\nHTTP/1.1 {status}\r\nx-ms-version: 1\r\n\r\n\r\n--b--\r\n"
        )
    };
    let (endpoint, heads) =
        serve(&[(202, batch("503 Busy").as_bytes()), (202, batch("202 Accepted").as_bytes())], None);
    let variables = [
        ("AZURE_STORAGE_ACCOUNT_NAME", "account"),
        ("AZURE_STORAGE_ACCOUNT_KEY", "MDEyMzQ1Njc4OQ=="),
        ("AZURE_STORAGE_ENDPOINT", &endpoint),
        ("AZURE_ALLOW_HTTP", "true"),
        ("AZURE_PROXY_URL", &endpoint),
        ("AZURE_PROXY_EXCLUDES", "127.0.0.1"),
    ];
    with_retries(1, "az", &variables, |store| store.delete("f", &["a".into()])).unwrap();
    assert_eq!(heads.iter().filter(|head| head.contains("comp=batch")).count(), 2);
}

#[test]
fn the_region_that_s3_names_is_followed_once() {
    const MALFORMED: (u16, &[u8]) =
        (400, b"<Error><Code>AuthorizationHeaderMalformed</Code><Region>eu-west-1</Region></Error>");
    for refusal in [(301, &b""[..]), MALFORMED] {
        let (endpoint, heads) = serve(&[refusal, EMPTY, refusal], None);
        with_bucket(&endpoint, &[("AWS_DEFAULT_REGION", "eu-central-1")], |store| {
            store.put("f", "n", Bytes::new()).unwrap();
            assert_eq!(store.folders().unwrap_err().cause, Cause::Region);
        });
        let is_signed_for_it: Vec<_> = heads.iter().map(|head| head.contains("/eu-west-1/s3/")).collect();
        assert_eq!(is_signed_for_it, [false, true, true]);
    }

    let (endpoint, _) = serve(&[(400, b"<Region>example.com/</Region>"), EMPTY], None);
    assert!(with_bucket(&endpoint, &[], |store| store.folders()).is_err());
}

/// Serves one empty listing with a new certificate for `name`, which it writes to `bundle`. Returns the endpoint.
fn serve_self_signed(name: &str, bundle: &Path) -> String {
    let mut params = rcgen::CertificateParams::new([name.into()]).unwrap();
    let key = rcgen::KeyPair::generate().unwrap();
    params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    let der = params.self_signed(&key).unwrap().der().clone();
    fs::write(bundle, pem::encode(&pem::Pem::new("CERTIFICATE", der.to_vec()))).unwrap();

    let tls = ServerConfig::builder_with_provider(rustls::crypto::aws_lc_rs::default_provider().into())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![der], key.serialize_der().try_into().unwrap());
    serve(&[EMPTY], Some(Arc::new(tls.unwrap()))).0
}

#[test]
fn the_advice_for_an_unknown_ca_names_a_variable_that_counts_for_that_cloud() {
    let bundle = tempfile::NamedTempFile::new().unwrap();
    let list: fn(Cloud) -> String = |store| store.folders().unwrap_err().to_string();
    let error = with_bucket(&serve_self_signed("127.0.0.1", bundle.path()), &[], list);
    assert!(error.contains("unknown CA: name the CA's file in AWS_CA_BUNDLE ("), "{error}");

    let endpoint = serve_self_signed("127.0.0.1", bundle.path());
    let variables = [
        ("AZURE_STORAGE_ACCOUNT_NAME", "account"),
        ("AZURE_STORAGE_ACCOUNT_KEY", "MDEyMzQ1Njc4OQ=="),
        ("AZURE_STORAGE_ENDPOINT", &endpoint),
        ("AZURE_PROXY_URL", &endpoint),
        ("AZURE_PROXY_EXCLUDES", "127.0.0.1"),
    ];
    let error = with_cloud("az", &variables, list);
    assert!(error.contains("unknown CA: name the CA's file in SSL_CERT_FILE ("), "{error}");
}

#[test]
fn a_self_signed_certificate_is_trusted_only_from_the_bundle_and_for_its_name() {
    let bundle = tempfile::NamedTempFile::new().unwrap();
    let trusted = [("AWS_CA_BUNDLE", bundle.path().to_str().unwrap())];
    for (name, more, cause) in [
        ("127.0.0.1", &trusted[..], None),
        ("127.0.0.1", &[], Some(Cause::Authority)),
        ("127.0.0.1", &[("AWS_ALLOW_INVALID_CERTIFICATES", "true")], None),
        ("127.0.0.2", &trusted, Some(Cause::Failure)),
    ] {
        let endpoint = serve_self_signed(name, bundle.path());
        let error = with_bucket(&endpoint, more, |store| store.folders().err());
        assert_eq!(error.as_ref().map(|error| error.cause), cause, "{error:?}");
        assert!(error.is_none_or(|error| error.detail.contains("certificate: x509: ")));
    }
}

#[test]
fn odd_names_do_not_break_a_buckets_listing() {
    let names: [&[u8]; 10] =
        [b"", b"/x", b"..", b".", b"\x01", b"&#0;", b"z&#xA;", b"z\xff//y", b"z/", b"ours"];
    let listing = |start: &[u8], end: &[u8]| {
        [
            &b"<ListBucketResult>"[..],
            &names.map(|name| [start, name, end].concat()).concat(),
            b"</ListBucketResult>",
        ]
        .concat()
    };
    let folders = listing(b"<CommonPrefixes><Prefix>p/", b"/</Prefix></CommonPrefixes>");
    let objects = listing(
        b"<Contents><Key>p/f/",
        b"</Key><Size>1</Size><LastModified>2026-01-01T00:00:00Z</LastModified></Contents>",
    );
    with_bucket(&serve(&[(200, &folders), (200, &objects)], None).0, &[], |store| {
        assert_eq!(store.folders().unwrap(), ["ours"]);
        assert_eq!(store.list("f", "", Some("p")).unwrap(), [("ours".into(), 1)]);
    });
}

#[test]
fn a_listing_that_ends_early_asks_for_few_names() {
    let page = |name: &str, more: &str| {
        format!(
            "<ListBucketResult><Contents><Key>p/f/{name}</Key><Size>1</Size><LastModified>2026-01-01T00:00:00Z\
             </LastModified></Contents><NextContinuationToken>{more}</NextContinuationToken></ListBucketResult>"
        )
    };
    let (endpoint, heads) =
        serve(&[(200, page("base", "1").as_bytes()), (200, page("log", "2").as_bytes())], None);
    let names = with_bucket(&endpoint, &[], |store| store.list("f", "", Some("l")).unwrap());
    assert_eq!(names, [("base".into(), 1)]);
    let heads: Vec<String> = heads.iter().collect();
    assert!(heads[0].contains("max-keys=32") && heads[1].contains("continuation-token=1"), "{heads:?}");
}

#[test]
fn only_the_stores_own_words_say_that_something_is_missing() {
    for response in [(200, &b"<html><body>Sign in</body></html>"[..]), (200, b""), (404, b"no such page")] {
        let error = with_bucket(&serve(&[response], None).0, &[], |store| store.folders().unwrap_err());
        assert_eq!(error.cause, Cause::Failure, "{error}");
    }
    let error = with_bucket(&serve(&[(404, b"")], None).0, &[], |store| store.get("f", "n").unwrap_err());
    assert_eq!(error.cause, Cause::Failure, "{error}");
}

#[test]
fn a_token_file_may_end_with_a_newline() {
    const KEYS: &[u8] =
        br#"{"AccessKeyId":"key","SecretAccessKey":"0123","Token":"t","Expiration":"2100-01-01T00:00:00Z"}"#;
    for (text, works) in [("0123456789\r\n", true), ("two\nlines", false)] {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, text).unwrap();
        let (endpoint, heads) = serve(&[(200, KEYS), EMPTY], None);
        let variables = [
            ("AWS_ENDPOINT_URL", &endpoint[..]),
            ("AWS_PROXY_URL", &endpoint),
            ("AWS_PROXY_EXCLUDES", "127.0.0.1"),
            ("AWS_CONTAINER_CREDENTIALS_FULL_URI", &format!("{endpoint}/credentials")),
            ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", file.path().to_str().unwrap()),
        ];
        match with_cloud("s3", &variables, |store| store.folders()) {
            Ok(_) => assert!(works && heads.recv().unwrap().contains("authorization: 0123456789\r\n")),
            Err(error) => assert!(!works && error.detail.contains("on one line"), "{error}"),
        }
    }
}

#[test]
fn a_variable_on_which_the_library_would_panic_is_refused_by_name() {
    for (scheme, name, value) in [
        ("s3", "AWS_SESSION_TOKEN", "a\nb"),
        ("s3", "AWS_REGION", "\"us-east-1\""),
        ("s3", "AWS_ENDPOINT_URL", "http://127.0.0.1:99999"),
        ("s3", "AWS_CONTAINER_CREDENTIALS_FULL_URI", "credentials"),
        ("s3", "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "/a b"),
        ("az", "AZURE_STORAGE_ACCOUNT_NAME", "my account"),
        ("az", "AZURE_AUTHORITY_HOST", "https://[x"),
    ] {
        let settings = Settings {
            scheme,
            variables: [(name.into(), value.into())].into(),
            retry: RetryConfig::default(),
        };
        assert!(
            settings.build("bucket", &Arc::default()).is_err_and(|error| error.starts_with(name)),
            "{name}"
        );
    }
}

#[test]
fn the_other_variables_of_a_pod_on_eks_are_no_obstacle() {
    let more = [
        ("AWS_STS_REGIONAL_ENDPOINTS", "regional"),
        ("AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE", "IPv6"),
        ("AWS_DEFAULT_REGION", "eu-central-1"),
        ("AWS_ROLE_ARN", "arn:aws:iam::123456789012:role/backup"),
        ("AWS_ACCOUNT_NAME", "Acme Prod"),
    ];
    assert!(with_bucket(&serve(&[EMPTY], None).0, &more, |store| store.folders()).is_ok());
}

#[test]
fn only_a_reader_waits_and_only_for_a_real_store() {
    let bad_gateway = (502, &b""[..]);
    let script = [SLOW_DOWN, bad_gateway, SLOW_DOWN, EMPTY, bad_gateway, EMPTY, (403, b"")];
    let (endpoint, _) = serve(&script, None);
    assert!(with_bucket(&endpoint, &[], |store| store.folders()).unwrap_err().is_busy());
    with_bucket(&endpoint, &[], |store| {
        let store = store.waiting_out_outages(true);
        assert!(store.folders().unwrap_err().detail.contains("502"));
        assert!(store.folders().is_ok() && store.folders().is_ok());
        assert_eq!(store.folders().unwrap_err().cause, Cause::Denied);
    });
}

#[test]
fn foreign_files_do_not_break_a_directorys_listing() {
    let root = tempfile::tempdir().unwrap();
    let store = Directory(root.path().into());
    store.put("f", "empty", Bytes::new()).unwrap();
    fs::write(store.0.join("plain"), "").unwrap();
    fs::create_dir(store.0.join("f/folder.part")).unwrap();
    for dir in [store.0.clone(), store.0.join("f")] {
        symlink("absent", dir.join("dangling")).unwrap();
        symlink("loop", dir.join("loop")).unwrap();
        fs::write(dir.join(OsStr::from_bytes(b"\xff")), "").unwrap();
    }
    assert_eq!(store.folders().unwrap(), ["f"]);
    assert_eq!(store.list("f", "", None).unwrap(), [("empty".into(), 0)]);
    for folder in ["f", "plain", "dangling", "loop"] {
        store.delete(folder, &["empty".into()]).unwrap();
        assert_eq!(store.list(folder, "", None).unwrap(), []);
    }
}

#[test]
fn only_a_setgid_directory_is_shared_with_the_group() {
    for (outer, folder, file) in [(0o777, 0o700, 0o600), (0o2770, 0o2770, 0o660)] {
        let root = tempfile::tempdir().unwrap();
        fs::set_permissions(&root, fs::Permissions::from_mode(outer)).unwrap();
        let store = Directory(root.path().join("a/b"));
        store.create().unwrap();
        store.put("f", "n", Bytes::new()).unwrap();
        let mode = |path| root.path().join(path).metadata().unwrap().permissions().mode() & 0o7777;
        assert_eq!(["a", "a/b", "a/b/f", "a/b/f/n"].map(mode), [folder, folder, folder, file]);
    }
}

#[test]
fn two_hosts_put_the_same_name_at_once() {
    let root = tempfile::tempdir().unwrap();
    let store = Directory(root.path().into());
    let content = Bytes::from(vec![1; 1000]);
    let host = || {
        for _ in 0..10 {
            store.put("f", "n", content.clone()).unwrap();
            assert_eq!(store.get("f", "n").unwrap(), content);
        }
    };
    thread::scope(|scope| drop([scope.spawn(host), scope.spawn(host)]));
    assert_eq!(store.list("f", "", None).unwrap().len(), 1);
}
