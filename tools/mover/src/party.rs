//! One cluster of a move, and the calls that the tool makes to it.

use std::{collections::BTreeSet, time::Duration};

use bytes::Bytes;
use client::{CallOptions, Config, EtcdError, method, method::Unary};
use futures_util::{StreamExt as _, TryStreamExt as _, future::select_ok, stream, try_join};
use keys::{Cluster, Pages};
use messages::moves::{BEYOND_QUOTA, PATH, RULES, Report, Rule, Side, Stage};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use proto::{
    Message,
    etcdserverpb::{
        self as pb, Compare, RangeRequest, RequestOp,
        compare::{CompareResult, CompareTarget, TargetUnion},
        request_op::Request,
    },
    keys::KeyRange,
    mvccpb::KeyValue,
};
use session::reports::{Reason, Reports, Route};
use state::moves::{Move, Moves};
use terminal::{line, name};

use crate::error::{Error, Result, noun};

/// The requests for leases in flight.
pub const LEASES_IN_FLIGHT: usize = 64;

/// The revision at which this process has last written or read a cluster's rule. Its writes fail once the rule has another.
#[derive(Clone, Copy, Debug)]
pub struct Claim(pub i64);

/// A rule as this process has last written or read it.
#[derive(Clone, Debug)]
pub struct Held {
    pub rule: Rule,
    pub claim: Claim,
}

impl Held {
    pub fn of(found: &Move) -> Held {
        Held { rule: found.rule.clone(), claim: Claim(found.revision) }
    }
}

/// The rules of a cluster at one revision.
pub struct Rules {
    pub moves: Moves,
    pub revision: i64,
}

#[derive(Clone)]
pub struct Party {
    pub side: Side,
    pub prefix: Bytes,
    pub cluster: Cluster,
    config: Config,
    report_path: String,
}

impl Party {
    pub async fn connect(side: Side, prefix: Bytes, mut config: Config, timeout: Duration) -> Result<Party> {
        /// The member's limit decides, and a value may be larger than a client's default allows.
        const SEND_BYTES_MAX: usize = 64 << 20;

        if config.max_send_bytes == 0 && config.max_recv_bytes == 0 {
            config.max_send_bytes = SEND_BYTES_MAX;
        }
        let cluster =
            Cluster::connect(config.clone(), timeout).await.map_err(|error| Error::Call(side, error))?;
        let report_path =
            format!("{PATH}?prefix={}", utf8_percent_encode(&notation::quote(&prefix), NON_ALPHANUMERIC));
        Ok(Party { side, prefix, cluster, config, report_path })
    }

    /// Returns a party that calls only the endpoint that answers first. One connection mostly keeps the order of its requests.
    pub async fn pinned(&self) -> Result<Party> {
        let attempt = async |endpoint: &String| {
            let mut party = self.clone();
            party.cluster.client = self.cluster.client.with_new_connections();
            party.cluster.client.set_endpoints(std::slice::from_ref(endpoint));
            party.revision().await.map(|_| party)
        };
        Ok(select_ok(self.config.endpoints.iter().map(|endpoint| Box::pin(attempt(endpoint)))).await?.0)
    }

    pub fn endpoints(&self) -> String {
        self.config.endpoints.join(",")
    }

    pub fn range(&self) -> KeyRange {
        KeyRange::prefix(&self.prefix)
    }

    pub async fn call<Req, Resp>(&self, method: &Unary<Req, Resp>, request: Req) -> Result<Resp>
    where
        Req: Message + Clone + Default + 'static,
        Resp: Message + Default + 'static,
    {
        let call = CallOptions::with_timeout(self.cluster.timeout);
        self.cluster.client.call(method, call, request).await.map_err(|error| Error::Call(self.side, error))
    }

    fn failed(&self, error: keys::Error) -> Error {
        error
            .reported()
            .map_or_else(|| Error::Passing(error.to_string()), |it| Error::Call(self.side, it.clone()))
    }

    pub async fn rules(&self) -> Result<Rules> {
        let found = self.call(&method::RANGE, request(&KeyRange::prefix(RULES))).await?;
        let mut moves = Moves::default();
        found
            .kvs
            .iter()
            .for_each(|row| moves.set(&row.key, &row.value, row.create_revision, row.mod_revision));
        Ok(Rules { moves, revision: found.header.unwrap_or_default().revision })
    }

