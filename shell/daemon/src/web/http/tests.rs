//! Compares responses with those of etcd 3.7.4 (`curl -i`, without the date, length and transfer headers).

use super::*;
use bytes::Bytes;
use config::flags::gates::Gates;
use proto::etcdserverpb::AlarmType;
use units::{Index, MemberId, Term};

/// The inputs that a test can vary.
struct World {
    rules: config::Http,
    alarms: Vec<AlarmMember>,
    arguments: Vec<String>,
    has_leader: bool,
    is_learner: bool,
    is_outvoted: bool,
    outcomes: ReadResults,
    metrics: Metrics,
}

impl World {
    fn new() -> World {
        World {
            rules: config::Http {
                pprof_enabled: false,
                cors: set("*"),
                advertised_hosts: set("member.example"),
                host_whitelist: set("*"),
                gateway: true,
                profiles: true,
                requests: true,
            },
            alarms: Vec::new(),
            arguments: vec!["etcd".to_string(), "--name=<a>".to_string()],
            has_leader: true,
            is_learner: false,
            is_outvoted: false,
            outcomes: ReadResults { serializable: Ok(()), linearizable: Ok(()) },
            metrics: Metrics::new(MemberId(1), &Gates::default(), false),
        }
    }

    fn facts(&self) -> MemberStatus<'_> {
        MemberStatus {
            versions: Versions { server: "3.7.4".into(), cluster: "3.7.0".into(), storage: "3.7.0".into() },
            alarms: &self.alarms,
            has_leader: self.has_leader,
            is_learner: self.is_learner,
            is_outvoted: self.is_outvoted,
            raft: RaftStatus {
                id: MemberId(10),
                term: Term(2),
                vote: MemberId(10),
                commit: Index(4),
                lead: MemberId(10),
                state: "StateLeader",
                applied: Index(4),
                progress: vec![Progress {
                    id: MemberId(10),
                    matched: Index(4),
                    next: Index(5),
                    state: "StateReplicate",
                }],
                lead_transferee: MemberId::NONE,
            },
            arguments: &self.arguments,
            is_root: true,
        }
    }

    fn alarm(mut self, alarm: AlarmType) -> World {
        self.alarms.push(AlarmMember { member_id: 7, alarm: alarm.into() });
        self
    }

    /// Returns the response as text: status, headers, an empty line and the body.
    fn ask(&self, port: Port, request: &HttpRequest) -> String {
        let response =
            match handle(port, &Origin::default(), request, &self.facts(), &self.rules, &self.metrics) {
                Handled::Operator(route, _) => panic!("{route:?} needs a server"),
                Handled::Response(response) => response,
                Handled::HealthCheck(plan) => plan.answer(&self.outcomes, &self.facts(), &self.metrics),
                Handled::Deferred(Deferred::Scrape, _) => scrape(&self.metrics),
                Handled::Deferred(what, headers) => return format!("{what:?} {headers:?}"),
            };
        let headers: String =
            response.headers.iter().map(|(name, value)| format!("{name}: {value}\n")).collect();
        format!("{}\n{headers}\n{}", response.status, String::from_utf8_lossy(&response.body))
    }

    /// Sends a `GET` to the metrics port, which adds no CORS headers, and strips the usual plain-text headers.
    fn get(&self, target: &str) -> String {
        let text = "Content-Type: text/plain; charset=utf-8\n";
        let answer = self.ask(Port::Metrics, &request("GET", target, &[]));
        answer.replace(text, "").replace("X-Content-Type-Options: nosniff\n", "")
    }
}

fn set(item: &str) -> std::collections::BTreeSet<String> {
    item.split(',').map(ToString::to_string).collect()
}

fn request(method: &str, target: &str, headers: &[(&str, &str)]) -> HttpRequest {
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let header = |(name, value): &(&str, &str)| (name.to_string(), Bytes::copy_from_slice(value.as_bytes()));
    HttpRequest {
        method: method.to_string(),
        path: path.to_string(),
        query: query.to_string(),
        headers: headers.iter().map(header).collect(),
        body: Bytes::new(),
    }
}

