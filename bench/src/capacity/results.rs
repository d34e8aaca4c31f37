//! The steps and the confirmed rate of each server, which a JSON file carries from one invocation to the next.

use crate::report::median;
use serde_json::{Value, json};
use std::{collections::BTreeMap, fs, io, path::Path};

#[derive(Debug, Default, PartialEq)]
pub struct Capacity {
    /// Each step's rate, and its 99th percentile in milliseconds: the worse of writes and gets.
    pub steps: Vec<(f64, f64)>,
    pub confirmed: Option<f64>,
}

impl Capacity {
    /// Each rate that was tried, with its median latency.
    pub fn curve(&self) -> Vec<(f64, f64)> {
        let mut steps = self.steps.clone();
        steps.sort_by(|a, b| a.0.total_cmp(&b.0));
        let latency = |same: &[(f64, f64)]| median(&same.iter().map(|step| step.1).collect::<Vec<_>>());
        steps.chunk_by(|a, b| a.0 == b.0).map(|same| (same[0].0, latency(same))).collect()
    }
}

/// The key is the server's name in the chart.
pub type Results = BTreeMap<String, Capacity>;

/// A missing file holds no results.
pub fn read(path: &Path) -> io::Result<Results> {
    if path.try_exists()? { Ok(decode(&fs::read_to_string(path)?)?) } else { Ok(Results::new()) }
}

fn decode(text: &str) -> serde_json::Result<Results> {
    let mut results = Results::new();
    for (name, server) in serde_json::from_str::<BTreeMap<String, Value>>(text)? {
        let steps = serde_json::from_value(server["steps"].clone())?;
        results.insert(name, Capacity { steps, confirmed: server["confirmed"].as_f64() });
    }
    Ok(results)
}

pub fn encode(results: &Results) -> String {
    let value = |server: &Capacity| json!({"steps": server.steps, "confirmed": server.confirmed});
    format!("{}\n", results.iter().map(|(name, server)| (name.clone(), value(server))).collect::<Value>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_are_read_as_they_were_written() {
        let one = Capacity { steps: vec![(0.5, 12.25)], confirmed: Some(0.5) };
        let results = Results::from([("One".into(), one), ("Two".into(), Capacity::default())]);
        assert_eq!(decode(&encode(&results)).unwrap(), results);
        assert!(decode(r#"{"One": 1}"#).is_err());
    }
}
