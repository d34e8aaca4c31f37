//! Restarts each member in turn, as an upgrade does: the followers first, and one only after the last has returned.

use super::generator::Move;
use super::monitor::Monitor;
use super::plan::{MEMBERS, Plan};
use crate::connection::Connection;
use crate::driver;
use crate::process::Target;
use crate::report::{Better, Figure, Figures};
use crate::request::PATHS;
use crate::subject::Subject;
use std::sync::mpsc::{self, Sender};
use std::time::{Duration, Instant};
use std::{io, thread};

/// The times of the restarts, as shares of the row. With the defaults, they come 5 s, 25 s and 45 s after a compaction
/// has begun, and each member has at least 140 s to return.
const SHARES: [f64; MEMBERS] = [95.0 / 600.0, 235.0 / 600.0, 435.0 / 600.0];
/// The longest wait for a member's return. kubeadm's startup probe gives up earlier.
const RETURN_TIMEOUT: Duration = Duration::from_secs(300);

/// Adds the times of each restart to `returns`, and waits for the end of the row. Dropping `moves` then ends the load.
pub fn run(
    subject: &mut Subject,
    plan: &Plan,
    monitor: &Monitor,
    moves: Sender<Move>,
    returns: &mut Figures,
) -> io::Result<()> {
    let start = Instant::now();
    let targets = subject.targets().to_vec();
    let first_leader = subject.cluster.leader()?;
    let note = |text: String| eprintln!("  {:4} s: {text}", start.elapsed().as_secs());

    for (turn, share) in (1..).zip(SHARES) {
        thread::sleep(plan.length.mul_f64(share).saturating_sub(start.elapsed()));
        let index = (first_leader + turn) % MEMBERS;
        let role = if subject.cluster.leader()? == index { "leader" } else { "follower" };
        let member = &mut subject.cluster.members[index];

        move_client(&moves, plan, index, &targets[(index + 1) % MEMBERS])?;
        monitor.detach(index)?;
        note(format!("stopping {}, a {role}", member.name));
        let stopping = Instant::now();
        member.stop()?;

        let starting = Instant::now();
        member.start()?;
        monitor.attach(index, member.pid()?);
        note(format!("started {} as process {}", member.name, member.pid()?));
        driver::wait_for_read(member, &targets[index], RETURN_TIMEOUT)?;

        let [stop, serve] = [starting - stopping, starting.elapsed()].map(|time| time.as_secs_f64());
        note(format!("{} has stopped in {stop:.1} s, and serves {serve:.1} s after its start", member.name));
        returns.push(Figure::new(format!("restart {turn}, s to stop"), stop, Better::Lower));
        returns.push(Figure::new(format!("restart {turn}, s to serve"), serve, Better::Lower));
        move_client(&moves, plan, index, &targets[index])?;
    }

    thread::sleep(plan.length.saturating_sub(start.elapsed()));
    Ok(())
}

/// Waits until a client uses `target`. This thread makes the connections, because a handshake blocks.
fn move_client(moves: &Sender<Move>, plan: &Plan, client: usize, target: &Target) -> io::Result<()> {
    let connections =
        (0..=plan.watchers).map(|_| Connection::connect(target, PATHS)).collect::<io::Result<_>>()?;
    let (done, moved) = mpsc::channel();

    moves.send(Move { client, connections, done }).map_err(|_| io::Error::other("the load has ended"))?;
    moved.recv_timeout(kit::wait::PATIENCE).map_err(|_| io::Error::other("a client's calls get no response"))
}