const CORS: &str = "Access-Control-Allow-Headers: accept, content-type, authorization\n\
                    Access-Control-Allow-Methods: POST, GET, OPTIONS, PUT, DELETE\n\
                    Access-Control-Allow-Origin: *\n";
const TEXT: &str = "Content-Type: text/plain; charset=utf-8\nX-Content-Type-Options: nosniff\n";

#[test]
fn the_client_port_answers_as_etcds_does() {
    let world = World::new();
    for (method, target, answer) in [
        (
            "GET",
            "/version",
            format!(
                "200\n{CORS}Content-Type: application/json\n\n\
                 {{\"etcdserver\":\"3.7.4\",\"etcdcluster\":\"3.7.0\",\"storage\":\"3.7.0\"}}"
            ),
        ),
        (
            "GET",
            "/health",
            format!(
                "200\n{CORS}Content-Type: text/plain; charset=utf-8\n\n{{\"health\":\"true\",\"reason\":\"\"}}"
            ),
        ),
        ("GET", "/livez", format!("200\n{CORS}{TEXT}\nok\n")),
        ("GET", "/nope", format!("404\n{CORS}{TEXT}\n404 page not found\n")),
        ("GET", "/", format!("404\n{CORS}{TEXT}\n404 page not found\n")),
        ("GET", "/health/", format!("404\n{CORS}{TEXT}\n404 page not found\n")),
        ("GET", "/members", format!("404\n{CORS}{TEXT}\n404 page not found\n")),
        (
            "GET",
            "//health?a=1&b",
            format!(
                "307\n{CORS}Content-Type: text/html; charset=utf-8\nLocation: /health?a=1&b\n\n\
                 <a href=\"/health?a=1&amp;b\">Temporary Redirect</a>.\n\n"
            ),
        ),
        ("POST", "//health", format!("307\n{CORS}Location: /health\n\n")),
        ("OPTIONS", "/nope", format!("200\n{CORS}\n")),
    ] {
        assert_eq!(world.ask(Port::Client, &request(method, target, &[])), answer, "{method} {target}");
    }
    for (method, target) in [
        ("POST", "/health"),
        ("HEAD", "/version"),
        ("DELETE", "/debug/vars"),
        ("POST", "/livez"),
        ("POST", "/readyz/non_learner"),
    ] {
        let refused = format!("405\n{CORS}Allow: GET\n{TEXT}\nMethod Not Allowed\n");
        assert_eq!(world.ask(Port::Client, &request(method, target, &[])), refused, "{method} {target}");
    }
}

#[test]
fn hosts_and_origins_are_checked() {
    let world = World {
        rules: config::Http {
            cors: set("http://x:1,http://y:2"),
            host_whitelist: set("a,::1"),
            ..World::new().rules
        },
        ..World::new()
    };
    let ask = |method, host: &str, origin: &str| {
        world.ask(Port::Client, &request(method, "/nope", &[("Host", host), ("origin", origin)]))
    };
    let shared = CORS.replace('*', "http://y:2");
    assert_eq!(ask("GET", "a:99", "http://y:2"), format!("404\n{shared}{TEXT}\n404 page not found\n"));
    assert_eq!(ask("OPTIONS", "[::1]:99", "http://y:2"), format!("200\n{shared}\n"));
    assert!(ask("GET", "a", "http://z:2").starts_with(&format!("403\n{TEXT}")));
    let refused = ask("OPTIONS", "127.0.0.1:2379", "http://y:2");
    let begin = "\netcd received your request, but the Host header was unrecognized.\n";
    assert!(refused.starts_with(&format!("421\n{TEXT}\n{begin}")), "{refused}");
    assert!(refused.contains("etcd --host-whitelist \"127.0.0.1\""));
    assert!(refused.contains("CVE-2018-5702"));
    let anywhere = request("GET", "/livez", &[("Host", "elsewhere")]);
    assert_eq!(world.ask(Port::Metrics, &anywhere), format!("200\n{TEXT}\nok\n"));
}

