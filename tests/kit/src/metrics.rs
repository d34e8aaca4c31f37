//! A page of metrics in Prometheus' text format.
//!
//! A *series* is a name with its labels, exactly as on the page: `etcd_cluster_version{cluster_version="3.7"}`.

use crate::Error;
use std::{collections::BTreeMap, str::FromStr};

#[derive(Clone, Debug, Default)]
pub struct Metrics {
    /// The families by name. A histogram's family includes its `_bucket`, `_sum` and `_count`.
    pub families: BTreeMap<String, Family>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Family {
    /// The type, such as `counter`.
    pub kind: String,
    pub series: BTreeMap<String, f64>,
}

impl Metrics {
    pub fn value(&self, series: &str) -> Option<f64> {
        self.families.values().find_map(|family| family.series.get(series).copied())
    }

    /// Returns the series that contain `part`, with their values.
    pub fn matching<'a>(&'a self, part: &'a str) -> impl Iterator<Item = (&'a str, f64)> {
        let all = self.families.values().flat_map(|family| &family.series);
        all.filter(move |(series, _)| series.contains(part)).map(|(series, value)| (series.as_str(), *value))
    }

    /// Whether a series contains `part`.
    pub fn mentions(&self, part: &str) -> bool {
        self.matching(part).next().is_some()
    }
}

impl FromStr for Metrics {
    type Err = Error;

    fn from_str(page: &str) -> Result<Metrics, Error> {
        let mut metrics = Metrics::default();
        let mut name = "";
        for line in page.lines() {
            let malformed = || Error(format!("no line of metrics: {line:?}"));
            if let Some(declaration) = line.strip_prefix("# TYPE ") {
                let kind;
                (name, kind) = declaration.split_once(' ').ok_or_else(malformed)?;
                metrics.families.entry(name.to_owned()).or_default().kind = kind.to_owned();
            } else if !line.is_empty() && !line.starts_with('#') {
                let (series, value) = line.rsplit_once(' ').ok_or_else(malformed)?;
                let family = metrics.families.get_mut(name).ok_or_else(malformed)?;
                family.series.insert(series.to_owned(), value.parse().map_err(|_| malformed())?);
            }
        }
        Ok(metrics)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn series_belong_to_the_family_above_them() {
        let page = "# HELP a Text.\n# TYPE a histogram\na_sum 1e+06\n# TYPE b gauge\nb{why=\"no one\"} 2\n";
        let metrics: Metrics = page.parse().unwrap();
        assert_eq!((metrics.value("a_sum"), metrics.value("a")), (Some(1e6), None));
        assert_eq!(
            (metrics.families["a"].kind.as_str(), metrics.families["a"].series.len()),
            ("histogram", 1)
        );
        assert!(metrics.matching("no one").eq([("b{why=\"no one\"}", 2.0)]));
        assert!("404 page not found".parse::<Metrics>().is_err());
    }
}
