//! Faults of processes and their clocks.
//!
//! Only the host of a killed process refuses connections; a host without power and a cut link are silent. The refusal
//! can arrive after the process has started again, and a firewall can make it up. It must cost no safety in either case.

use super::Timer;
use crate::{
    machine::power_loss,
    schedule::{MS, Micros, SECOND},
    simulation::{Environment, Simulation},
};
use proto::raftpb::{Message, MessageType};

impl<E> Environment<E> {
    pub(super) fn shut_down(&mut self, slot: usize) {
        if let Some(process) = &mut self.machines[slot].process {
            process.server.shut_down();
            self.tell(format_args!("m{slot} gets SIGTERM."));
        }
    }

    pub(super) fn pause(&mut self, slot: usize, longest_ms: u64) {
        let pause_ms = self.draw.between(50, longest_ms);
        self.tell(format_args!("m{slot} is paused for {pause_ms} ms."));
        let until = &mut self.machines[slot].paused_until;
        *until = (self.now + pause_ms * MS).max(*until);
    }

    pub fn step_wall_clock(&mut self, slot: usize) {
        let error_ms_max = *self.draw.pick(&[0, 2000, 3_600_000, 400 * 86_400_000]);
        let error_ms = self.draw.between(0, 2 * error_ms_max) as i64 - error_ms_max as i64;
        self.tell(format_args!("The wall clock of m{slot} steps to an error of {error_ms} ms."));
        self.machines[slot].wall_error_ms = error_ms;
        if let Some(process) = &mut self.machines[slot].process {
            process.set_wall_error(error_ms);
        }
    }

    /// Often cuts the power of the member on `slot` if the message that it sends grants a vote.
    pub fn endanger_voter(&mut self, slot: usize, message: &Message) {
        let grants = message.r#type() == MessageType::MsgVoteResp && !message.reject();
        if grants && !self.closing && self.draw.percent(40) {
            let crash = power_loss(&mut self.draw);
            let longest = if self.draw.percent(50) { 60 } else { 1500 };
            let incarnation = self.machines[slot].incarnation;
            let down = self.draw.between(1, longest) * MS;
            let delay = self.draw.between(100, 3 * MS);
            self.set_timer(delay, Timer::Stop { slot, incarnation, crash, down });
        }
    }
}

pub(super) fn cut_all_power(sim: &mut impl Simulation, longest_ms: u64) {
    for slot in 0..sim.env().machines.len() {
        let draw = &mut sim.env().draw;
        let crash = power_loss(draw);
        let down = draw.between(1, longest_ms) * MS;
        sim.stop_if_up(slot, crash, down);
    }
}

/// Reports the end of the process on `slot` to the members that can reach its host.
pub fn report_death(sim: &mut impl Simulation, slot: usize) {
    for other in (0..sim.env().machines.len()).filter(|other| *other != slot) {
        let env = sim.env();
        let links = [(slot, other), (other, slot)];
        if links.iter().any(|link| env.network.is_cut(*link)) {
            continue;
        }
        let longest = if env.draw.percent(10) { 3 * SECOND } else { 20 * MS };
        let slow: Micros = links.iter().map(|link| env.network.delay(*link, env.now)).sum();
        let delay = slow + env.draw.between(100, longest);
        sim.refuse(other, slot, delay);
    }
}

/// Makes some members believe that the running process on `slot` has ended.
pub(super) fn feign_death(sim: &mut impl Simulation, slot: usize) {
    for other in (0..sim.env().machines.len()).filter(|other| *other != slot) {
        let env = sim.env();
        if env.draw.percent(60) {
            env.tell(format_args!("A firewall refuses m{other} a connection to m{slot}."));
            let delay = env.draw.between(100, 20 * MS);
            sim.refuse(other, slot, delay);
        }
    }
}