/// True if a member that lists one page refuses a request with these headers, on each port and at the gateway.
fn refuses(path: &str, headers: &[(&str, &str)]) -> bool {
    let rules = config::Http { cors: set("https://Admin.example:443"), ..World::new().rules };
    let world = World { rules, ..World::new() };
    let mut request = request("GET", path, headers);

    let on_ports = [Port::Client, Port::Metrics].map(|port| world.ask(port, &request).starts_with("403"));
    assert_eq!(on_ports[0], on_ports[1]);
    if let GatewayRoute::Forward(_) = for_gateway(&Origin::default(), &mut request, &world.rules, false) {
        assert!(!on_ports[0], "the gateway admits {headers:?}");
    }
    on_ports[0]
}

#[test]
fn only_a_listed_page_or_a_library_gets_through() {
    let browser = [("User-Agent", "Mozilla/5.0"), ("Sec-WebSocket-Key", "x")];
    let library = &browser[1..];
    let named_library = &[("User-Agent", "library/1.0"), browser[1]];
    for (host, origin, others, is_refused) in [
        ("localhost:2379", "https://admin.example", &browser[..], false),
        ("localhost:2379", "http://admin.example", &browser, true),
        ("localhost:2379", "http://page.example", &browser, true),
        ("localhost:2379", "http://page.example", named_library, true),
        ("localhost:2379", "http://localhost:3000", &browser, true),
        ("localhost:2379", "http://localhost", &[], true),
        ("localhost:2379", "null", &browser, true),
        ("localhost:2379", "", &browser, true),
        // DNS rebinding, also by a script that has removed `User-Agent`.
        ("page.example:2379", "http://page.example:2379", &browser, true),
        ("page.example:2379", "http://page.example:2379", &[], true),
        ("localhost:2379", "http://localhost:2379", &browser, false),
        ("[::1]:2379", "http://[::1]:2379", &browser, false),
        ("member.example:2379", "http://member.example:2379", &browser, false),
        ("balancer.example:2379", "http://balancer.example", library, false),
        ("balancer.example:2379", "http://balancer.example", named_library, false),
        // A reverse proxy has rewritten `Host`.
        ("10.0.0.1:2379", "http://balancer.example", library, false),
    ] {
        let headers = [&[("Host", host), ("Origin", origin)], others].concat();
        assert_eq!(refuses("/v3/watch", &headers), is_refused, "{headers:?}");
    }
}

#[test]
fn a_page_under_its_own_name_reads_no_settings() {
    let browser = |host| [("Host", host), ("Accept-Language", "")];
    assert!(refuses("/debug/vars", &browser("page.example:2379")));
    assert!(refuses("/quorate/usage", &browser("page.example:2379")));
    assert!(!refuses("/debug/vars", &browser("localhost:2379")));
    assert!(!refuses("/debug/vars", &[("Host", "balancer.example:2379")]));
    assert!(!refuses("/livez", &browser("balancer.example:2379")));
}

#[test]
fn by_default_no_response_may_be_shared_with_a_page() {
    let world = World { rules: config::Http::default(), ..World::new() };
    assert_eq!(world.ask(Port::Client, &request("GET", "/livez", &[])), format!("200\n{TEXT}\nok\n"));
}

#[test]
fn an_outvoted_member_is_alive_but_neither_healthy_nor_ready() {
    let world = World { is_outvoted: true, ..World::new() };
    for (target, status) in
        [("/health", "503"), ("/readyz", "503"), ("/health?serializable=true", "200"), ("/livez", "200")]
    {
        assert!(world.get(target).starts_with(status), "{target}");
    }
}

