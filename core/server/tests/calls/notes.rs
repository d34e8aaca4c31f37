//! The facts in the notes on members.

use crate::hosts::Hosts;
use call::{HttpRequest, Origin};
use messages::{
    members::{self, MemberNote},
    stoppable::StopAction,
};
use server::{Config, Port, Route, RouteReply, RouteRequest, Server};

fn under_auto(config: &mut Config, replace_after_ms: Option<u64>) {
    let peer_urls = config.upkeep.process.peer_urls.clone();
    config.member.name = ["a", "b", "c"][config.upkeep.process.number as usize].into();
    config.autopilot.auto = Some(auto::Auto {
        name: config.member.name.clone(),
        peer_urls,
        cluster_token: String::new(),
        verifies_peers: true,
        size: 3,
        replace_after_ms,
        election_ms: config.member.election_ms,
        release: config.member.release,
        quota_bytes: None,
    });
}

fn notes(server: &mut Server) -> Vec<MemberNote> {
    let http = &HttpRequest {
        method: "GET".into(),
        path: members::PATH.into(),
        query: String::new(),
        headers: Vec::new(),
        body: Default::default(),
    };
    let request = RouteRequest { token: 1, port: Port::Client, origin: &Origin::default(), http };
    match server.serve_route(Route::find(Port::Client, members::PATH).unwrap(), &request) {
        RouteReply::Now(response) => serde_json::from_slice(&response.body).unwrap(),
        reply => panic!("{reply:?}"),
    }
}

#[test]
fn a_leaving_member_is_replaceable_unless_replacement_is_off() {
    for replace_after_ms in [Some(300_000), None] {
        let mut hosts = Hosts::found("abc", |config| under_auto(config, replace_after_ms));
        let id = hosts.all[2].member().settings().member_id;
        hosts.pass_seconds(10);
        hosts.all[0].server.ask_stoppable(1, Some("c"), StopAction::Leave);
        hosts.until(|all| all[0].member().state().members().get(id).unwrap().is_leaving());
        let note = notes(&mut hosts.all[0].server).into_iter().find(|note| note.id == Some(id)).unwrap();
        assert_eq!(note.is_replaceable, replace_after_ms.is_some(), "{note:?}");
    }
}
