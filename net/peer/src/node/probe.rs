//! Measures round-trip time and clock drift, with two probers per member as in etcd. The results do not affect raft.

use super::{
    context::{Context, Task},
    outgoing::{Exchange, ExchangeError, Probe, Purpose},
};
use crate::{Event, ReceivedResponse, endpoint::Endpoint, identity::hex};
use bytes::BytesMut;
use jiff::Timestamp;
use link::http1::{Framing, put_request};
use serde::Deserialize;
use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};
use units::MemberId;

/// Time between two probes of one prober.
const INTERVAL: Duration = Duration::from_secs(4);
/// Time limit for one probe.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Time between status reports for a healthy member.
const REPORT_INTERVAL: Duration = Duration::from_secs(30);
const REPORT_INTERVAL_UNHEALTHY: Duration = Duration::from_secs(5);
/// A warning is logged if a member's clock is behind the local clock by more than this.
const DRIFT_MAX: Duration = Duration::from_secs(1);
const RESPONSE_BYTES_MAX: usize = 4096;
/// Weight of a new sample in the moving average of round-trip times.
const WEIGHT: f64 = 0.125;
/// etcd's names for the two probers.
const NAMES: [&str; 2] = ["ROUND_TRIPPER_SNAPSHOT", "ROUND_TRIPPER_RAFT_MESSAGE"];

#[derive(Default)]
pub(super) struct Probes {
    by_peer: BTreeMap<MemberId, [Prober; 2]>,
}

struct Prober {
    probe_at: Instant,
    report_at: Instant,
    in_flight: bool,
    healthy: bool,
    /// The moving average of the round-trip times.
    smoothed: Duration,
    /// How far the member's clock is behind the local clock; negative if it is ahead.
    drift_nanos: i128,
    error: String,
}

#[derive(Deserialize)]
struct Health {
    #[serde(rename = "OK")]
    ok: bool,
    #[serde(rename = "Now")]
    now: String,
}

impl Probes {
    /// Starts probing a new member, or discards the results for a member whose URLs have changed.
    pub(super) fn reset(&mut self, id: MemberId, now: Instant) {
        self.by_peer.insert(id, [Prober::new(now), Prober::new(now)]);
    }

    pub(super) fn remove(&mut self, id: MemberId) {
        self.by_peer.remove(&id);
    }

    /// Sends the probes and status reports that are due.
    pub(super) fn run_due(&mut self, cx: &mut Context) {
        let now = cx.now;
        for (&id, probers) in &mut self.by_peer {
            for (index, prober) in probers.iter_mut().enumerate() {
                if prober.report_at <= now {
                    prober.report(id, NAMES[index], now);
                    cx.outbox.push(Event::RoundTrip { id, smoothed: prober.smoothed });
                }

                if prober.probe_at <= now {
                    prober.probe_at = now + INTERVAL;
                    if !prober.in_flight
                        && let Some(endpoint) = cx.peers.endpoint(id)
                    {
                        prober.in_flight = true;
                        send(cx, Probe { peer: id, prober: index, started: now }, endpoint);
                    }
                }

                cx.wake_at(prober.report_at.min(prober.probe_at));
            }
        }
    }

    pub(super) fn on_result(
        &mut self,
        now: Instant,
        probe: &Probe,
        endpoint: &Endpoint,
        result: Result<ReceivedResponse, ExchangeError>,
    ) {
        let Some(probers) = self.by_peer.get_mut(&probe.peer) else { return };
        let prober = &mut probers[probe.prober];
        prober.in_flight = false;

        match result.map_err(|error| error.to_string()).and_then(|response| parse_health(&response, endpoint))
        {
            Ok(theirs) => prober.succeeded(now - probe.started, theirs, Timestamp::now()),
            Err(error) => prober.failed(format!("Get \"{}/raft/probing\": {error}", endpoint.url)),
        }
    }
}

impl Prober {
    fn new(now: Instant) -> Prober {
        Prober {
            probe_at: now + INTERVAL,
            report_at: now + REPORT_INTERVAL_UNHEALTHY,
            in_flight: false,
            healthy: false,
            smoothed: Duration::ZERO,
            drift_nanos: 0,
            error: String::new(),
        }
    }