#[test]
fn health_fails_by_alarm_leader_or_read() {
    let failed = |reason: &str| format!("503\n\n{{\"health\":\"false\",\"reason\":\"{reason}\"}}\n");
    let good = "200\n\n{\"health\":\"true\",\"reason\":\"\"}";
    let world = World::new().alarm(AlarmType::Nospace).alarm(AlarmType::Corrupt);
    assert_eq!(world.get("/health"), failed("ALARM NOSPACE"));
    assert_eq!(world.get("/health?exclude=NOSPACE"), failed("ALARM CORRUPT"));
    assert_eq!(world.get("/health?exclude=NOSPACE,CORRUPT"), failed("ALARM NOSPACE"));
    assert_eq!(world.get("/health?exclude=NOSPACE&exclude=&exclude=CORRUPT"), good);
    assert_eq!(world.metrics.health_failures.value(), 3);
    assert_eq!(world.metrics.health_success.value(), 1);

    let world = World { has_leader: false, ..World::new() };
    assert_eq!(world.get("/health"), failed("RAFT NO LEADER"));
    assert_eq!(world.get("/health?serializable=true"), good);
    assert_eq!(world.get("/health?serializable=1"), failed("RAFT NO LEADER"));

    let mut world = World::new();
    world.outcomes.linearizable = Err("etcdserver: <timed> out".to_string());
    assert_eq!(world.get("/health"), failed("RANGE ERROR:etcdserver: \\u003ctimed\\u003e out"));
    assert_eq!(world.get("/health?serializable=true"), good);
}

#[test]
fn checks_tell_which_of_them_failed() {
    let world = World::new();
    let all =
        "[+]data_corruption ok\n[+]serializable_read ok\n[+]linearizable_read ok\n[+]non_learner ok\nok\n";
    assert_eq!(world.get("/readyz?verbose"), format!("200\n\n{all}"));
    assert_eq!(world.get("/readyz?verbose=0&exclude=nope"), format!("200\n\n{all}"));
    assert_eq!(world.get("/livez?verbose"), "200\n\n[+]serializable_read ok\nok\n");
    assert_eq!(world.get("/readyz/non_learner?verbose"), "200\n\n[+]non_learner ok\nok\n");
    assert_eq!(world.get("/readyz/nope"), "404\n\n404 page not found\n");
    assert_eq!(world.get("/livez/linearizable_read"), "404\n\n404 page not found\n");

    let mut world =
        World { is_learner: true, ..World::new() }.alarm(AlarmType::Nospace).alarm(AlarmType::Corrupt);
    world.outcomes.linearizable = Err("etcdserver: leader changed".to_string());
    assert_eq!(
        world.get("/readyz"),
        "503\n\n[-]data_corruption failed: alarm activated: CORRUPT\n[+]serializable_read ok\n\
         [-]linearizable_read failed: etcdserver: leader changed\n[-]non_learner failed: not supported for learner\n\n"
    );
    let excluding = "exclude=data_corruption&exclude=linearizable_read&exclude=non_learner";
    assert_eq!(world.get(&format!("/readyz?{excluding}")), "200\n\nok\n");
    assert_eq!(world.get(&format!("/readyz?{excluding}&exclude=serializable_read&verbose")), "200\n\nok\n");
    assert_eq!(world.get("/readyz/serializable_read?exclude=serializable_read"), "200\n\nok\n");
    assert_eq!(world.metrics.healthcheck.with(["non_learner", "readyz"]).value(), 0);
    assert_eq!(world.metrics.healthchecks.with(["serializable_read", "success", "readyz"]).value(), 3);
}

#[test]
fn plans_say_which_read_they_need() {
    let world = World::new();
    for (target, linearizable) in [
        ("/health", Some(true)),
        ("/health?serializable=true", Some(false)),
        ("/livez", Some(false)),
        ("/readyz", Some(true)),
        ("/readyz?exclude=linearizable_read", Some(false)),
        ("/readyz/linearizable_read", Some(true)),
        ("/readyz/non_learner", None),
    ] {
        let request = request("GET", target, &[]);
        let handled =
            handle(Port::Client, &Origin::default(), &request, &world.facts(), &world.rules, &world.metrics);
        let found = match handled {
            Handled::HealthCheck(plan) => Some(plan.needs_linearizable()),
            _ => None,
        };
        assert_eq!(found, linearizable, "{target}");
    }
}