    pub async fn revision(&self) -> Result<i64> {
        let found = self.call(&method::RANGE, request(&KeyRange::one(RULES))).await?;
        Ok(found.header.unwrap_or_default().revision)
    }

    /// Writes this cluster's first rule of a move, if no rule has changed since `rules`. The target must still be empty.
    /// The rule takes effect with a second write, which can name the create revision of its key.
    pub async fn begin(&self, rules: &Rules, rule: Rule) -> Result<Held> {
        let write = async |revision: i64, rule: &Rule| {
            let mut compare = vec![modified(&KeyRange::prefix(RULES), CompareResult::Less, revision + 1)];
            compare.extend(
                (self.side == Side::Target).then(|| modified(&self.range(), CompareResult::Equal, 0)),
            );
            self.put_rule(compare, rule).await?.ok_or(Error::Contended)
        };

        let first = write(rules.revision, &Rule { created: 0, ..rule.clone() }).await?;
        let row = self.get([self.side.key(&self.prefix).into()].into_iter(), true).await?.pop().flatten();
        let rule = Rule { created: row.ok_or(Error::Contended)?.create_revision, ..rule };
        Ok(Held { claim: write(first.0, &rule).await?, rule })
    }

    /// Writes the next rule.
    pub async fn advance(&self, held: &Held, stage: Stage) -> Result<Held> {
        let rule = Rule { stage, ..held.rule.clone() };
        let claim = self.put_rule(vec![self.holds(held.claim)], &rule).await?;
        Ok(Held { claim: claim.ok_or(Error::Overtaken)?, rule })
    }

    /// Runs `operations` if the claim still holds.
    pub async fn write(&self, claim: Claim, operations: Vec<Request>) -> Result<()> {
        self.write_after(claim, None, operations).await?.then_some(()).ok_or(Error::Overtaken)
    }

    /// Returns false, and writes nothing, unless the claim still holds and the key `after` exists.
    pub async fn write_after(
        &self,
        claim: Claim,
        after: Option<&Bytes>,
        operations: Vec<Request>,
    ) -> Result<bool> {
        let exists = after.map(|key| modified(&KeyRange::one(key.clone()), CompareResult::Greater, 0));
        Ok(self.txn([self.holds(claim)].into_iter().chain(exists).collect(), operations).await?.is_some())
    }

    /// Revokes leases, and so deletes their keys. A revocation cannot compare the claim, so that is checked just before.
    pub async fn revoke(&self, claim: Claim, ids: BTreeSet<i64>) -> Result<()> {
        if !ids.is_empty() {
            self.write(claim, Vec::new()).await?;
        }
        let revoke = async |id| match self.call(&method::LEASE_REVOKE, pb::LeaseRevokeRequest { id }).await {
            Err(Error::Call(_, error)) if error.is(EtcdError::LeaseNotFound) => Ok(()),
            // That member has yet to apply the last rule.
            Err(Error::Call(_, error)) if error.is_closed_prefix() => {
                Err(Error::Passing(line(error.to_string())))
            }
            revoked => revoked.map(drop),
        };
        stream::iter(ids).map(revoke).buffer_unordered(LEASES_IN_FLIGHT).try_collect().await
    }

    /// Revokes those of the leases that have no key left. A client could otherwise renew a lease that the source has ended.
    pub async fn release(&self, claim: Claim, ids: BTreeSet<i64>) -> Result<()> {
        /// Each response lists a lease's keys, which may be many.
        const IN_FLIGHT: usize = 8;

        let leases = stream::iter(ids).map(|id| self.lease(id, true)).buffer_unordered(IN_FLIGHT);
        let empty =
            leases.try_filter_map(async |lease| Ok(lease.filter(|it| it.keys.is_empty()).map(|it| it.id)));
        self.revoke(claim, empty.try_collect().await?).await
    }

    fn holds(&self, claim: Claim) -> Compare {
        modified(&KeyRange::one(self.side.key(&self.prefix)), CompareResult::Equal, claim.0)
    }