    fn succeeded(&mut self, round_trip: Duration, theirs: Timestamp, ours: Timestamp) {
        let last = if self.smoothed.is_zero() { round_trip } else { self.smoothed };
        self.smoothed = last.mul_f64(1.0 - WEIGHT) + round_trip.mul_f64(WEIGHT);
        self.healthy = true;
        self.error.clear();

        // The member read its clock about half a round trip ago.
        let half = self.smoothed.as_nanos() as i128 / 2;
        self.drift_nanos = ours.as_nanosecond() - theirs.as_nanosecond() - half;
    }

    fn failed(&mut self, error: String) {
        self.healthy = false;
        self.error = error;
    }

    /// Logs a warning if the member is unhealthy or its clock drifts, and schedules the next report.
    fn report(&mut self, id: MemberId, name: &str, now: Instant) {
        if !self.healthy {
            log::warn!(
                "round-tripper-name" = name, "remote-peer-id":% = hex(id), rtt:? = self.smoothed,
                error = self.error.as_str(); "prober detected unhealthy status"
            );
        }

        if self.drift_nanos > DRIFT_MAX.as_nanos() as i128 {
            let drift = Duration::from_nanos(u64::try_from(self.drift_nanos).unwrap_or(u64::MAX));
            log::warn!(
                "round-tripper-name" = name, "remote-peer-id":% = hex(id), "clock-drift":? = drift,
                rtt:? = self.smoothed; "prober found high clock drift"
            );
        }

        self.report_at = now + if self.healthy { REPORT_INTERVAL } else { REPORT_INTERVAL_UNHEALTHY };
    }
}

fn send(cx: &mut Context, probe: Probe, endpoint: Endpoint) {
    let mut request = BytesMut::new();
    put_request(&mut request, "GET", "/raft/probing", endpoint.authority(), &[], Framing::Length(0));

    cx.queue(Task::Exchange(Exchange {
        purpose: Purpose::Probe(probe),
        endpoint,
        request: request.freeze(),
        response_bytes_max: RESPONSE_BYTES_MAX,
        deadline: cx.now + TIMEOUT,
        uses_read_timeout: true,
    }));
}

/// Returns the remote member's clock reading from a probe response.
fn parse_health(response: &ReceivedResponse, endpoint: &Endpoint) -> Result<Timestamp, String> {
    if response.status != 200 {
        return Err(format!("got unexpected HTTP status code {} from {}", response.status, endpoint.url));
    }

    let health: Health = serde_json::from_slice(&response.body).map_err(|error| error.to_string())?;
    if !health.ok {
        return Err("the member says that it is not well".into());
    }
    health.now.parse().map_err(|error: jiff::Error| error.to_string())
}

/// Returns the body of the local member's response to a probe.
pub(super) fn health() -> String {
    format!("{{\"OK\":true,\"Now\":\"{}\"}}\n", Timestamp::now())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn probe_responses_are_parsed() {
        let endpoint = Endpoint::parse("http://a:1").unwrap();
        let response = |status, body: &str| ReceivedResponse {
            status,
            headers: Vec::new(),
            body: bytes::Bytes::copy_from_slice(body.as_bytes()),
        };
        let go = "{\"OK\":true,\"Now\":\"2026-11-28T01:02:03.123456789+01:00\"}\n";
        let expected: Timestamp = "2026-11-28T00:02:03.123456789Z".parse().unwrap();
        assert_eq!(parse_health(&response(200, go), &endpoint), Ok(expected));
        assert!(parse_health(&response(200, &health()), &endpoint).is_ok());
        assert!(parse_health(&response(404, go), &endpoint).is_err());
        assert!(parse_health(&response(200, "{\"OK\":false,\"Now\":\"\"}"), &endpoint).is_err());
        assert!(parse_health(&response(200, "{}"), &endpoint).is_err());
    }

    #[test]
    fn round_trips_are_smoothed_and_clocks_compared() {
        let mut prober = Prober::new(Instant::now());
        let time = |millis| Timestamp::from_millisecond(millis).unwrap();
        prober.succeeded(Duration::from_millis(8), time(1000), time(1004));
        assert_eq!((prober.smoothed, prober.drift_nanos), (Duration::from_millis(8), 0));
        prober.succeeded(Duration::from_millis(16), time(1000), time(3000));
        assert_eq!(prober.smoothed, Duration::from_millis(9));
        assert_eq!(prober.drift_nanos, 2_000_000_000 - 4_500_000);
        prober.failed("gone".into());
        assert!(!prober.healthy);
        assert_eq!(prober.smoothed, Duration::from_millis(9), "it is remembered");
    }
}
