//! Runs one newcomer, which alone is enough to found a cluster, against scripted hosts.

use super::*;
use call::peer::ReceivedResponse;
use data_dir::Layout;
use disk::sim::SimDisk;
use std::sync::Arc;
use units::Time;

const OWN: &str = "http://own:1";
const OTHER: &str = "http://other:1";

struct Trial {
    newcomer: Newcomer,
    now: Time,
}

impl Trial {
    fn new() -> Trial {
        let layout = Layout::new("d".as_ref(), None);
        let dir = DataDir { disk: Arc::new(SimDisk::new()), layout };
        let auto = Auto {
            name: "own".into(),
            peer_urls: vec![OWN.into()],
            cluster_token: String::new(),
            verifies_peers: true,
            size: 1,
            replace_after_ms: None,
            election_ms: 1000,
            release: state::Options::default().release,
            quota_bytes: None,
        };
        Trial { newcomer: Newcomer::open(dir, auto, 1).unwrap(), now: Time::ZERO }
    }

    /// Runs for some rounds. [`OTHER`] answers `GET /version` with `version`, and everything else with 404. Returns the
    /// reason for waiting, or `None` if the newcomer has founded a cluster.
    fn run(&mut self, list: &[&str], version: (u16, &'static str)) -> Option<&str> {
        for _ in 0..100 {
            self.now += 100;
            for action in self.newcomer.turn(self.now).unwrap() {
                match action {
                    Action::LookUp => {
                        self.newcomer.on_addresses(Ok(list.iter().map(|url| vec![url.to_string()]).collect()))
                    }
                    Action::Request(request) => self.answer(request, version),
                    Action::Waiting { .. } => {}
                    Action::Begin(_) => return None,
                }
            }
        }
        Some(&self.newcomer.waiting.reason)
    }

    fn answer(
        &mut self,
        Request { token, urls, method, path, body, .. }: Request,
        version: (u16, &'static str),
    ) {
        let (status, body) = match (urls[0].as_str(), path.as_str()) {
            (OWN, _) => {
                let request = HttpRequest {
                    method: method.into(),
                    path,
                    query: String::new(),
                    headers: Vec::new(),
                    body,
                };
                (200, self.newcomer.on_request(&request).body)
            }
            (_, "/version") => (version.0, version.1.into()),
            _ => (404, "404 page not found\n".into()),
        };
        self.newcomer.on_response(token, Ok(ReceivedResponse { status, headers: Vec::new(), body }));
    }
}

#[test]
fn a_web_server_delays_the_founding_only_while_it_is_listed() {
    for version in [(404, "404 page not found\n"), (200, "<html>"), (200, r#"{"version":"1"}"#), (502, "")] {
        let mut trial = Trial::new();
        let reason = trial.run(&[OWN, OTHER], version).unwrap();
        assert!(reason.contains(OTHER) && !reason.contains("Go etcd"), "{reason}");
        assert_eq!(trial.run(&[OWN], version), None);
    }
}

#[test]
fn go_etcd_forbids_the_founding_for_good() {
    let mut trial = Trial::new();
    let version = (200, r#"{"etcdserver":"3.5.21","etcdcluster":"3.5.0"}"#);
    assert!(trial.run(&[OWN, OTHER], version).unwrap().contains("is Go etcd"));
    assert!(trial.run(&[OWN], version).unwrap().contains("has seen a cluster"));
}

#[test]
fn a_host_that_may_not_found_says_what_to_do() {
    let mut trial = Trial::new();
    trial.newcomer.forbid_founding();
    let reason = trial.run(&[OWN], (404, "")).unwrap();
    assert!(reason.contains("mount its volume") && reason.contains("restore a backup"), "{reason}");
    assert!(trial.newcomer.listed.is_empty() && trial.newcomer.ticket.candidacy.plans.is_empty());
}

#[test]
fn a_founding_follows_the_latest_size() {
    let mut trial = Trial::new();
    trial.newcomer.set_size(3);
    assert!(trial.run(&[OWN], (404, "")).unwrap().contains("needs 3 hosts"));
    trial.newcomer.set_size(1);
    assert_eq!(trial.run(&[OWN], (404, "")), None);
}

#[test]
fn a_database_that_arrives_late_ends_the_wait() {
    let mut trial = Trial::new();
    trial.newcomer.on_addresses(Ok(Vec::new()));
    let DataDir { disk, layout, .. } = &trial.newcomer.dir;
    disk.create_dir_all(&layout.snap_dir).unwrap();
    disk.open(&layout.backend(), disk::OpenMode::Create).unwrap();

    let error = (0..10).find_map(|second| trial.newcomer.turn(Time(second * 1000)).err()).unwrap();
    assert!(error.to_string().contains("a database has appeared"), "{error}");
}

#[test]
fn the_cluster_token_is_told_only_to_a_caller_that_has_it() {
    let mut newcomer = Trial::new().newcomer;
    newcomer.auto.cluster_token = "private".into();
    for (token, is_told) in [("private", true), ("other", false), ("", false)] {
        let request = HttpRequest {
            method: "POST".into(),
            path: REPORT_PATH.into(),
            query: String::new(),
            headers: Vec::new(),
            body: serde_json::json!({ "token": token }).to_string().into(),
        };
        let body = newcomer.on_request(&request).body;
        let Ok(Report::Empty(report)) = serde_json::from_slice(&body) else { panic!("{body:?}") };
        assert_eq!((report.token == "private", report.token == token), (is_told, is_told));
    }
}

impl Trial {
    fn forbidden() -> Trial {
        let mut trial = Trial::new();
        trial.newcomer.forbid_founding();
        trial
    }

    /// Returns the status of the response.
    fn permit(&mut self, ids: &[u64]) -> u16 {
        let request = HttpRequest {
            method: "POST".into(),
            path: messages::bootstrap::PATH.into(),
            query: ids.iter().map(|id| format!("host={id}&")).collect(),
            headers: Vec::new(),
            body: Default::default(),
        };
        self.newcomer.on_request(&request).status
    }

    fn permit_alone(&mut self) -> u16 {
        self.permit(&[self.newcomer.host().nonce])
    }
}

#[test]
fn a_permission_covers_only_its_hosts() {
    let mut trial = Trial::forbidden();
    let own = trial.newcomer.host().nonce;
    for ids in [&[][..], &[own + 1], &[own, own + 1]] {
        assert_eq!(trial.permit(ids), 200);
        assert!(trial.run(&[OWN], (404, "")).unwrap().contains("quorate cluster bootstrap"));
    }

    assert_eq!(trial.permit_alone(), 200);
    assert_eq!(trial.run(&[OWN], (404, "")), None);
}

#[test]
fn a_permission_ends_with_its_attempt_and_with_the_process() {
    let mut trial = Trial::forbidden();
    assert_eq!(trial.permit_alone(), 200);
    for _ in 0..3 {
        assert!(trial.run(&[OWN, OTHER], (404, "")).is_some());
    }
    assert!(trial.run(&[OWN], (404, "")).unwrap().contains("quorate cluster bootstrap"));

    assert_eq!(trial.permit_alone(), 200);
    let Newcomer { dir, auto, .. } = trial.newcomer;
    trial.newcomer = Newcomer::open(dir, auto, 2).unwrap();
    trial.newcomer.forbid_founding();
    assert!(trial.run(&[OWN], (404, "")).is_some());
}

#[test]
fn a_permission_overrides_no_evidence_and_needs_a_verified_caller() {
    let go = (200, r#"{"etcdserver":"3.5.21","etcdcluster":"3.5.0"}"#);
    let mut trial = Trial::forbidden();
    assert_eq!(trial.permit_alone(), 200);
    assert!(trial.run(&[OWN, OTHER], go).is_some());
    assert!(trial.run(&[OWN], go).unwrap().contains("has seen a cluster"));
    assert_eq!(trial.permit_alone(), 409);

    let mut trial = Trial::forbidden();
    trial.newcomer.auto.verifies_peers = false;
    assert_eq!(trial.permit_alone(), 403);
    assert!(trial.run(&[OWN], go).is_some());
}
