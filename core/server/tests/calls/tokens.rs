//! Signed tokens: verification by jobs, the cache, and the wall clock.

use crate::{
    add_users,
    cluster::{Cluster, LEADER},
};
use api::auth::{
    secret::{Secret, SecretJob, SecretResult},
    signed::{Claims, Verify},
    tokens::Kind,
};
use call::{CallId, Metadata};
use proto::{Message, etcdserverpb as pb};
use server::JobResult;
use state::auth::Caller;
use std::{mem, sync::Arc};

const INVALID: &str = "etcdserver: invalid auth token";
/// Alice's token is valid between these Unix times, in seconds.
const VALID_S: std::ops::Range<u64> = 1000..2000;

#[derive(Debug)]
struct OnlyInJobs;

impl Verify for OnlyInJobs {
    fn verify(&self, token: &str) -> Option<Claims> {
        panic!("the main loop verifies {token}")
    }

    fn is_slow(&self) -> bool {
        true
    }
}

fn start() -> Cluster {
    let mut cluster = Cluster::start_with(|config| config.api.tokens = Kind::Signed(Arc::new(OnlyInJobs)));
    add_users(&mut cluster);
    set_wall_clock(&mut cluster, VALID_S.start);
    cluster
}

fn set_wall_clock(cluster: &mut Cluster, unix_s: u64) {
    let driver = &mut cluster.processes[LEADER].driver;
    driver.unix_origin_ms = 1000 * unix_s - driver.now.0;
}

fn send(cluster: &mut Cluster, token: &'static str, method: &str, request: &impl Message) -> CallId {
    let metadata = Metadata { headers: vec![("token".into(), token.into())].into(), ..Metadata::default() };
    cluster.send_with(LEADER, metadata, method, request.encode_to_vec())
}

fn get(cluster: &mut Cluster, token: &'static str) -> CallId {
    send(cluster, token, "Range", &pb::RangeRequest { key: "own".into(), ..Default::default() })
}

/// Runs the pending jobs, and returns their number. Only the token `alice` has a valid signature.
fn verify(cluster: &mut Cluster) -> usize {
    let jobs = mem::take(&mut cluster.secret_jobs);
    let count = jobs.len();
    let leader = &mut cluster.processes[LEADER];
    for SecretJob { ticket, secret } in jobs {
        let Secret::Verify { token } = secret else { panic!("{secret:?}") };
        let caller =
            Caller { name: "alice".into(), revision: leader.server.member().state().auth().revision() };
        let claims = (&*token == "alice").then_some(Claims { caller, valid_s: VALID_S });
        let result = SecretResult::Verified { token, claims };
        leader.driver.job_results.push_back(JobResult::Secret { ticket, result });
    }
    cluster.run();
    count
}

#[test]
fn each_token_is_verified_once_and_by_a_job() {
    let mut cluster = start();
    for jobs in [2, 0] {
        let calls = ["alice", "forged", "alice", "forged"].map(|token| get(&mut cluster, token));
        let renewal =
            send(&mut cluster, "alice", "LeaseKeepAlive", &pb::LeaseKeepAliveRequest { id: crate::LEASE });
        assert_eq!(verify(&mut cluster), jobs);
        let errors = calls.map(|call| cluster.response::<()>(call).err().unwrap_or_default());
        assert_eq!(errors, ["", INVALID, "", INVALID]);
        assert_eq!(cluster.response::<pb::LeaseKeepAliveResponse>(renewal).unwrap().ttl, 100);
    }
}

/// No tick passes in this test, so each call must read the wall clock itself.
#[test]
fn a_cached_token_follows_steps_of_the_wall_clock() {
    let mut cluster = start();
    get(&mut cluster, "alice");
    verify(&mut cluster);
    for unix_s in [VALID_S.end, VALID_S.end - 1, VALID_S.start - 1, VALID_S.start] {
        set_wall_clock(&mut cluster, unix_s);
        let call = get(&mut cluster, "alice");
        assert_eq!(cluster.response::<()>(call).is_ok(), VALID_S.contains(&unix_s), "{unix_s}");
    }
}

#[test]
fn a_cached_token_ends_with_its_auth_revision() {
    let mut cluster = start();
    get(&mut cluster, "alice");
    verify(&mut cluster);
    cluster.write("RoleAdd", &pb::AuthRoleAddRequest { name: "another".into() });
    let call = get(&mut cluster, "alice");
    assert_eq!(cluster.response::<()>(call).unwrap_err(), "etcdserver: revision of auth store is old");
}
