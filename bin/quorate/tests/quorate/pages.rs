//! The HTTP pages show a member's setup only to `root`.

use super::site::Site;
use kit::http::Request;

#[test]
fn with_authentication_only_root_sees_the_setup_and_recent_keys() {
    let site =
        Site::new(1, "--bcrypt-cost 4 --enable-pprof --log-level debug --initial-cluster-token private");
    let endpoint = site.endpoint(11);
    let pages = [
        ("/debug/vars", "private"),
        ("/debug/pprof/cmdline", "private"),
        ("/debug/requests", "etcdserverpb.Auth"),
        ("/quorate/log", "/m1"),
    ];
    let check = |token: &str, is_shown: bool| {
        for (path, part) in pages {
            let request = Request::from(format!("GET {path}").as_str());
            let request = if token.is_empty() { request } else { request.header("Authorization", token) };
            let response = endpoint.request(request).unwrap();
            assert_eq!(response.text().contains(part), is_shown, "{path} {token}: {}", response.text());
        }
    };
    let log_in = |name: &str| {
        let body = format!(r#"{{"name":"{name}","password":"secret"}}"#);
        let response = endpoint.request(Request::from("POST /v3/auth/authenticate").body(body)).unwrap();
        let answer: serde_json::Value = serde_json::from_str(&response.text()).unwrap();
        answer["token"].as_str().expect("a token").to_owned()
    };

    site.prepare(&["user add root:secret", "user add guest:secret", "user grant-role root root"]);
    check("", true);

    site.prepare(&["auth enable"]);
    check("", false);
    check("forged.1", false);
    check(&log_in("guest"), false);
    check(&log_in("root"), true);
    assert!(endpoint.request("GET /debug/vars").unwrap().text().contains("StateLeader"));
}

#[test]
fn a_waiting_host_keeps_its_paths_for_the_log() {
    let mut site = Site::stopped(1);
    site.start(
        1,
        "--initial-cluster-state auto --quorate-founding=false --listen-metrics-urls unix://localhost:31",
    );
    site.member(1).wait_for_log("belongs in m1").unwrap();

    for page in ["GET /readyz", "GET /health"] {
        let response = site.endpoint(31).request(page).unwrap();
        assert!(
            response.text().contains("forbids") && !response.text().contains("m1"),
            "{}",
            response.text()
        );
    }
}
