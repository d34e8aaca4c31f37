//! The sum of the members' reports, as rates.

use std::{
    cmp::{Ordering, Reverse},
    collections::BTreeMap,
};

use messages::top::{ClientName, Counts, Held, Report, Row};
use serde::Serialize;
use session::reports::Unseen;
use terminal::Raw;

/// Its texts come from members and their clients, and are not escaped.
#[derive(Clone, Debug, Serialize)]
pub struct Load {
    /// The members whose calls are counted.
    pub members: Vec<String>,
    /// The share of each of these members. Only the screen shows it.
    #[serde(skip)]
    pub shares: Vec<MemberShare>,
    pub unseen: Vec<Unseen>,
    /// The longest time over which a member has counted.
    pub seconds: f64,
    pub total: Rates,
    /// Heaviest first. A last row without a name sums all others.
    pub clients: Vec<Named<ClientName>>,
    /// The clients that hold the most, or whose requests are refused, first. A last row without a name sums all others.
    pub holders: Vec<Holder>,
    pub prefixes: Vec<Named<Raw>>,
    pub methods: Vec<Named<String>>,
    pub watchers: usize,
    pub watch_streams: usize,
    pub leases: usize,
    pub slowest: Vec<SlowCall>,
}

/// The load on one member.
#[derive(Clone, Debug)]
pub struct MemberShare {
    pub member: String,
    pub rates: Rates,
    pub watchers: usize,
    /// The time that its slowest recent call took, if it lists one.
    pub slowest_ms: Option<u64>,
}

/// The figure by which rows are sorted, the highest first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Order {
    /// Calls and bytes together.
    #[default]
    Load,
    Calls,
    BytesIn,
    BytesOut,
}

/// What a client keeps open on all members, and how many of its requests they refuse.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Holder {
    pub name: Option<ClientName>,
    #[serde(flatten)]
    pub held: Held,
    pub refused_per_second: f64,
}

#[derive(Clone, Debug, Serialize)]
pub struct Named<N> {
    pub name: Option<N>,
    #[serde(flatten)]
    pub rates: Rates,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub struct Rates {
    pub calls_per_second: f64,
    pub bytes_in_per_second: f64,
    pub bytes_out_per_second: f64,
}

#[derive(Clone, Debug, Serialize)]
pub struct SlowCall {
    pub took_ms: u64,
    pub age_ms: u64,
    pub member: String,
    pub method: String,
    pub client: ClientName,
    /// The start of the call's first key.
    pub key: Raw,
}

fn per_second(count: u64, report: &Report) -> f64 {
    count as f64 * 1000.0 / report.span_ms.max(1000) as f64
}

impl Holder {
    fn add(&mut self, other: &Holder) {
        self.add_held(other.held);
        self.held.tokens += other.held.tokens;
        self.refused_per_second += other.refused_per_second;
    }

    /// Adds all but the tokens, which are the same on every member.
    fn add_held(&mut self, Held { watchers, streams, leases, connections, tokens: _ }: Held) {
        self.held.watchers += watchers;
        self.held.streams += streams;
        self.held.leases += leases;
        self.held.connections += connections;
    }

    /// One refused request a second ranks like this many watchers.
    const WATCHERS_PER_REFUSAL: f64 = 1000.0;

    fn weight(&self) -> usize {
        let refusals = (self.refused_per_second * Holder::WATCHERS_PER_REFUSAL) as usize;
        self.held.weight() + refusals
    }

    fn sum<'a>(reports: impl Iterator<Item = &'a Report>) -> Vec<Holder> {
        let mut sums = BTreeMap::<Option<ClientName>, Holder>::new();
        for report in reports {
            for holder in &report.holders {
                let sum = sums.entry(Some(holder.client.clone())).or_default();
                sum.add_held(holder.held);
                sum.held.tokens = sum.held.tokens.max(holder.held.tokens);
            }
            for row in report.clients.iter().filter(|row| row.counts.refused > 0) {
                sums.entry(row.name.clone()).or_default().refused_per_second +=
                    per_second(row.counts.refused, report);
            }
        }

        // A user's leases and tokens have no address, so they come first. They join that user's next row, if there is one.
        let mut rows: Vec<Holder> = Vec::new();
        for (name, mut sum) in sums {
            let user = name.as_ref().and_then(|name| name.user.clone());
            let without_address = user.map(|user| ClientName { user: Some(user), address: None });
            if let Some(earlier) = rows.pop_if(|row| row.name.is_some() && row.name == without_address) {
                sum.add(&earlier);
            }
            rows.push(Holder { name, ..sum });
        }
        rows.sort_by_key(|row| (row.name.is_none(), Reverse(row.weight())));
        rows
    }
}

