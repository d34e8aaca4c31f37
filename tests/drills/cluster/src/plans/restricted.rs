//! Migrates clusters of Go releases that check fewer permissions than 3.7, while restricted users send random transactions
//! through each member. All members must keep equal hashes.

use super::users::{at, log_in, make};
use crate::api::Api;
use crate::testbed::{Setup, Testbed, retry, wait_for_version};
use crate::{Failure, absolute};
use arguments::Arguments;
use client::method;
use proto::{authpb, etcdserverpb as pb, etcdserverpb::request_op::Request};
use seeded::Rng;
use std::path::{Path, PathBuf};

const ALL: [usize; 3] = [1, 2, 3];
/// Each user may read and write the folder of that name, and only write `inbox/`.
const USERS: [&str; 2] = ["a", "b"];
const LEASES: u64 = 3;
/// The transactions of each user through each member in one step.
const TRANSACTIONS: usize = 40;
const CHEAP_PASSWORDS: &str = "--bcrypt-cost=4";

struct Run {
    testbed: Testbed,
    ours: PathBuf,
    rng: Rng,
    /// The number of transactions that a Go member has accepted, although etcd 3.7 refuses them.
    disputed: usize,
}

pub async fn run(arguments: &Arguments, directory: &Path) -> Result<String, Failure> {
    let go = arguments.file("go")?;
    let setup = |places: [&str; 3]| -> Result<Setup, Failure> {
        let server = |place| Ok((absolute(&go.join(place).join("etcd"))?, vec![CHEAP_PASSWORDS.to_owned()]));
        Ok(Setup {
            servers: places.into_iter().map(server).collect::<Result<_, Failure>>()?,
            ..Setup::default()
        })
    };
    let mut run = Run {
        testbed: Testbed::new(directory, &setup(["3.5", "3.5", "last-release"])?)?,
        ours: arguments.file("ours")?,
        rng: Rng::new(arguments.value_or("seed", 1)?),
        disputed: 0,
    };
    run.beside_differing_releases().await.map_err(|text| format!("3.5 and 3.6: {text}"))?;
    for release in ["3.4", "3.5"] {
        run.testbed.recreate(&setup([release; 3])?)?;
        run.migrate(release).await.map_err(|text| format!("{release}: {text}"))?;
        match std::mem::take(&mut run.disputed) {
            0 => return Err(format!("{release} has accepted no transaction that 3.7 refuses")),
            count => println!("{release}: equal hashes after {count} transactions that 3.7 refuses"),
        }
    }
    run.testbed.remove_files();
    Ok("equal hashes beside 3.4 and 3.5, after restarts, and after the last Go member".to_owned())
}

impl Run {
    async fn found(&mut self, release: &str) -> Result<(), Failure> {
        self.testbed.boot().await?;
        wait_for_version(1, release).await?;
        make(1, "root", "root").await?;
        for user in USERS {
            make(1, user, user).await?;
            for (kind, folder) in
                [(authpb::permission::Type::Readwrite, user), (authpb::permission::Type::Write, "inbox")]
            {
                at(1)
                    .call(
                        &method::ROLE_GRANT_PERMISSION,
                        grant(user, kind, format!("{folder}/"), format!("{folder}0")),
                    )
                    .await?;
            }
        }
        for id in 1..=LEASES as i64 {
            at(1).call(&method::LEASE_GRANT, pb::LeaseGrantRequest { id, ttl: 3600 }).await?;
        }
        at(1).call(&method::AUTH_ENABLE, pb::AuthEnableRequest {}).await?;
        compare().await
    }

    async fn swap(&mut self, number: usize, release: &str) -> Result<(), Failure> {
        let mut member = self.testbed.member(number);
        member.process.program = self.ours.clone();
        member.launch.flags =
            vec![CHEAP_PASSWORDS.to_owned(), format!("--quorate-cluster-version-max={release}")];
        member.stop().await?;
        member.start()
    }

