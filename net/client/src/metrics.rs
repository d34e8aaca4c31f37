//! Fetches a member's `/metrics`, and reads Prometheus' text format.

use std::collections::BTreeMap;

use crate::call::CallOptions;
use crate::client::Client;
use crate::endpoint::Endpoint;
use crate::error::Error;
use crate::http::get_anonymously;

pub const PATH: &str = "/metrics";

/// Fetches the metrics at `endpoint` with the client's TLS settings.
///
/// # Errors
/// The endpoint cannot be reached in time, or serves no metrics.
pub async fn fetch(client: &Client, endpoint: &str, call: CallOptions) -> Result<Metrics, Error> {
    Ok(Metrics::parse(&fetch_text(client, endpoint, call).await?))
}

/// Like [`fetch`], for a caller that passes the page on.
///
/// # Errors
/// The endpoint cannot be reached in time, or serves no metrics.
pub async fn fetch_text(client: &Client, endpoint: &str, call: CallOptions) -> Result<String, Error> {
    let fetched = call.bound(get_anonymously(client, Endpoint::parse(endpoint), PATH)).await?;
    fetched.map_err(|error| Error::Plain(format!("metrics of {endpoint}: {}", notation::os_error(&error))))
}

/// The samples of one `/metrics` page, by the metric's name.
#[derive(Clone, Debug, Default)]
pub struct Metrics(BTreeMap<String, Vec<Sample>>);

#[derive(Clone, Debug)]
pub struct Sample {
    labels: Vec<(String, String)>,
    pub value: f64,
}

impl Sample {
    /// Empty if the sample lacks the label.
    pub fn label(&self, name: &str) -> &str {
        self.labels.iter().find(|(key, _)| key == name).map_or("", |(_, value)| value)
    }

    /// Reads a label that holds a member's ID.
    pub fn id(&self, name: &str) -> Option<u64> {
        u64::from_str_radix(self.label(name), 16).ok()
    }
}

impl Metrics {
    /// Skips the lines that it cannot read.
    #[must_use]
    pub fn parse(page: &str) -> Metrics {
        let mut metrics = Metrics::default();
        for (name, sample) in page.lines().filter(|line| !line.starts_with('#')).filter_map(parse_line) {
            metrics.0.entry(name.to_owned()).or_default().push(sample);
        }
        metrics
    }

    pub fn samples(&self, name: &str) -> impl Iterator<Item = &Sample> + use<'_> {
        self.0.get(name).into_iter().flatten()
    }

    /// Returns the samples above zero, which is how a metric lists things.
    pub fn raised(&self, name: &str) -> impl Iterator<Item = &Sample> + use<'_> {
        self.samples(name).filter(|sample| sample.value > 0.0)
    }

    #[must_use]
    pub fn value(&self, name: &str) -> Option<f64> {
        self.samples(name).next().map(|sample| sample.value)
    }

    /// The ID of the member that has served the page; `None` for a proxy's own metrics.
    #[must_use]
    pub fn member_id(&self) -> Option<u64> {
        self.raised("etcd_server_id").next()?.id("server_id")
    }

    #[must_use]
    pub fn has_leader(&self) -> Option<bool> {
        self.value("etcd_server_has_leader").map(|value| value > 0.0)
    }

    #[must_use]
    pub fn is_connected_to(&self, peer: u64) -> bool {
        self.raised("etcd_network_active_peers").any(|sample| sample.id("Remote") == Some(peer))
    }

    /// Reads the sum of the histograms whose buckets `is_wanted` selects.
    pub fn histogram(&self, name: &str, is_wanted: impl Fn(&Sample) -> bool) -> Histogram {
        let samples = self.samples(&format!("{name}_bucket")).filter(|sample| is_wanted(sample));
        let bucket =
            |sample: &Sample| Some(Bucket { bound: sample.label("le").parse().ok()?, count: sample.value });
        let mut buckets: Vec<Bucket> = samples.filter_map(bucket).collect();
        buckets.sort_by(|a, b| a.bound.total_cmp(&b.bound));

        let sum = |equal: &[Bucket]| Bucket {
            bound: equal[0].bound,
            count: equal.iter().map(|bucket| bucket.count).sum(),
        };
        Histogram(buckets.chunk_by(|a, b| a.bound == b.bound).map(sum).collect())
    }
}