impl Rates {
    fn add(&mut self, counts: Counts, report: &Report) {
        let rate = |count| per_second(count, report);
        self.calls_per_second += rate(counts.calls);
        self.bytes_in_per_second += rate(counts.bytes_in);
        self.bytes_out_per_second += rate(counts.bytes_out);
    }

    fn load(&self) -> u64 {
        let calls = self.calls_per_second;
        let bytes = self.bytes_in_per_second + self.bytes_out_per_second;
        (calls * Counts::BYTES_PER_CALL as f64 + bytes) as u64
    }
}

impl Order {
    pub fn next(self) -> Order {
        match self {
            Order::Load => Order::Calls,
            Order::Calls => Order::BytesIn,
            Order::BytesIn => Order::BytesOut,
            Order::BytesOut => Order::Load,
        }
    }

    fn compare(self, one: &Rates, other: &Rates) -> Ordering {
        let figure = |rates: &Rates| match self {
            Order::Load => rates.load() as f64,
            Order::Calls => rates.calls_per_second,
            Order::BytesIn => rates.bytes_in_per_second,
            Order::BytesOut => rates.bytes_out_per_second,
        };
        figure(other).total_cmp(&figure(one))
    }

    fn sort<N>(self, rows: &mut [Named<N>]) {
        rows.sort_by(|one, other| {
            one.name.is_none().cmp(&other.name.is_none()).then(self.compare(&one.rates, &other.rates))
        });
    }
}

impl MemberShare {
    fn of(member: &str, report: &Report) -> MemberShare {
        let mut rates = Rates::default();
        for row in &report.methods {
            rates.add(row.counts, report);
        }

        let slowest_ms = report.slowest.iter().map(|slow| slow.took_ms).max();
        MemberShare { member: member.to_owned(), rates, watchers: report.watchers, slowest_ms }
    }
}

impl Load {
    /// Each report comes with its member's name.
    pub(crate) fn sum(reports: Vec<(String, Report)>, unseen: Vec<Unseen>) -> Load {
        let all = || reports.iter().map(|(_, report)| report);
        let mut total = Rates::default();
        let mut slowest = Vec::new();
        for (member, report) in &reports {
            for row in &report.methods {
                total.add(row.counts, report);
            }
            slowest.extend(report.slowest.iter().cloned().map(|slow| SlowCall {
                took_ms: slow.took_ms,
                age_ms: slow.age_ms,
                member: member.clone(),
                key: raw(&slow.key),
                method: slow.method,
                client: slow.client,
            }));
        }
        slowest.sort_by_key(|slow| Reverse(slow.took_ms));

        Load {
            members: reports.iter().map(|(member, _)| member.clone()).collect(),
            shares: reports.iter().map(|(member, report)| MemberShare::of(member, report)).collect(),
            unseen,
            seconds: all().map(|report| report.span_ms).max().unwrap_or(0) as f64 / 1000.0,
            total,
            clients: merge(all(), |report| &report.clients, ClientName::clone),
            holders: Holder::sum(all()),
            prefixes: merge(all(), |report| &report.prefixes, |literal| raw(literal)),
            methods: merge(all(), |report| &report.methods, String::clone),
            watchers: all().map(|report| report.watchers).sum(),
            watch_streams: all().map(|report| report.watch_streams).sum(),
            // Every member has all leases.
            leases: all().map(|report| report.leases).max().unwrap_or(0),
            slowest,
        }
    }

    /// Sorts the clients, the prefixes and the methods. Call it before [`Load::cut`], whose result depends on the order.
    pub(crate) fn sort(&mut self, order: Order) {
        order.sort(&mut self.clients);
        order.sort(&mut self.prefixes);
        order.sort(&mut self.methods);
    }

    /// Keeps `limit` rows of each table, and adds the rest to its last row.
    pub fn cut(&mut self, limit: usize) {
        cut(&mut self.clients, limit);
        cut(&mut self.prefixes, limit);
        cut(&mut self.methods, limit);
        self.slowest.truncate(limit);

        if self.holders.len() > limit {
            let mut others = Holder::default();
            self.holders.drain(limit..).for_each(|row| others.add(&row));
            self.holders.push(others);
        }
    }
}

fn raw(literal: &str) -> Raw {
    Raw(notation::unquote(literal.as_bytes()).unwrap_or_default())
}