    /// With authentication, the swap is refused. Without it, `auth enable` is. A member that has been swapped only warns.
    async fn beside_differing_releases(&mut self) -> Result<(), Failure> {
        const ADVICE: &str = "first install etcd 3.5.30 or later";
        let has_advice =
            |text: String| if text.contains(ADVICE) { Ok(()) } else { Err(format!("no advice in: {text}")) };
        self.found("3.5").await?;
        let go = self.testbed.member(1).process.program.clone();
        self.swap(1, "3.5").await?;
        let mut member = self.testbed.member(1);
        member.wait_for_exit().await?;
        has_advice(member.process.tail())?;
        member.process.program = go;
        member.launch.flags.truncate(1);
        member.start()?;
        session(1, "root").await?.call(&method::AUTH_DISABLE, pb::AuthDisableRequest {}).await?;

        self.swap(1, "3.5").await?;
        self.testbed.wait_all_serving().await?;
        let note = self.testbed.member(1).data_directory().join("member/apply-checks.json");
        retry(async || std::fs::metadata(&note).map_err(|error| error.to_string())).await?;
        has_advice(format!("{:?}", at(1).call(&method::AUTH_ENABLE, pb::AuthEnableRequest {}).await))?;
        at(2).call(&method::AUTH_ENABLE, pb::AuthEnableRequest {}).await?;
        compare().await?;
        let earlier = self.testbed.member(1).process.logged_from(0).len();
        self.swap(1, "3.5").await?;
        compare().await?;
        retry(async || has_advice(self.testbed.member(1).process.logged_from(earlier))).await
    }

    async fn migrate(&mut self, release: &str) -> Result<(), Failure> {
        self.found(release).await?;
        for number in [1, 2] {
            self.swap(number, release).await?;
            self.send(&ALL).await?;
            if release == "3.4" {
                refuse_harm(number).await?;
            }
            self.testbed.member(number).kill()?;
            self.send(&[3 - number, 3]).await?;
            self.testbed.member(number).start()?;
            compare().await.map_err(|text| format!("after member {number}: {text}"))?;
        }
        // Member 1 applies the entries of the last Go member only after that one has left.
        self.testbed.member(1).kill()?;
        self.send(&[2, 3]).await?;
        self.swap(3, release).await?;
        self.testbed.member(1).start()?;
        self.send(&ALL).await?;
        compare().await.map_err(|text| format!("after the last Go member: {text}"))?;
        for number in ALL {
            self.swap(number, "3.7").await?;
            compare().await?;
        }
        wait_for_version(1, "3.7").await?;
        // An empty member applies the whole log again, and has never met Go etcd.
        let mut member = self.testbed.member(2);
        member.kill()?;
        member.wipe()?;
        member.launch.existing = true;
        member.start()?;
        self.send(&ALL).await?;
        compare().await.map_err(|text| format!("after a refill at 3.7: {text}"))
    }

    async fn send(&mut self, members: &[usize]) -> Result<(), Failure> {
        for number in members.iter().copied() {
            let is_ours = self.testbed.member(number).process.program == self.ours;
            // Only 3.4.23 stores a range that ends before its key, and raises the auth revision for it.
            let backwards = grant("a", authpb::permission::Type::Read, "z".into(), "y".into());
            let granted =
                session(number, "root").await?.call(&method::ROLE_GRANT_PERMISSION, backwards).await;
            if is_ours && granted.is_ok() {
                return Err(format!("member {number} grants a range that ends before its key"));
            }
            for user in USERS {
                let mut api = session(number, user).await?;
                let mut accepted = 0;
                for _ in 0..TRANSACTIONS {
                    let mut is_forbidden = false;
                    let txn = transaction(&mut self.rng, user, 0, &mut is_forbidden);
                    if api.call(&method::TXN, txn.clone()).await.is_ok() {
                        if is_ours && is_forbidden {
                            return Err(format!("member {number} accepts from {user}: {txn:?}"));
                        }
                        accepted += 1;
                        self.disputed += usize::from(is_forbidden);
                    }
                }
                if accepted == 0 {
                    return Err(format!("member {number} accepts no transaction of {user}"));
                }
            }
        }
        Ok(())
    }
}

