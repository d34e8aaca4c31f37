//! Chooses the random faults, and gives each fault its effect.

use super::{Fault, Timer, processes};
use crate::{
    machine::power_loss,
    report::Count,
    schedule::{MS, Micros, SECOND},
    simulation::{Environment, Scheduled, Simulation},
};
use disk::sim::Crash;

/// The duration of [`Fault::LongIsolation`]. The isolated member has time to notice that its leader is gone, and then to
/// spend three election timeouts without a leader.
const LONG_ISOLATION: Micros = 7 * SECOND;

impl<E> Environment<E> {
    pub fn set_timer(&mut self, delay: Micros, timer: Timer) {
        self.schedule.at(self.now + delay, Scheduled::Fault(timer));
    }

    pub fn count_fault(&mut self, fault: Fault, slot: usize) {
        self.count(Count::Fault(fault));
        self.record(&[40, fault as u64, slot as u64], || format!("fault: {fault:?} m{slot}"));
    }
}

pub fn fire(sim: &mut impl Simulation, timer: Timer) {
    let env = sim.env();
    match timer {
        Timer::Next => inject_next(sim),
        Timer::Stop { slot, incarnation, .. } if env.machines[slot].incarnation != incarnation => {}
        Timer::Stop { slot, crash, down, .. } => sim.stop(slot, crash, Some(down)),
        Timer::MendDisk(slot) => env.mend_disk(slot),
        Timer::Mute(slot) => env.cut_off(slot, false, true, None),
        Timer::Heal => env.heal_links(),
    }
}

/// Injects one of the plan's faults, and schedules the next.
fn inject_next(sim: &mut impl Simulation) {
    let faults = sim.plan().faults.clone();
    let pause_max = sim.plan().pause_between_faults;
    let env = sim.env();
    let Some(&fault) = env.draw.try_pick(&faults) else { return };
    if env.closing {
        return;
    }

    let pause = match fault {
        Fault::LongIsolation => LONG_ISOLATION,
        _ => env.draw.between(pause_max / 4, pause_max),
    };
    env.set_timer(pause, Timer::Next);
    let slot = sim.any_machine();
    sim.inject(fault, slot);
}

/// Lets a fault strike the machine on `slot`, the leader or all machines. If `longest` is given, it replaces the few
/// seconds for which a machine may stay down, paused, full or cut off.
pub fn strike(sim: &mut impl Simulation, fault: Fault, slot: usize, longest: Option<Micros>) {
    use Fault::*;
    let leader = sim.leader().unwrap_or(slot);
    let env = sim.env();
    let longest_ms = |usual: u64| longest.map_or(usual, |longest| longest / MS);
    let down = env.draw.between(1, longest_ms(3000)) * MS;
    let inwards = env.draw.percent(50);
    match fault {
        Kill => sim.stop_if_up(slot, Crash::Killed, down),
        PowerLoss => {
            let crash = power_loss(&mut env.draw);
            sim.stop_if_up(slot, crash, down);
        }
        PowerLossEverywhere => processes::cut_all_power(sim, longest_ms(1000)),
        Shutdown => env.shut_down(slot),
        Pause => env.pause(slot, longest_ms(4000)),
        FalseRefusal => processes::feign_death(sim, leader),
        ClockStep => env.step_wall_clock(slot),
        PowerLossWhileWriting => env.halt_disk(slot, 30),
        FullDisk => env.fill_disk(slot, longest_ms(3000)),
        HangingDisk => env.hang_disk(leader),
        Partition => env.partition(longest),
        BrokenLink => {
            let other = sim.any_machine();
            sim.env().break_link(slot, other, longest);
        }
        OneWay => env.cut_off(slot, inwards, !inwards, longest),
        IsolateLeader => {
            let ways = env.draw.below(3);
            env.cut_off(leader, ways != 1, ways != 2, longest);
        }
        LongIsolation => {
            env.cut_links(slot, true, true);
            env.set_timer(LONG_ISOLATION - MS, Timer::Heal);
        }
        SlowLinks => env.slow_links(slot, inwards, longest),
        LateAndMute => env.delay_then_mute(leader),
        LinkQuality => env.change_link_quality(),
        WrongLists | LostHost | AbsentHost | NewAddress | WithoutAuto | StopRequests | MoveLeader
        | LostMajority | HungLog | HungDatabase | SlowDisk | CrashLoop | Conversion | Restore | Resize => {
            unreachable!("`auto` has the effect of {fault:?}")
        }
    }
}
