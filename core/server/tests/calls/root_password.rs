//! Members that enable authentication before they serve, while they race, die and fall behind.

use crate::hosts::{Host, Hosts, new_cluster};
use disk::sim::SimDisk;
use member::proposal::Payload;
use proto::etcdserverpb as pb;
use server::RootPassword;
use state::auth::{Auth, Request};
use std::sync::Arc;

fn start(hosts: &mut Hosts, name: char, password: Option<&str>, spares_used_cluster: bool) {
    let password = password.map(|text| RootPassword { text: Some(text.into()), spares_used_cluster });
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
    "abc".chars().zip(passwords).for_each(|(name, password)| start(&mut hosts, name, Some(password), true));
    hosts.all[0].server.member_mut().campaign_once_applied();
    hosts
}

fn two_serving(password: Option<&str>) -> Hosts {
    let mut hosts = Hosts::default();
    "ab".chars().for_each(|name| start(&mut hosts, name, password, false));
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
        let root = auth(&hosts.all[0]).internal_caller();
        hosts.all[0].server.member_mut().propose_for(&root, Payload::Auth(&Request::Disable)).unwrap();
        // A tick would drop a proposal that no call waits for.
        let Host { server, driver, .. } = &mut hosts.all[0];
        server.turn(driver).unwrap();
        hosts.pass_seconds(2);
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
fn only_the_flag_closes_a_cluster_that_has_held_a_key() {
    for spares in [true, false] {
        let mut hosts = two_serving(None);
        hosts.put(0, "value");
        start(&mut hosts, 'c', Some("password"), spares);
        hosts.until(|all| all[2].accepts_clients);
        assert_eq!((hosts.all[2].began_open, auth(&hosts.all[0]).has_user("root")), (spares, !spares));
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
        start(&mut hosts, 'c', Some(password), false);
        hosts.pass_seconds(20);
        assert_eq!((hosts.all[2].accepts_clients, auth(&hosts.all[0]).is_enabled()), (serves, serves));
    }
}

#[test]
fn a_majority_needs_no_third_member() {
    assert!(two_serving(Some("password")).all.iter().all(|host| !host.began_open));
}