    async fn put_rule(&self, mut compare: Vec<Compare>, rule: &Rule) -> Result<Option<Claim>> {
        let (key, value) = (self.side.key(&self.prefix).into(), rule.value().into());
        let put = vec![Request::RequestPut(pb::PutRequest { key, value, ..pb::PutRequest::default() })];
        match self.txn(compare.clone(), put.clone()).await {
            // Go etcd would refuse the second request, and so diverge. The first may have been applied in spite of its error.
            Err(Error::Call(_, error)) if error.is(EtcdError::NoSpace) => {
                self.members().await?;
                compare.push(modified(&KeyRange::one(BEYOND_QUOTA), CompareResult::Greater, -1));
                self.txn(compare, put).await?.ok_or(Error::Contended).map(Some)
            }
            written => written,
        }
    }

    /// Rules are written even to a full cluster, but its new clients could write nothing.
    pub async fn refuse_alarm(&self) -> Result<()> {
        match self.call(&method::ALARM, pb::AlarmRequest::default()).await?.alarms.first() {
            Some(raised) => Err(Error::Refused(format!(
                "the target has the alarm {}, and takes no writes; run `quorate doctor` there",
                raised.alarm().as_str_name()
            ))),
            None => Ok(()),
        }
    }

    async fn txn(&self, compare: Vec<Compare>, operations: Vec<Request>) -> Result<Option<Claim>> {
        let success = operations.into_iter().map(|request| RequestOp { request: Some(request) }).collect();
        let done = self.call(&method::TXN, pb::TxnRequest { compare, success, failure: Vec::new() }).await?;
        Ok(done.succeeded.then(|| Claim(done.header.unwrap_or_default().revision)))
    }

    /// Reads each page at the revision that is then current, so that a compaction does no harm.
    pub fn reader(&self, range: KeyRange, is_keys_only: bool) -> Reader<'_> {
        Reader { party: self, pages: Pages::for_move(&self.cluster, range, is_keys_only) }
    }

    /// Reads several keys at one revision.
    pub async fn get(
        &self,
        keys: impl Iterator<Item = Bytes>,
        keys_only: bool,
    ) -> Result<Vec<Option<KeyValue>>> {
        let requests = keys.map(|key| RangeRequest { key, keys_only, ..RangeRequest::default() }).collect();
        let found = self.cluster.ranges_for_move(requests).await.map_err(|error| self.failed(error))?;
        Ok(found.into_iter().map(|mut response| response.kvs.pop()).collect())
    }

    /// Counts the keys of the prefix.
    pub async fn count(&self) -> Result<u64> {
        let requests = vec![RangeRequest { count_only: true, ..request(&self.range()) }];
        let found = self.cluster.ranges_for_move(requests).await.map_err(|error| self.failed(error))?;
        Ok(found.iter().map(|response| response.count.unsigned_abs()).sum())
    }

    /// Returns `None` if the lease does not exist. One that has expired still exists while its prefix is frozen.
    pub async fn lease(&self, id: i64, keys: bool) -> Result<Option<pb::LeaseTimeToLiveResponse>> {
        let found = self.call(&method::LEASE_TIME_TO_LIVE, pb::LeaseTimeToLiveRequest { id, keys }).await?;
        Ok(Some(found).filter(|lease| lease.granted_ttl > 0))
    }

    /// Returns when the leader has applied all that is committed, as it does before it reports on any lease.
    pub async fn await_leader(&self) -> Result<()> {
        self.lease(0, false).await.map(drop)
    }

    fn route(&self) -> Route<'_, Report> {
        Route { path: &self.report_path, sender: |report| report.member_id.0 }
    }

    /// Returns the first report of a member that has applied all that is committed. Unlike [`Party::reports`], it waits for
    /// no slow member.
    pub async fn current_report(&self) -> Result<Report> {
        const PAUSE: Duration = Duration::from_millis(2);

        let (revision, members) = try_join!(self.revision(), self.member_list())?;
        let (client, call) = (&self.cluster.client, CallOptions::with_timeout(self.cluster.timeout));
        let ask = async |url: String| loop {
            let report = self.route().fetch(client, &url, call).await?;
            if members.iter().all(|member| member.id != report.member_id.0) {
                return Err(Reason::Failed(format!("{url} leads to another cluster")));
            }
            if report.revision >= revision {
                return Ok(report);
            }
            tokio::time::sleep(PAUSE).await;
        };

        // A load balancer may pass on only gRPC, so the members' own URLs come second.
        let advertised = members.iter().flat_map(|member| session::members::safe_urls(&self.config, member));
        let first = |urls: Vec<String>| select_ok(urls.into_iter().map(|url| Box::pin(ask(url))));
        let found = match first(self.config.endpoints.clone()).await {
            Err(_) if advertised.clone().next().is_some() => first(advertised.collect()).await,
            found => found,
        };
        let silent = |reason: Reason| {
            Error::Passing(format!(
                "no member of the {} reports: {}",
                noun(self.side),
                line(reason.to_string())
            ))
        };
        found.map(|(report, _)| report).map_err(silent)
    }

    async fn member_list(&self) -> Result<Vec<pb::Member>> {
        Ok(self.call(&method::MEMBER_LIST, pb::MemberListRequest { linearizable: true }).await?.members)
    }

    /// Asks each member for its report. Fails for a member that does not answer, but not for one that knows no moves.
    pub async fn reports(&self) -> Result<Reports<Report>> {
        let listed = self.member_list().await?;
        let reports = self.route().gather(&self.cluster.client, &self.config, self.cluster.timeout).await;

        let cluster = noun(self.side);
        if let Some(unseen) = reports.unseen.iter().find(|it| it.reason != Reason::NoRoute) {
            let flag = if self.side == Side::Source { "--endpoints" } else { "--to" };
            let message = format!(
                "cannot ask the {cluster}'s member {}. Each member must run, and answer HTTP at its client URL or at one in {flag}",
                unseen.text().replace("--endpoints", flag)
            );
            let is_denied = matches!(unseen.reason, Reason::Denied(_));
            return Err(if is_denied { Error::Refused(message) } else { Error::Passing(message) });
        }
        if reports.unseen.is_empty() && reports.answers.len() != listed.len() {
            return Err(Error::Passing(format!(
                "the endpoints of the {cluster} do not lead to exactly its members"
            )));
        }
        Ok(reports)
    }

    /// Returns the report of each member. Fails unless all of them can move a prefix.
    pub async fn members(&self) -> Result<Vec<Report>> {
        let Reports { answers, unseen } = self.reports().await?;
        if let Some(unable) = unseen.first() {
            return Err(Error::Refused(format!(
                "every member of the {} must run this release of Quorate or a later one, but not {}",
                noun(self.side),
                unable.text()
            )));
        }
        Ok(answers.into_iter().map(|(_, report)| report).collect())
    }

    /// Fails if the most current member knows a lease with keys both under the prefix and outside it.
    pub fn refuse_shared_lease(&self, reports: &[Report]) -> Result<()> {
        match reports.iter().max_by_key(|report| report.revision).and_then(|report| report.shared_lease) {
            Some(id) => Err(Error::Refused(format!(
                "the {}'s lease {:x} has keys both under {} and outside it, and a lease cannot be split; \
                 \"etcdctl lease timetolive --keys {1:x}\" lists them",
                noun(self.side),
                id,
                name(&self.prefix)
            ))),
            None => Ok(()),
        }
    }
}

