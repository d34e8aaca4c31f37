//! One cluster of a move, and the calls that the tool makes to it.

use std::time::Duration;

use bytes::Bytes;
use client::{CallOptions, Config, method, method::Unary};
use futures_util::future::select_ok;
use keys::{Cluster, Pages};
use messages::moves::{PATH, RULES, Report, Rule, Side};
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
use state::moves::Moves;
use terminal::{line, name};

use crate::error::{Error, Result, noun};

/// The revision at which this process has last written or read a cluster's rule. Its writes fail once the rule has another.
#[derive(Clone, Copy, Debug)]
pub struct Claim(pub i64);

/// The rules of a cluster at one revision.
pub struct Rules {
    pub moves: Moves,
    pub revision: i64,
}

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
        found.kvs.iter().for_each(|row| moves.set(&row.key, &row.value, row.mod_revision));
        Ok(Rules { moves, revision: found.header.unwrap_or_default().revision })
    }

    pub async fn revision(&self) -> Result<i64> {
        let found = self.call(&method::RANGE, request(&KeyRange::one(RULES))).await?;
        Ok(found.header.unwrap_or_default().revision)
    }

    /// Writes this cluster's first rule of a move, if no rule has changed since `rules`. The target must still be empty.
    pub async fn begin(&self, rules: &Rules, rule: &Rule) -> Result<Claim> {
        let mut compare = vec![modified(&KeyRange::prefix(RULES), CompareResult::Less, rules.revision + 1)];
        compare.extend((self.side == Side::Target).then(|| modified(&self.range(), CompareResult::Equal, 0)));
        self.txn(compare, vec![self.put_rule(rule)]).await?.ok_or(Error::Contended)
    }

    /// Writes the next rule.
    pub async fn advance(&self, claim: Claim, rule: &Rule) -> Result<Claim> {
        self.write(claim, vec![self.put_rule(rule)]).await
    }

    /// Runs `operations` if the claim still holds. Returns the revision after them.
    pub async fn write(&self, claim: Claim, operations: Vec<Request>) -> Result<Claim> {
        let holds = modified(&KeyRange::one(self.side.key(&self.prefix)), CompareResult::Equal, claim.0);
        self.txn(vec![holds], operations).await?.ok_or(Error::Overtaken)
    }

    fn put_rule(&self, rule: &Rule) -> Request {
        let (key, value) = (self.side.key(&self.prefix).into(), rule.value().into());
        Request::RequestPut(pb::PutRequest { key, value, ..pb::PutRequest::default() })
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

    /// Returns the first report of a member that has reached `revision`. Unlike [`Party::reports`], it waits for no slow one.
    pub async fn current_report(&self, revision: i64) -> Result<Report> {
        const PAUSE: Duration = Duration::from_millis(2);

        let (client, call) = (&self.cluster.client, CallOptions::with_timeout(self.cluster.timeout));
        let ask = async |endpoint: &String| loop {
            match self.route().fetch(client, endpoint, call).await {
                Ok(report) if report.revision < revision => tokio::time::sleep(PAUSE).await,
                answer => return answer,
            }
        };
        let first = select_ok(client.endpoints().iter().map(|endpoint| Box::pin(ask(endpoint)))).await;
        let silent = |reason: Reason| {
            Error::Passing(format!(
                "no endpoint of the {} reports: {}",
                noun(self.side),
                line(reason.to_string())
            ))
        };
        first.map(|(report, _)| report).map_err(silent)
    }

    /// Asks each member for its report. Fails for a member that does not answer, but not for one that knows no moves.
    pub async fn reports(&self) -> Result<Reports<Report>> {
        let listed = self.call(&method::MEMBER_LIST, pb::MemberListRequest { linearizable: true }).await?;
        let reports = self.route().gather(&self.cluster.client, &self.config, self.cluster.timeout).await;

        let cluster = noun(self.side);
        if let Some(unseen) = reports.unseen.iter().find(|it| it.reason != Reason::NoRoute) {
            let message =
                format!("a move needs every member of the {cluster}, but cannot ask {}", unseen.text());
            let is_denied = matches!(unseen.reason, Reason::Denied(_));
            return Err(if is_denied { Error::Refused(message) } else { Error::Passing(message) });
        }
        if reports.unseen.is_empty() && reports.answers.len() != listed.members.len() {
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
