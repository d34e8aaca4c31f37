//! Members that enable authentication before they serve, while they race, die and fall behind.

use crate::hosts::{Host, Hosts, new_cluster};
use disk::sim::SimDisk;
use member::{Fault, proposal::Payload};
use proto::etcdserverpb as pb;
use server::{
    OpenCluster::{self, Close, Keep, Refuse},
    RootPassword,
};
use state::auth::{Auth, Request};
use std::sync::Arc;

fn start(hosts: &mut Hosts, name: char, password: Option<&str>, open_cluster: OpenCluster) {
    let password = password.map(|text| RootPassword { text: Some(text.into()), open_cluster });
    hosts.start(Arc::new(SimDisk::new()), new_cluster("abc", name), |config| {
        config.root_password = password.clone()
    });
}

fn auth(host: &Host) -> &Auth {
    host.member().state().auth()
}

/// Starts three members, of which the first leads.
fn founding(passwords: [&str; 3]) -> Hosts {
    let mut hosts = Hosts::default();
    "abc".chars().zip(passwords).for_each(|(name, password)| start(&mut hosts, name, Some(password), Refuse));
    hosts.all[0].server.member_mut().campaign_once_applied();
    hosts
}

fn two_serving(password: Option<&str>) -> Hosts {
    let mut hosts = Hosts::default();
    "ab".chars().for_each(|name| start(&mut hosts, name, password, Close));
    hosts.until(|all| all.iter().all(|host| host.accepts_clients));
    hosts
}

/// Runs `trial` on a founding that has reached each of its steps.
fn at_each_step(trial: impl Fn(Hosts)) {
    for steps in 0..100 {
        let mut hosts = founding(["same"; 3]);
        (0..steps).for_each(|_| hosts.step());
        if hosts.all.iter().any(|host| host.accepts_clients) {
            return assert!(steps > 5, "the founding has several steps");
        }
        trial(hosts);
    }
    panic!("the founding does not end");
}

#[test]
fn the_leader_may_die_at_any_step() {
    at_each_step(|mut hosts| {
        hosts.kill(0);
        hosts.until(|all| all[1..].iter().all(|host| host.accepts_clients));
        assert!(hosts.all.iter().all(|host| !host.began_open));
    });
}

#[test]
fn a_member_that_has_fallen_behind_undoes_no_disabling() {
    at_each_step(|mut hosts| {
        hosts.all[2].is_deaf = true;
        hosts.until(|all| all[0].accepts_clients);
        change(&mut hosts, &Request::Disable);
        hosts.all[2].is_deaf = false;
        hosts.until(|all| all[2].accepts_clients);
        hosts.pass_seconds(1);
        assert!(hosts.all.iter().all(|host| !auth(host).is_enabled()));
    });
}

#[test]
fn of_different_passwords_the_first_stays() {
    let mut hosts = founding(["a", "bb", "ccc"]);
    hosts.until(|all| auth(&all[0]).has_user("root"));
    let first = auth(&hosts.all[0]).find_user("root").unwrap().password.clone();
    hosts.until(|all| all.iter().all(|host| host.accepts_clients && !host.began_open));
    assert_eq!(auth(&hosts.all[2]).password("root"), Ok(first));
}

#[test]
fn an_open_cluster_with_keys_is_closed_kept_or_refused() {
    for open_cluster in [Close, Keep, Refuse] {
        let mut hosts = two_serving(None);
        hosts.put(0, "value");
        start(&mut hosts, 'c', Some("password"), open_cluster);
        hosts.until(|all| all[2].accepts_clients || all[2].end.is_some());

        let Host { began_open, accepts_clients, end, .. } = &hosts.all[2];
        assert_eq!(matches!(end, Some(Err(Fault::OpenCluster))), open_cluster == Refuse);
        assert_eq!((*accepts_clients, *began_open), (open_cluster != Refuse, open_cluster == Keep));
        assert_eq!(auth(&hosts.all[0]).has_user("root"), open_cluster == Close);

        // Only a member that has published its name is promoted.
        let id = hosts.all[2].member().settings().member_id;
        let is_started =
            !hosts.all[0].member().state().members().get(id).unwrap().attributes.client_urls.is_empty();
        assert_eq!(hosts.all[2].member().is_published(), open_cluster != Refuse);
        assert!(!is_started || open_cluster != Refuse);
    }
}

/// Applies a change as root, through the first host.
fn change(hosts: &mut Hosts, request: &Request) {
    let root = auth(&hosts.all[0]).internal_caller();
    let Host { server, driver, .. } = &mut hosts.all[0];
    server.member_mut().propose_for(&root, Payload::Auth(request)).unwrap();
    // A tick would drop a proposal that no call waits for.
    server.turn(driver).unwrap();
    hosts.pass_seconds(2);
}

#[test]
fn a_password_that_is_not_in_force_is_reported_and_stops_no_member() {
    for (password, disables) in [("same", false), ("other", false), ("same", true)] {
        let mut hosts = two_serving(Some("same"));
        hosts.pass_seconds(2);
        change(&mut hosts, &Request::Disable);
        hosts.put(0, "value");
        if !disables {
            change(&mut hosts, &Request::Enable);
        }

        start(&mut hosts, 'c', Some(password), Refuse);
        hosts.until(|all| all[2].accepts_clients);
        hosts.pass_seconds(2);
        assert_eq!(hosts.all[2].server.ignores_root_password(), password == "other" || disables);
        assert!(!hosts.all[0].server.ignores_root_password());

        change(&mut hosts, &Request::Enable);
        assert_eq!(hosts.all[2].server.ignores_root_password(), password == "other");
    }
}

#[test]
fn an_existing_root_is_used_only_with_its_password() {
    for (password, serves) in [("theirs", true), ("another", false)] {
        let mut hosts = two_serving(None);
        let add =
            pb::AuthUserAddRequest { name: "root".into(), password: "theirs".into(), ..Default::default() };
        hosts.call(0, "UserAdd", &add);
        hosts.until(|all| auth(&all[0]).has_user("root"));
        start(&mut hosts, 'c', Some(password), Close);
        hosts.pass_seconds(20);
        assert_eq!((hosts.all[2].accepts_clients, auth(&hosts.all[0]).is_enabled()), (serves, serves));
    }
}

#[test]
fn a_majority_needs_no_third_member() {
    assert!(two_serving(Some("password")).all.iter().all(|host| !host.began_open));
}