fn parse_line(line: &str) -> Option<(&str, Sample)> {
    let (name, mut rest) = line.split_at(line.find(['{', ' '])?);

    let mut labels = Vec::new();
    while let Some((key, quoted)) = rest.strip_prefix(['{', ',']).and_then(|rest| rest.split_once("=\"")) {
        let mut value = String::new();
        let mut chars = quoted.chars();
        loop {
            match chars.next()? {
                '"' => break,
                '\\' => value.push(chars.next().map(|c| if c == 'n' { '\n' } else { c })?),
                c => value.push(c),
            }
        }

        labels.push((key.to_owned(), value));
        rest = chars.as_str();
    }

    let value: f64 = rest.trim_start_matches('}').split_whitespace().next()?.parse().ok()?;
    value.is_finite().then_some((name, Sample { labels, value }))
}

/// Cumulative buckets, in the ascending order of their bounds.
#[derive(Clone, Debug, Default)]
pub struct Histogram(Vec<Bucket>);

#[derive(Clone, Debug)]
struct Bucket {
    /// The upper bound, in seconds.
    bound: f64,
    /// The number of samples up to the bound.
    count: f64,
}

impl Histogram {
    #[must_use]
    pub fn count(&self) -> f64 {
        self.0.last().map_or(0.0, |bucket| bucket.count)
    }

    /// Counts the samples that are certainly longer than `seconds`.
    #[must_use]
    pub fn count_above(&self, seconds: f64) -> f64 {
        let bucket = self.0.iter().find(|bucket| bucket.bound >= seconds);
        bucket.map_or(0.0, |bucket| self.count() - bucket.count)
    }

    /// Returns the highest bound that more than half of the samples exceed, or 0.
    #[must_use]
    pub fn median_floor(&self) -> f64 {
        self.0.iter().rfind(|bucket| bucket.count * 2.0 < self.count()).map_or(0.0, |bucket| bucket.bound)
    }

    /// Returns the lowest bound that at least `share` of the samples do not exceed, or else the highest finite bound.
    #[must_use]
    pub fn quantile_ceiling(&self, share: f64) -> Option<f64> {
        let mut finite = self.0.iter().filter(|bucket| bucket.bound.is_finite() && self.count() > 0.0);
        let found = finite.clone().find(|bucket| bucket.count >= share * self.count());
        Some(found.or(finite.next_back())?.bound)
    }

    /// Returns the samples that `earlier` lacks.
    #[must_use]
    pub fn since(&self, earlier: &Histogram) -> Histogram {
        let pairs = self.0.iter().zip(&earlier.0);
        Histogram(
            pairs.map(|(now, then)| Bucket { bound: now.bound, count: now.count - then.count }).collect(),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_may_hold_any_character() {
        let metrics = Metrics::parse(
            "# HELP a\na 2e+03\nb{file=\"x\\\"} 9,y=\\\\\\n\",id=\"1f\"} -1\nc{x=\"cut\nd NaN\n",
        );
        let sample = metrics.samples("b").next().unwrap();
        assert_eq!((sample.label("file"), sample.id("id"), sample.value), ("x\"} 9,y=\\\n", Some(31), -1.0));
        assert_eq!(["a", "c", "d"].map(|name| metrics.value(name)), [Some(2000.0), None, None]);
    }

    #[test]
    fn a_histogram_claims_only_what_its_buckets_prove() {
        let page = "h_bucket{le=\"0.1\"} 2\nh_bucket{le=\"0.2\"} 3\nh_bucket{le=\"0.4\"} 9\nh_bucket{le=\"+Inf\"} 10";
        let histogram = Metrics::parse(page).histogram("h", |_| true);
        assert_eq!([0.1, 0.15, 0.4, 5.0].map(|seconds| histogram.count_above(seconds)), [8.0, 7.0, 1.0, 0.0]);
        assert_eq!(
            [0.2, 0.5, 0.99].map(|share| histogram.quantile_ceiling(share)),
            [0.1, 0.4, 0.4].map(Some)
        );
        assert_eq!(
            Metrics::parse(&format!("{page}\n{page}")).histogram("h", |_| true).count_above(0.2),
            14.0
        );
        assert_eq!((histogram.median_floor(), histogram.since(&histogram).count()), (0.2, 0.0));
    }
}