/// These requests would end old Go members, or make them set the empty password.
async fn refuse_harm(number: usize) -> Result<(), Failure> {
    let mut api = session(number, "root").await?;
    let alarm =
        pb::AlarmRequest { action: pb::alarm_request::AlarmAction::Activate as i32, member_id: 1, alarm: 9 };
    let downgrade = pb::DowngradeRequest {
        action: pb::downgrade_request::DowngradeAction::Enable as i32,
        version: "3.3".into(),
    };
    let password = pb::AuthUserChangePasswordRequest {
        name: "a".into(),
        hashed_password: "aGFzaA==".into(),
        ..Default::default()
    };
    let answers = [
        (format!("{:?}", api.call(&method::ALARM, alarm).await), "NOSPACE or CORRUPT"),
        (format!("{:?}", api.call(&method::DOWNGRADE, downgrade).await), "invalid downgrade target"),
        (
            format!("{:?}", api.call(&method::USER_CHANGE_PASSWORD, password).await),
            "neither empty nor hashed",
        ),
    ];
    answers
        .into_iter()
        .find(|(answer, refusal)| !answer.contains(refusal))
        .map_or(Ok(()), |(answer, _)| Err(answer))
}

fn grant(
    role: &str,
    kind: authpb::permission::Type,
    key: String,
    end: String,
) -> pb::AuthRoleGrantPermissionRequest {
    let perm = authpb::Permission { perm_type: kind as i32, key: key.into(), range_end: end.into() };
    pb::AuthRoleGrantPermissionRequest { name: role.into(), perm: Some(perm) }
}

/// Sets `is_forbidden` if etcd 3.7 refuses the transaction whatever keys the leases have.
fn transaction(rng: &mut Rng, user: &str, depth: u32, is_forbidden: &mut bool) -> pb::TxnRequest {
    let key = format!("{user}/{}", rng.below(30)).into();
    let target_union = Some(pb::compare::TargetUnion::Version(0));
    let compare = vec![pb::Compare { key, target_union, ..Default::default() }];
    let [success, failure] = [(); 2].map(|()| {
        (0..rng.between(1, 2))
            .map(|_| pb::RequestOp { request: Some(operation(rng, user, depth, is_forbidden)) })
            .collect()
    });
    pb::TxnRequest { compare, success, failure }
}

fn operation(rng: &mut Rng, user: &str, depth: u32, is_forbidden: &mut bool) -> Request {
    let kind = rng.below(10);
    if kind < 2 && depth < 2 {
        return Request::RequestTxn(transaction(rng, user, depth + 1, is_forbidden));
    }
    // An outermost range that its user may not read makes the Go members differ among themselves.
    let is_range = kind == 2;
    let folder =
        if is_range && depth == 0 { user } else { *rng.weighted(&[(8, user), (2, "inbox"), (1, "private")]) };
    let key = format!("{folder}/{}", rng.below(30)).into();
    let prev_kv = rng.percent(30);
    *is_forbidden |= folder == "private" || folder == "inbox" && (prev_kv || is_range);
    match kind {
        2 => Request::RequestRange(pb::RangeRequest { key, ..Default::default() }),
        3 => Request::RequestDeleteRange(pb::DeleteRangeRequest { key, prev_kv, ..Default::default() }),
        _ => {
            let lease = if rng.percent(15) { rng.between(1, LEASES) as i64 } else { 0 };
            let value = rng.number().to_string().into();
            Request::RequestPut(pb::PutRequest { key, value, lease, prev_kv, ..Default::default() })
        }
    }
}

/// A login passes through the log, so the member has then applied all earlier entries.
async fn session(member: usize, user: &str) -> Result<Api, Failure> {
    let token = retry(async || log_in(member, user, user).await).await;
    Ok(at(member).with_token(token.map_err(|text| format!("login at member {member}: {text}"))?))
}

async fn compare() -> Result<(), Failure> {
    let mut found = Vec::new();
    for number in ALL {
        let hash =
            session(number, "root").await?.call(&method::HASH_KV, pb::HashKvRequest { revision: 0 }).await?;
        found.push((hash.header.unwrap_or_default().revision, hash.hash));
    }
    if found.iter().all(|one| *one == found[0]) {
        Ok(())
    } else {
        Err(format!("revisions and hashes differ: {found:?}"))
    }
}
