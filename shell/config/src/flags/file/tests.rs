//! Tests of configuration file parsing. The expected error texts come from etcd 3.7.4 with the same input.

use super::*;

fn error(text: &str) -> Invalid {
    parse(text).expect_err(text)
}

#[test]
fn unknown_keys_and_empty_files_are_accepted() {
    for text in
        ["", "nothing: here\nproxy: 'off'", "{}", "discovery-config:\n  unknown: {a: [1, {b: 2}]}", "name:"]
    {
        let flags = parse(text).expect(text);
        assert_eq!(flags.text("name"), "default");
    }
}

#[test]
fn a_section_may_be_written_in_flow_or_block() {
    let text = "
client-transport-security:
  cert-file: c.pem
  allowed-cn: [a, b]
peer-transport-security: {auto-tls: yes}
socket-options:
  reuse-port: true
";
    let flags = parse(text).expect("valid");
    assert_eq!(flags.text("cert-file"), "c.pem");
    assert_eq!(flags.texts("client-cert-allowed-cn"), ["a", "b"]);
    assert!(flags.bool("peer-auto-tls") && flags.bool("socket-reuse-port") && !flags.bool("auto-tls"));
}

#[test]
fn defaults_are_cleared_or_restored() {
    let flags = parse("discovery-srv: x").expect("valid");
    assert_eq!(flags.text("initial-cluster"), "");
    let flags = parse("discovery-srv-name: x").expect("valid");
    assert_eq!(flags.text("initial-cluster"), "default=http://localhost:2380");
    let text =
        "initial-cluster-state: ''\nlog-outputs: []\nself-signed-cert-validity: 0\nlisten-client-urls: ''";
    let flags = parse(text).expect("valid");
    assert_eq!((flags.text("initial-cluster-state"), flags.uint("self-signed-cert-validity")), ("new", 1));
    assert_eq!(flags.texts("log-outputs"), ["default"]);
    assert_eq!(flags.urls("listen-client-urls").len(), 1);
}

#[test]
fn type_errors_match_go() {
    for (text, reason) in [
        ("name: 1", "number into Go struct field configYAML.Config.name of type string"),
        ("max-wals: -1", "number -1 into Go struct field configYAML.Config.max-wals of type uint"),
        ("max-wals: 1.5", "number 1.5 into Go struct field configYAML.Config.max-wals of type uint"),
        ("pre-vote: 'true'", "string into Go struct field configYAML.Config.pre-vote of type bool"),
        (
            "grpc-keepalive-timeout: true",
            "bool into Go struct field configYAML.Config.grpc-keepalive-timeout of type time.Duration",
        ),
        ("log-outputs: a", "string into Go struct field configYAML.Config.log-outputs of type []string"),
        ("cipher-suites: [1]", "number into Go struct field configYAML.Config.cipher-suites of type string"),
        (
            "listen-peer-urls: [a]",
            "array into Go struct field configYAML.configJSON.listen-peer-urls of type string",
        ),
        (
            "client-transport-security: x",
            "string into Go struct field configYAML.configJSON.client-transport-security of type \
             embed.securityConfig",
        ),
        (
            "client-transport-security: {auto-tls: 1}",
            "number into Go struct field securityConfig.configJSON.client-transport-security.auto-tls of type bool",
        ),
        ("- a", "array into Go value of type embed.configYAML"),
    ] {
        let text =
            (text, format!("error unmarshaling JSON: while decoding JSON: json: cannot unmarshal {reason}"));
        assert_eq!(error(text.0), Invalid::Flag(text.1));
    }
}

/// Also checks the order in which errors are detected.
#[test]
fn texts_that_etcd_reads_last_fail_in_their_own_ways() {
    let scheme = "URL scheme must be http, https, unix, or unixs: x";
    for (text, expected) in [
        (
            "feature-gates: X=true\nlisten-peer-urls: x",
            Invalid::Flag("unrecognized feature gate: X".to_string()),
        ),
        (
            "peer-transport-security:\nlisten-peer-urls: x",
            Invalid::Flag("invalid peer-transport-security".to_string()),
        ),
        (
            "listen-metrics-urls: x\nlisten-peer-urls: x",
            Invalid::FileUrls(format!("listen-peer-urls: {scheme}")),
        ),
        ("advertise-client-urls: x", Invalid::FileUrls(format!("advertise-peer-urls: {scheme}"))),
        ("cors: x", Invalid::Panic(format!("new UniqueURLs should never fail: {scheme}"))),
    ] {
        assert_eq!(error(text), expected, "{text}");
    }
}

#[test]
fn only_our_own_durations_have_a_unit() {
    for row in table::flags().filter(|row| row.is_own() && row.kind == Kind::Duration) {
        for value in ["5m", "'300s'"] {
            let flags = parse(&format!("{}: {value}", row.name)).unwrap();
            assert_eq!(flags.duration(row.name), GoDuration::from_secs(300), "{}: {value}", row.name);
        }
        for value in ["300", "300000000000", "1.5"] {
            let refusal = error(&format!("{}: {value}", row.name)).to_string();
            assert!(refusal.contains(&format!("{}: missing unit", row.name)), "{refusal}");
        }
        assert_eq!(parse(&format!("{}: 0", row.name)).unwrap().duration(row.name), GoDuration(0));
    }

    for (line, part) in [
        ("quorate-reclaim: 5x", "quorate-reclaim: unknown unit"),
        ("quorate-reclaim: true", "a duration such as 5m"),
        ("corrupt-check-time: 5x", "corrupt-check-time: "),
        ("election-timeout: 1s", "a number of milliseconds"),
        ("auth-token-ttl: 5m", "a number of seconds"),
    ] {
        assert!(error(line).to_string().contains(part), "{line}: {}", error(line));
    }
    assert_eq!(parse("auto-compaction-retention: 1000").unwrap().text("auto-compaction-retention"), "1000");
    assert_eq!(
        parse("corrupt-check-time: 5m").unwrap().duration("corrupt-check-time"),
        GoDuration::from_secs(300)
    );
}

#[test]
fn a_duration_without_a_unit_is_in_doubt_unless_it_has_one_plausible_meaning() {
    for row in table::rows().filter(|row| row.kind == Kind::Duration && !row.is_own()) {
        let Some(path) = row.yaml else { continue };
        let is_in_doubt = |value: &str| {
            let text = path.rsplit('.').fold(value.to_owned(), |inner, key| format!("{{{key}: {inner}}}"));
            !parse(&text).unwrap().doubtful_durations.is_empty()
        };

        // Five minutes and 30 days in seconds, and an hour in milliseconds.
        assert!(["300", "2592000", "3600000"].into_iter().all(is_in_doubt), "{path}");
        assert!(!is_in_doubt("300000000000"), "{path}");
        assert!(!is_in_doubt("0"), "{path}");
    }
}

#[test]
fn our_own_settings_take_days_and_an_unquoted_version() {
    let flags = parse("{quorate-reclaim: 1d12h, quorate-cluster-version-max: 3.5}").unwrap();
    assert_eq!(flags.duration("quorate-reclaim"), GoDuration::from_secs(36 * 3600));
    assert_eq!(flags.text("quorate-cluster-version-max"), "3.5");
}

#[test]
fn our_own_lists_may_have_commas() {
    for row in table::flags().filter(|row| row.is_own() && matches!(row.kind.empty(), Value::Texts(_))) {
        for value in ["a,b", "'a, b'", "[a, b]"] {
            assert_eq!(
                parse(&format!("{}: {value}", row.name)).unwrap().texts(row.name),
                ["a", "b"],
                "{value}"
            );
        }
    }
}