#[test]
fn variables_are_json_by_name() {
    let answer = World::new().ask(Port::Client, &request("GET", "/debug/vars", &[]));
    let body = answer.split_once("\n\n").expect("a body").1;
    let value: serde_json::Value = serde_json::from_str(body).expect("JSON");
    let keys: Vec<&String> = value.as_object().expect("an object").keys().collect();
    assert_eq!(keys, ["cmdline", "file_descriptor_limit", "memstats", "raft.status"]);
    assert!(
        body.starts_with(
            "{\n\"cmdline\": [\"etcd\",\"--name=\\u003ca\\u003e\"],\n\"file_descriptor_limit\": "
        )
    );
    let status = "\"raft.status\": {\"id\":\"a\",\"term\":2,\"vote\":\"a\",\"commit\":4,\"lead\":\"a\",\
                  \"raftState\":\"StateLeader\",\"applied\":4,\"progress\":{\"a\":{\"match\":4,\"next\":5,\
                  \"state\":\"StateReplicate\"}},\"leadtransferee\":\"0\"}\n}\n";
    assert!(body.ends_with(status), "{body}");
}

#[test]
fn metrics_are_served_whatever_the_method() {
    let answer = World::new().ask(Port::Metrics, &request("PUT", "/metrics", &[]));
    let head = "200\nContent-Type: text/plain; version=0.0.4; charset=utf-8; escaping=underscores\n\n# HELP ";
    assert!(answer.starts_with(head), "{}", &answer[..200]);
}

#[test]
fn the_gateway_gets_what_is_below_its_path() {
    let rules = config::Http { gateway: true, cors: set("*"), ..config::Http::default() };
    let strict = config::Http { host_whitelist: set("a"), ..rules.clone() };
    let ask = |origin: &Origin, rules: &config::Http, auth, method, path| {
        let mut request = request(method, path, &[("Host", "b")]);
        match for_gateway(origin, &mut request, rules, auth) {
            GatewayRoute::Forward(headers) => format!("{} with {} headers", request.path, headers.len()),
            GatewayRoute::Respond(response) => response.status.to_string(),
            GatewayRoute::NotGateway => "elsewhere".to_owned(),
        }
    };
    let plain = Origin::default();
    for (method, path, passed) in [
        ("POST", "/v3/kv/put", "/v3/kv/put with 3 headers"),
        ("GET", "/v3beta/watch", "/v3/watch with 3 headers"),
        ("POST", "/v3/%6bv/put", "/v3/kv/put with 3 headers"),
        ("OPTIONS", "/v3/kv/put", "200"),
        ("GET", "/v3", "307"),
        ("GET", "/v3/../health", "elsewhere"),
        ("GET", "/health", "elsewhere"),
        ("GET", "/v3x", "elsewhere"),
    ] {
        assert_eq!(ask(&plain, &rules, true, method, path), passed, "{method} {path}");
    }
    assert_eq!(ask(&plain, &strict, false, "POST", "/v3/kv/put"), "421");
    // Over TLS any host name is allowed. With authentication on, the gateway rejects a client certificate that has a
    // common name, because the gateway does not use that name as the user.
    let secure = Origin { secure: true, common_name: Some("ann".into()), ..Origin::default() };
    assert_eq!(ask(&secure, &strict, false, "POST", "/v3/kv/put"), "/v3/kv/put with 3 headers");
    assert_eq!(ask(&secure, &strict, true, "POST", "/v3/kv/put"), "400");
    assert_eq!(ask(&secure, &strict, true, "GET", "/health"), "elsewhere");
}
