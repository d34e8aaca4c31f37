//! A member that is started with the settings of etcd 3.4 and 3.5. The tests of `config` prove that each setting gives the
//! same configuration as its successor.

use crate::{
    ETCD, Start,
    diagnostics::{collector, runtime, text},
    etcd, flags, free_ports, line,
    scrape::work,
    url,
};
use kit::{Invocation, Signal::SIGTERM, http::Endpoint};
use serde_json::Value;
use std::{collections::BTreeSet, fs};

/// Every renamed flag of etcd 3.5 with a value that is not its default, except the two that the test completes.
const RENAMED: [&str; 20] = [
    "bootstrap-defrag-threshold-megabytes=7",
    "compact-hash-check-enabled=true",
    "compact-hash-check-time=7m",
    "compaction-batch-limit=7",
    "compaction-sleep-interval=7ms",
    "corrupt-check-time=8m",
    "distributed-tracing-instance-id=first",
    "distributed-tracing-sampling-rate=1000000",
    "distributed-tracing-service-name=former",
    "downgrade-check-time=9s",
    "enable-distributed-tracing=true",
    "enable-lease-checkpoint=true",
    "enable-lease-checkpoint-persist=true",
    "initial-corrupt-check=true",
    "peer-skip-client-san-verification=true",
    "snapshot-catchup-entries=77",
    "stop-grpc-service-on-defrag=true",
    "txn-mode-write-with-shared-buffer=false",
    "warning-apply-duration=1ns",
    "watch-progress-notify-interval=7ms",
];

/// The names of the flags of etcd 3.5 that begin with `experimental-` and have a successor, without that prefix.
fn renamed_in_the_contract() -> BTreeSet<&'static str> {
    let rows =
        include_str!("../../../../contract/flags-earlier.tsv").lines().filter(|row| row.contains("3.5"));
    let names = rows.filter_map(|row| row.strip_prefix("etcd\texperimental-")?.split('\t').next());
    names.filter(|name| *name != "enable-v2v3").collect()
}

#[test]
fn every_renamed_flag_of_etcd_3_5_takes_effect() {
    let [client, peer, port] = free_ports();
    let exported = collector(port);
    let address = format!("distributed-tracing-address=127.0.0.1:{port}");
    // Locking memory needs a privilege, so it has a test of its own.
    let settings = [&RENAMED[..], &[&address, "memory-mlock=false"]].concat();
    let names: BTreeSet<_> = settings.iter().filter_map(|setting| setting.split('=').next()).collect();
    assert_eq!(names, renamed_in_the_contract());
    let former = settings.join(" --experimental-");
    let others = "--enable-v2=false --proxy=off --log-outputs=stderr,log";
    let mut call = etcd(&format!("{} --experimental-{former} {others}", flags("a", [client, peer], "")));
    let mut member = call.start();
    member.until("ready to serve client requests");
    runtime().block_on(work(client));
    let metrics = Endpoint::loopback(client).metrics().expect("it answers");
    member.until("apply request took too long");
    member.signal(SIGTERM);
    member.end();

    let log: Vec<_> = fs::read_to_string(call.dir.join("log")).expect("a log").lines().map(line).collect();
    let logged = |start: &str| -> &Value {
        &log.iter()
            .find(|(_, message, _)| message.starts_with(start))
            .unwrap_or_else(|| panic!("no {start:?}"))
            .2
    };
    for name in names {
        logged(&format!("--experimental-{name} is deprecated; use --"));
    }
    let summary = logged("starting an etcd server");
    assert_eq!(summary["snapshot-catchup-entries"], 77);
    assert_eq!(summary["compact-check-time-interval"], "7m0s");
    assert_eq!(summary["corrupt-check-time-interval"], "8m0s");
    assert_eq!(summary["downgrade-check-interval"], "9s");
    assert_eq!(logged("Skipping defragmentation")["bootstrap-defrag-threshold-bytes"], 7 << 20);
    logged("adjusting watch progress notify interval to minimum period");
    let feature = |name: &str, stage: &str| {
        metrics.value(&format!("etcd_server_feature_enabled{{name=\"{name}\",stage=\"{stage}\"}}"))
    };
    for gate in [
        "CompactHashCheck",
        "InitialCorruptCheck",
        "LeaseCheckpoint",
        "LeaseCheckpointPersist",
        "StopGRPCServiceOnDefrag",
    ] {
        assert_eq!(feature(gate, "ALPHA"), Some(1.0), "{gate}");
    }
    assert_eq!(feature("TxnModeWriteWithSharedBuffer", "BETA"), Some(0.0));
    let spans = exported.try_iter().flat_map(|request| request.resource_spans).next().expect("spans");
    let attributes = spans.resource.expect("a resource").attributes;
    assert_eq!(
        (text(&attributes, "service.name"), text(&attributes, "service.instance.id")),
        ("former", "first")
    );
}

#[test]
fn v2_discovery_is_refused_only_without_data() {
    let [client, peer] = free_ports();
    let listed = flags("a", [client, peer], "");
    let discovering =
        listed.replace(&format!("--initial-cluster a={}", url(peer)), "--discovery http://localhost:1/a");
    let mut call = etcd(&discovering);
    let refused = call.run();
    assert_eq!(refused.code, Some(1));
    assert!(refused.stderr.contains("--discovery asks for v2 discovery"), "{}", refused.stderr);

    let mut founder = Invocation::in_directory(ETCD, &call.dir, &listed);
    founder.start().until("ready to serve client requests");
    call.start().until("ready to serve client requests");
}

#[test]
fn a_file_and_variables_are_translated_before_the_log_is_set_up() {
    let mut call = etcd("--config-file f");
    let [client, peer] = free_ports().map(url);
    let file = format!(
        "logger: capnslog\ndebug: true\nproxy: 'off'\ndiscovery:\nlisten-client-urls: {client}\nlisten-peer-urls: {peer}"
    );
    fs::write(call.dir.join("f"), file).expect("written");
    call.start().until("--debug is deprecated; use --log-level=debug");

    let refused = etcd("").env("ETCD_EXPERIMENTAL_ENABLE_V2V3", "/v2").run();
    assert_eq!(refused.code, Some(1));
    assert!(refused.stderr.contains("--experimental-enable-v2v3 asks for the v2 API"), "{}", refused.stderr);
}
