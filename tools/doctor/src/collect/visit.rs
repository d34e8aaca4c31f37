//! The first reading at each endpoint, and the members that share an endpoint or have two.

use client::CallOptions;
use futures_util::future::join_all;
use tokio::time::Instant;

use super::probe::{Probe, Probes};
use crate::survey::{Reading, Silence};

/// The connections with which a balancer is searched for further members.
const SPREAD: usize = 15;

pub struct Visit {
    pub probe: Probe,
    pub at: Instant,
    pub reading: Result<Reading, Silence>,
}

impl Visit {
    pub fn cluster_id(&self) -> Option<u64> {
        Some(self.reading.as_ref().ok()?.header()?.cluster_id)
    }
}

pub async fn visit(probes: &[Probe], call: CallOptions) -> Vec<Visit> {
    let one = async |probe: &Probe| {
        let reading = probe.read(call).await;
        let member = reading.as_ref().ok().and_then(Reading::id);
        Visit { probe: probe.clone().meaning(member), at: Instant::now(), reading }
    };
    join_all(probes.iter().map(one)).await
}

/// Visits the other members to which the endpoint of `first` leads.
pub async fn spread(first: &Probe, probes: &Probes, round: impl Fn() -> CallOptions) -> Vec<Visit> {
    let meet = async |_| {
        let probe = probes.fresh(&first.endpoint).await?;
        let member = Some(probe.status(round()).await.ok()?.header?.member_id);
        probe.is_shared.set(true);
        (member != first.member).then(|| probe.meaning(member))
    };

    let mut others: Vec<Probe> = join_all((0..SPREAD).map(meet)).await.into_iter().flatten().collect();
    others.sort_by_key(|probe| probe.member);
    others.dedup_by_key(|probe| probe.member);

    if !others.is_empty() {
        first.is_shared.set(true);
    }
    visit(&others, round()).await.into_iter().filter(|visit| visit.reading.is_ok()).collect()
}

/// Gives a port that serves only gRPC the pages from another port of its member.
pub fn join_ports(visits: &mut [(Visit, bool)]) {
    for at in 0..visits.len() {
        let Visit { probe, reading: Ok(Reading { metrics: Err(_), .. }), .. } = &visits[at].0 else {
            continue;
        };

        let other = visits.iter().find_map(|(other, _)| {
            let reading =
                other.reading.as_ref().ok().filter(|it| it.metrics.is_ok() && it.id() == probe.member)?;
            Some((other.probe.pages.clone(), reading.clone()))
        });
        if let (Some((pages, other)), Visit { probe, reading: Ok(reading), .. }) = (other, &mut visits[at].0)
        {
            probe.pages = pages;
            reading.metrics = other.metrics;
            reading.variables = other.variables;
        }
    }
}
