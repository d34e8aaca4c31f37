//! Rotates certificates and CAs repeatedly while clients connect. No request may fail.

use crate::{Options, certificates, certificates::Files, get};
use kit::Member;
use std::{
    sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    thread,
    time::{Duration, Instant},
};
use tls::{Connector, KeyPairFiles, Settings};

const ROUNDS: usize = 100;
const CLIENTS: usize = 3;

/// Waits until the clients have completed two more requests each, on average. Gives up after five seconds, because a
/// client stops at its first failure.
fn settle(requests: &AtomicUsize) {
    let seen = requests.load(Relaxed);
    let started = Instant::now();
    while requests.load(Relaxed) < seen + 2 * CLIENTS && started.elapsed() < Duration::from_secs(5) {
        thread::sleep(Duration::from_millis(1));
    }
}

pub fn run(options: &Options, files: &Files) -> Result<(), String> {
    let port = options.port;
    let client = format!("https://127.0.0.1:{}", port + 1);
    let peer = format!("http://127.0.0.1:{}", port + 2);
    let mut server = Member::new(&options.servers[1], "secure", &options.dir.join("rotation"), client, peer);
    server.timing = kit::Timing::Etcd;
    server.client_urls.push(format!("http://127.0.0.1:{}", port + 4));
    server.flags = vec![
        format!("--cert-file={}", files.path("turn.pem")),
        format!("--key-file={}", files.path("turn.key")),
        format!("--trusted-ca-file={}", files.path("turn-ca.pem")),
    ];
    let message = |error: Box<dyn std::error::Error>| error.to_string();
    let mut before = certificates::authority("0").map_err(|error| error.to_string())?;
    files.write("turn-ca.pem", &before.pem()).map_err(message)?;
    files.issue(&before, "turn", "turn", &["127.0.0.1"], |_| {}).map_err(message)?;
    server.erase()?;
    server.start()?;
    server.wait_for(|_| get::plain(port + 4))?;
    let pair = KeyPairFiles { certificate: files.dir.join("turn.pem"), key: files.dir.join("turn.key") };
    let authorities = Some(files.dir.join("turn-ca.pem"));
    let settings = Settings { certificate: Some(pair), ca_file: authorities, ..Settings::default() };
    let connector = Connector::new(settings, &[])?;
    let requests = AtomicUsize::new(0);
    let stop = AtomicBool::new(false);
    thread::scope(|scope| {
        let client = || {
            while !stop.load(Relaxed) {
                get::with(port + 1, &connector)
                    .map_err(|error| format!("a request failed while certificates were replaced: {error}"))?;
                requests.fetch_add(1, Relaxed);
            }
            Ok::<(), String>(())
        };
        let clients: Vec<_> = (0..CLIENTS).map(|_| scope.spawn(client)).collect();
        let replaced = (1..=ROUNDS).try_for_each(|round| {
            let next = certificates::authority(&round.to_string()).map_err(|error| error.to_string())?;
            files.write("turn-ca.pem", &(before.pem() + &next.pem())).map_err(message)?;
            // Both sides must trust the new CA before either presents a certificate from it.
            settle(&requests);
            files.issue(&next, "turn", "turn", &["127.0.0.1"], |_| {}).map_err(message)?;
            settle(&requests);
            before = next;
            Ok::<(), String>(())
        });
        stop.store(true, Relaxed);
        for client in clients {
            client.join().expect("it does not panic")?;
        }
        replaced
    })?;
    println!("certificates replaced {ROUNDS} times while {} connections were made", requests.load(Relaxed));
    Ok(())
}
