//! `bench jobs`: compares the time that both servers need for jobs over the whole database.
//!
//! Only one server runs at a time, on a fresh copy of one data directory. A job sees the same data whichever other jobs
//! are selected, so a row can be repeated by itself.

mod data;
mod meter;
mod plan;
mod row;
mod server;
mod tools;

pub use plan::{OPTIONS, Plan};

use self::{
    data::Data,
    meter::Cost,
    plan::{DataSet, Job},
    row::Row,
    server::Server,
    tools::Tools,
};
use crate::process::Setup;
use std::{collections::BTreeMap, fs, io, path::PathBuf};

/// These flags turn off Quorate's background work, which would add to the jobs.
const QUORATE_FLAGS: [&str; 3] =
    ["--quorate-defrag=false", "--quorate-scrub-interval=0", "--quorate-hash-check-interval=0"];

/// Prints a table for each data set. Returns true if no row misses its target, and an error if a result is wrong.
pub fn run(plan: &Plan, mut ours: Setup, go: Option<Setup>) -> io::Result<bool> {
    ours.flags.splice(0..0, QUORATE_FLAGS.map(String::from));
    let setups: Vec<Setup> = [ours].into_iter().chain(go).collect();
    let mut meets_targets = true;

    for &set in &plan.sets {
        let rows = compare(plan, set, &setups)?;
        println!("\n{set}\n{}", row::heading());
        for row in rows {
            println!("{row}");
            meets_targets &= !row.misses();
        }
    }
    Ok(meets_targets)
}

/// Runs all pairs on one data set. Our setup is the first.
fn compare(plan: &Plan, set: DataSet, setups: &[Setup]) -> io::Result<Vec<Row>> {
    let built = Scratch::create(&setups[0], "built")?;
    let data = Data::build(&setups[0], set, &built.0.join("data"))?;

    let mut rows: Vec<Row> = plan.jobs.iter().map(|&job| Row::new(job, job.target(set))).collect();
    let mut order: Vec<usize> = (0..setups.len()).collect();
    let mut compacted_hashes = Vec::new();
    for pair in 1..=plan.pairs {
        for &side in &order {
            let program = setups[side].binary.display();
            eprintln!("    {}, run {pair} of {}: {program}", set.name, plan.pairs);
            let run = run_jobs(plan, &setups[side], &data)
                .map_err(|error| io::Error::other(format!("{program}: {error}")))?;

            for row in &mut rows {
                row.costs[side].push(run.costs[&row.job]);
                row.sha256_ms.extend(run.sha256_ms);
            }
            compacted_hashes.extend(run.compacted_hash);
        }
        order.reverse();
    }

    if compacted_hashes.iter().any(|hash| *hash != compacted_hashes[0]) {
        return Err(io::Error::other(format!(
            "the hashes after the compaction differ: {compacted_hashes:?}"
        )));
    }
    Ok(rows)
}

/// The results of one server's jobs on one copy of the data.
#[derive(Default)]
struct Run {
    costs: BTreeMap<Job, Cost>,
    /// The wall time of one SHA-256 of the saved snapshot.
    sha256_ms: Option<f64>,
    /// The hash of all keys after the compaction and the defragmentation.
    compacted_hash: Option<u32>,
}

fn run_jobs(plan: &Plan, setup: &Setup, data: &Data) -> io::Result<Run> {
    let scratch = Scratch::create(setup, "copy")?;
    let tools = Tools::new(setup, &scratch.0);
    let mut run = Run::default();

    let mut server = Server::new(setup, &scratch.0.join("data"));
    data.copy_to(&server.member.data)?;
    run.costs.insert(Job::Restart, server.start()?);

    if plan.needs(Job::Hash) {
        let (cost, hash) = server.hash()?;
        data.check_hash("the member", hash)?;
        run.costs.insert(Job::Hash, cost);
    }
    if plan.needs(Job::Save) {
        run.costs.insert(Job::Save, tools.save(&server)?);
    }
    if plan.needs(Job::Join) {
        run.costs.insert(Job::Join, server.add_learner(&scratch.0.join("learner"), data.revision)?);
    }
    if plan.needs(Job::Compact) {
        run.costs.insert(Job::Compact, server.compact(data.revision)?);
        if plan.needs(Job::Defragment) {
            run.costs.insert(Job::Defragment, server.defragment()?);
        }
        run.compacted_hash = Some(server.hash()?.1);
    }
    drop(server);

    if plan.needs(Job::Status) {
        run.costs.insert(Job::Status, tools.status(data)?);
        run.sha256_ms = Some(tools.time_sha256()?);
    }
    if plan.needs(Job::Restore) {
        let restored = scratch.0.join("restored");
        run.costs.insert(Job::Restore, tools.restore(&restored)?);
        data.check_restored(&restored)?;
    }
    Ok(run)
}

/// A directory that is removed with its content when it is dropped.
struct Scratch(PathBuf);

impl Scratch {
    fn create(setup: &Setup, name: &str) -> io::Result<Scratch> {
        let path = setup.directory.join(format!("jobs-{}-{name}", std::process::id()));
        fs::create_dir_all(&path)?;
        Ok(Scratch(path))
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        _ = fs::remove_dir_all(&self.0);
    }
}