pub struct Reader<'a> {
    party: &'a Party,
    pages: Pages<'a>,
}

impl Reader<'_> {
    /// Returns no keys only at the end.
    pub async fn page(&mut self) -> Result<Vec<KeyValue>> {
        self.pages.next(usize::MAX).await.map_err(|error| self.party.failed(error))
    }
}

pub fn leases_of<'a>(rows: impl IntoIterator<Item = &'a KeyValue>) -> BTreeSet<i64> {
    rows.into_iter().map(|row| row.lease).filter(|id| *id != 0).collect()
}

pub fn delete(range: &KeyRange) -> Request {
    let (key, range_end) = (range.key.clone(), Bytes::copy_from_slice(range.range_end()));
    Request::RequestDeleteRange(pb::DeleteRangeRequest { key, range_end, prev_kv: false })
}

fn request(range: &KeyRange) -> RangeRequest {
    let range_end = Bytes::copy_from_slice(range.range_end());
    RangeRequest { key: range.key.clone(), range_end, ..RangeRequest::default() }
}

/// Compares the mod revision of each key in `range`. That of a missing key is 0.
fn modified(range: &KeyRange, result: CompareResult, revision: i64) -> Compare {
    Compare {
        result: result.into(),
        target: CompareTarget::Mod.into(),
        key: range.key.clone(),
        range_end: Bytes::copy_from_slice(range.range_end()),
        target_union: Some(TargetUnion::ModRevision(revision)),
    }
}
