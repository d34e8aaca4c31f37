//! A learner that stays one, such as a standby, and the clients that find it in the member list.

use super::site::Site;
use kit::http::Request;

#[test]
fn a_learner_serves_the_gateway_and_refuses_grpc() {
    let mut site = Site::new(1, "");
    site.until("member add m2 --learner --peer-urls unix://localhost:22 @1", 0, "added");
    site.start(
        2,
        "--quota-backend-bytes 200000 --initial-cluster-state existing --initial-cluster m1=unix://localhost:21,m2=unix://localhost:22",
    );
    site.until("get key --consistency s @2", 0, "");

    // Only the voters' quota counts.
    let large = format!(r#"{{"key": "Yw==", "value": "{}"}}"#, "A".repeat(400_000));
    // The key and its value are `a`.
    for (path, body, part) in [
        ("lease/grant", r#"{"ID": 7, "TTL": 600}"#, r#""TTL":"600""#),
        ("kv/put", r#"{"key": "YQ==", "value": "YQ==", "lease": 7}"#, r#""revision":"2""#),
        ("kv/put", &large, r#""revision":"3""#),
        ("kv/range", r#"{"key": "YQ=="}"#, r#""value":"YQ==""#),
        ("lease/keepalive", r#"{"ID": 7}"#, r#""TTL":"600""#),
        ("lock/lock", r#"{"name": "Yg==", "lease": 7}"#, r#""key":"#),
        ("cluster/member/list", "{}", r#""isLearner":true"#),
    ] {
        let response =
            site.endpoint(12).request(Request::from(format!("POST /v3/{path}")).body(body)).unwrap();
        assert!(response.text().contains(part), "{path}: {}", response.text());
    }

    site.expect("put a b @2", 1, "rpc not supported for learner");
    site.expect("endpoint health @2", 1, "rpc not supported for learner");
    assert!(site.endpoint(12).request("GET /readyz").unwrap().text().contains("non_learner failed"));
}
