//! The sample keys, the light load, and the writes that measure an action.

use std::{pin::pin, time::Duration};

use tokio::{
    task::JoinSet,
    time::{Instant, MissedTickBehavior, interval, sleep},
};

use crate::{
    error::Result,
    remote::{Keys, Remote},
};

/// The folder of the sample keys.
pub const SHOP: &str = "/shop/";
const SERVICES: [&str; 6] = ["cart", "catalog", "checkout", "mail", "payments", "search"];
const LOAD_INTERVAL: Duration = Duration::from_millis(100);
const MEASURED_INTERVAL: Duration = Duration::from_millis(20);

pub async fn write_samples(cluster: &Remote) -> Result<()> {
    for (n, service) in SERVICES.iter().enumerate() {
        let config = format!(r#"{{"replicas": {}, "timeout": "{}s", "log": "info"}}"#, 2 + n % 3, 5 + n);
        tokio::try_join!(
            cluster.put(format!("{SHOP}{service}/config"), config),
            cluster.put(format!("{SHOP}{service}/address"), format!("{service}.shop.example:8443")),
            cluster.put(format!("{SHOP}{service}/version"), format!("1.{n}.0")),
        )?;
    }
    Ok(())
}

/// Gives the console something to show: each service reads its settings, and says that it runs.
pub async fn load(cluster: Remote) {
    for (beat, service) in SERVICES.iter().cycle().enumerate() {
        let folder = format!("{SHOP}{service}/");
        let heartbeat = cluster.put(format!("/heartbeats/{service}"), beat.to_string());
        let _unmeasured = tokio::join!(heartbeat, cluster.read(&folder), sleep(LOAD_INTERVAL));
    }
}

#[derive(Default)]
pub struct Tally {
    pub acknowledged: Keys,
    pub failed: usize,
    /// Failed calls count too.
    pub slowest: Duration,
}

/// Writes new keys below `prefix` until `work` ends. No call waits for another, so a stall hides none.
pub async fn measure<T>(cluster: &Remote, prefix: &str, work: impl Future<Output = T>) -> (T, Tally) {
    let mut work = pin!(work);
    let mut calls = JoinSet::new();
    let mut ticks = interval(MEASURED_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);

    let outcome = loop {
        tokio::select! { outcome = &mut work => break outcome, _ = ticks.tick() => () }

        let cluster = cluster.clone();
        let key = format!("{prefix}{:05}", calls.len());
        let value = format!("write {}", calls.len());
        calls.spawn_local(async move {
            let begun = Instant::now();
            let result = cluster.put(key.clone(), value.clone()).await;
            (begun.elapsed(), result.map(|()| (key.into(), value.into())))
        });
    };

    let mut tally = Tally::default();
    for (took, result) in calls.join_all().await {
        tally.slowest = tally.slowest.max(took);
        match result {
            Ok((key, value)) => {
                tally.acknowledged.insert(key, value);
            }
            Err(_) => tally.failed += 1,
        }
    }
    (outcome, tally)
}
