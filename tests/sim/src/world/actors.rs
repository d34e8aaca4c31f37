//! Runs the actors (simulated clients, watchers, lease keepers and the operator) and carries out their actions.

use super::{Event, World};
use crate::{
    rpc::{CallId, CallResult},
    scene::{Act, Actor, MachineView, Scene},
    simulation::Simulation,
};
use bytes::Bytes;
use member::raft::Role;
use proto::{Message, etcdserverpb::WatchResponse};

impl World {
    /// Returns what the actors can see of each machine.
    fn seen(&self) -> Vec<MachineView> {
        let seen = self.env.machines.iter().zip(&self.hosts).map(|(machine, host)| {
            let member = machine.process.as_ref().map(|process| process.member());
            let standing = member.map(|member| member.consensus().status());
            let own = member.and_then(|member| member.state().members().get(host.member_id));
            MachineView {
                member_id: host.member_id,
                up: own.is_some()
                    && machine.process.as_ref().is_some_and(|process| process.repair_step().is_none()),
                leads: standing.is_some_and(|standing| standing.role == Role::Leader),
                learner: own.is_some_and(|own| own.is_learner),
                revision: member.map_or(0, |member| member.state().revision()),
                incarnation: machine.incarnation,
            }
        });
        seen.collect()
    }

    /// Builds a [`Scene`], passes it to `act`, and then carries out the requested actions on behalf of `actor`.
    pub(super) fn with_scene(&mut self, actor: Actor, act: impl FnOnce(&mut World, &mut Scene<'_>)) {
        let slots = self.seen();
        let leader = self.leader().and_then(|slot| self.env.machines[slot].process.as_ref());
        let voters = leader.map_or(0, |process| process.member().state().members().voters().count());
        let mut draw = self.env.draw.fork();
        let mut evidence = std::mem::take(&mut self.env.evidence);
        let mut calls_made = self.calls_made;
        let mut scene = Scene {
            now: self.env.now,
            draw: &mut draw,
            evidence: &mut evidence,
            slots: &slots,
            voters,
            closing: self.env.closing,
            acts: Vec::new(),
            calls_made: &mut calls_made,
        };
        act(self, &mut scene);
        let acts = scene.acts;
        self.env.evidence = evidence;
        self.calls_made = calls_made;
        for act in acts {
            self.act(actor, act);
        }
    }

    pub(super) fn wake(&mut self, actor: Actor) {
        self.with_scene(actor, |world, scene| match actor {
            Actor::Client(n) => world.clients[n].wake(scene),
            Actor::Watcher(n) => world.watchers[n].wake(scene),
            Actor::Keeper(n) => world.keepers[n].wake(scene),
            Actor::Operator => world.operator.wake(scene),
            Actor::Probe(n) => world.probes[n].wake(scene),
            Actor::Administrator => world.administrator.wake(scene),
        });
    }

    /// Passes the result of a finished call to the actor that made it.
    pub(super) fn answered(&mut self, actor: Actor, call: CallId, response: &CallResult) {
        self.with_scene(actor, |world, scene| match actor {
            Actor::Client(n) => world.clients[n].answered(call, response, scene),
            Actor::Keeper(n) => world.keepers[n].answered(call, response, scene),
            Actor::Operator => world.operator.answered(call, response, scene),
            Actor::Probe(n) => world.probes[n].answered(call, response, scene),
            Actor::Administrator => world.administrator.answered(call, response, scene),
            Actor::Watcher(n) => world.watchers[n].answered(call, response, scene),
        });
    }

    /// Delivers a stream message to a watcher.
    pub(super) fn watched(&mut self, watcher: usize, call: CallId, message: &Bytes) {
        self.env.record(&[32, watcher as u64, message.len() as u64], || {
            format!("w{} <- {:?}", watcher + 1, WatchResponse::decode(&message[..]))
        });
        self.with_scene(Actor::Watcher(watcher), |world, scene| {
            world.watchers[watcher].received(call, message, scene);
        });
    }

    fn act(&mut self, actor: Actor, act: Act) {
        match act {
            Act::Wake(after) => self.env.at(self.env.now + after, Event::Wake(actor)),
            Act::Call { call, slot, request, timeout } => self.call(actor, call, slot, &request, timeout),
            Act::Open { call, slot, request, needs_leader } => {
                self.open(actor, call, slot, &request, needs_leader);
            }
            Act::Transmit { call, request } => self.request(call, &request),
            Act::Read { call, reads } => self.set_reading(call, reads),
            Act::HangUp(call) => self.hang_up(call),
            Act::LogIn { token, is_root } => {
                // The administrator keeps its own token while it is at work.
                if is_root && self.administrator.pending().is_none() {
                    self.tokens.insert(Actor::Administrator, token.clone());
                }
                self.tokens.insert(actor, token);
            }
        }
    }
}