fn merge<'a, F: 'a, N: Ord>(
    reports: impl Iterator<Item = &'a Report>,
    table: impl Fn(&'a Report) -> &'a Vec<Row<F>>,
    convert: impl Fn(&F) -> N,
) -> Vec<Named<N>> {
    let mut sums = BTreeMap::<Option<N>, Rates>::new();
    for report in reports {
        for row in table(report) {
            sums.entry(row.name.as_ref().map(&convert)).or_default().add(row.counts, report);
        }
    }

    let mut rows: Vec<_> = sums.into_iter().map(|(name, rates)| Named { name, rates }).collect();
    Order::Load.sort(&mut rows);
    rows
}

fn cut<N>(rows: &mut Vec<Named<N>>, limit: usize) {
    let others = rows.drain(limit.min(rows.len())..).map(|row| row.rates).reduce(|sum, rates| Rates {
        calls_per_second: sum.calls_per_second + rates.calls_per_second,
        bytes_in_per_second: sum.bytes_in_per_second + rates.bytes_in_per_second,
        bytes_out_per_second: sum.bytes_out_per_second + rates.bytes_out_per_second,
    });
    rows.extend(others.map(|rates| Named { name: None, rates }));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_has_one_row_and_its_tokens_count_once() {
        let holder =
            |address, held| messages::top::Holder { client: ClientName::new(Some("shop"), address), held };
        let stored = holder(None, Held { leases: 2, tokens: 5, ..Held::default() });
        let open = holder(Some([10, 0, 0, 1].into()), Held { connections: 1, ..Held::default() });
        let reports =
            [vec![stored.clone()], vec![stored, open]].map(|holders| Report { holders, ..Report::default() });
        let rows = Vec::from_iter(Holder::sum(reports.iter()).into_iter().map(|row| row.held));
        assert_eq!(rows, [Held { leases: 4, tokens: 5, connections: 1, ..Held::default() }]);
    }

    #[test]
    fn members_with_different_spans_add_up() {
        let row = |name: &str, calls| Row {
            name: Some(name.to_owned()),
            counts: Counts { calls, ..Counts::default() },
        };
        let report = |span_ms, methods| {
            ("m".to_owned(), Report { span_ms, methods, watchers: 2, leases: 3, ..Report::default() })
        };
        let reports = vec![
            report(5000, vec![row("Put", 50), row("Txn", 5)]),
            report(10_000, vec![row("Range", 20), row("Put", 10)]),
        ];
        let mut load = Load::sum(reports, Vec::new());
        load.cut(1);
        let rows: Vec<_> =
            load.methods.iter().map(|row| (row.name.as_deref(), row.rates.calls_per_second)).collect();
        assert_eq!(rows, [(Some("Put"), 11.0), (None, 3.0)]);
        assert_eq!((load.total.calls_per_second, load.watchers, load.leases), (14.0, 4, 3));
    }

    #[test]
    fn json_keys_are_stable() {
        let rates = || Rates { calls_per_second: 1.0, bytes_in_per_second: 2.0, bytes_out_per_second: 3.0 };
        let load = Load {
            members: vec!["a".into()],
            shares: vec![MemberShare { member: "a".into(), rates: rates(), watchers: 1, slowest_ms: None }],
            unseen: vec![Unseen { member: "b".into(), reason: session::reports::Reason::Failed("r".into()) }],
            seconds: 1.5,
            total: rates(),
            clients: vec![],
            holders: vec![Holder {
                name: None,
                held: Held { watchers: 1, streams: 4, leases: 5, tokens: 6, connections: 2 },
                refused_per_second: 3.0,
            }],
            prefixes: vec![],
            methods: vec![Named { name: Some("Put".into()), rates: rates() }],
            watchers: 1,
            watch_streams: 2,
            leases: 3,
            slowest: vec![SlowCall {
                took_ms: 4,
                age_ms: 5,
                member: "a".into(),
                method: "Put".into(),
                client: ClientName { user: Some("u".into()), address: None },
                key: Raw(b"k".to_vec()),
            }],
        };

        let json = serde_json::json!({
            "members": ["a"], "unseen": [{"member": "b", "reason": "r"}], "seconds": 1.5,
            "total": {"calls_per_second": 1.0, "bytes_in_per_second": 2.0, "bytes_out_per_second": 3.0},
            "holders": [{"name": null, "watchers": 1, "streams": 4, "leases": 5, "tokens": 6, "connections": 2,
            "refused_per_second": 3.0}],
            "clients": [], "prefixes": [], "methods": [{"name": "Put", "calls_per_second": 1.0,
            "bytes_in_per_second": 2.0, "bytes_out_per_second": 3.0}], "watchers": 1, "watch_streams": 2,
            "leases": 3, "slowest": [{"took_ms": 4, "age_ms": 5, "member": "a", "method": "Put",
            "client": {"user": "u", "address": null}, "key": {"text": "k", "base64": "aw=="}}]
        });
        assert_eq!(serde_json::to_value(load).unwrap(), json);
    }
}
