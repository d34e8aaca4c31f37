//! The simulation's driver of a server.
//!
//! A turn (one iteration of the server's main loop) is a single event of the simulation, so no input can arrive during
//! it. To imitate such input, the driver sometimes withholds peer events and job results, and delivers them while a
//! long entry is applied or in the next turn.

use super::{Cx, Due, Effect, Host};
use crate::{rpc::Frame, schedule::MS, users};
use bytes::Bytes;
use call::{Outbox, ResponsePart};
use member::{Fault, LongEntry, LongEntryApplied, Member, Notice, raft::Refused};
use server::{Driver, JobResult, Output, PeerEvent, Phase, RaftOnly, Server};
use std::mem::take;
use units::Time;

/// The probability, in percent, that the driver withholds peer events or a job result when the server asks for them.
const WITHHELD_PERCENT: u64 = 5;

pub(super) struct SimDriver<'a, 'b> {
    pub host: &'a mut Host,
    pub cx: &'a mut Cx<'b>,
}

impl Driver for SimDriver<'_, '_> {
    fn now(&self) -> Time {
        self.host.clock.ms(self.host.busy_until)
    }

    fn unix_ms(&self) -> u64 {
        self.host.clock.unix_ms(self.host.busy_until)
    }

    fn peer_events(&mut self) -> Vec<PeerEvent> {
        if self.cx.draw.percent(WITHHELD_PERCENT) { Vec::new() } else { take(&mut self.host.peer_events) }
    }

    fn client_events(&mut self, server: &mut Server) {
        for event in self.host.client_events.drain(..) {
            assert!(server.on_client_event(event).is_none(), "clients speak gRPC");
        }
    }

    fn job_result(&mut self, _: &mut Server) -> Option<JobResult> {
        if self.cx.draw.percent(WITHHELD_PERCENT) { None } else { self.host.results.pop_front() }
    }

    fn execute(&mut self, output: Output) {
        let SimDriver { host, cx } = self;
        match output {
            Output::Log(job) => host.log.queue(cx.plant.log_job(job)),
            Output::Commit(batch) => host.commit.queue(cx.plant.batch(batch)),
            Output::Install(job) => host.commit.queue_install(job),
            Output::Defragment { bytes_max, .. } => host.commit.queue_defragment(bytes_max),
            Output::Read(job) => {
                let (number, duration) = host.read.begin(job, cx.draw);
                cx.after(duration, Due::Read(number));
            }
            Output::Secret(job) => {
                let result = users::run_job(job.secret, host.clock.unix_ms(cx.now), cx.draw);
                host.results.push_back(JobResult::Secret { ticket: job.ticket, result });
            }
            Output::Purge(retention) => cx.after(MS, Due::Purge(retention)),
            Output::Messages(messages) => cx.effects.extend(messages.into_iter().map(Effect::Send)),
            Output::Snapshot(job) => cx.effects.push(Effect::SendSnapshot(job)),
            Output::Request(request) => cx.effects.push(Effect::PeerRequest(cx.plant.request(request))),
            Output::Response(id, response) => cx.effects.push(Effect::Respond(id, response)),
            Output::Auto(event) => cx.effects.push(Effect::Auto(event)),
            Output::Upkeep(upkeep::Event::HashesCompared { differing, .. }) => {
                cx.effects.extend((differing > 0).then_some(Effect::HashMismatch));
            }
            Output::Upkeep(upkeep::Event::Outvoted(is_outvoted)) => {
                _ = host.dir.set(data_dir::Marker::Differs, is_outvoted)
            }
            Output::Upkeep(upkeep::Event::ChecksChosen(choice)) => _ = host.dir.write_apply_checks(choice),
            Output::Upkeep(upkeep::Event::Introduce(members)) => {
                cx.effects.push(Effect::Auto(auto::Event::Introduce(members)))
            }
            Output::Upkeep(upkeep::Event::Repair(progress)) => {
                host.fault = host.dir.advance(progress, host.clock.unix_ms(cx.now)).err().map(Into::into)
            }
            Output::Upkeep(upkeep::Event::MeasureDisks) => {
                let measured = upkeep::DiskSpace::measure(&*host.dir.disk, &host.dir.layout);
                host.results.push_back(JobResult::DiskSpace(measured));
                if let Err(lost) = host.log.writer().check_file().and(host.commit.check_file()) {
                    host.fault = Some(Fault::Io(lost.into()));
                }
            }
            Output::Upkeep(upkeep::Event::Space(notice)) => notice.log(),
            Output::AcceptClients => host.is_serving = true,
            // The leader refuses a new member's proposals until it has applied that member's addition. This is
            // harmless, because the member proposes again.
            Output::MessageRefused(Refused::Proposal { .. }) => {}
            Output::MessageRefused(refused) => cx.effects.push(Effect::Refused(refused)),
        }
    }

    fn notify(&mut self, notice: Notice, _: &Member) {
        self.cx.effects.push(Effect::Notice(notice));
    }

    fn deliver(&mut self, outbox: &mut Outbox) {
        outbox.batches_mut()[0].drain(|call, word, message| {
            let message = Bytes::copy_from_slice(message);
            let frame = match word {
                ResponsePart::Reply { .. } => Frame::Reply(message),
                ResponsePart::Chunk { remaining, .. } => Frame::Chunk { bytes: message, remaining },
                ResponsePart::Message { .. } => Frame::Message(message),
                ResponsePart::Head { remaining, .. } => Frame::Head { bytes: message, remaining },
                ResponsePart::Shared(bytes) => Frame::Shared(Bytes::copy_from_slice(&bytes)),
                ResponsePart::Finish => Frame::Finish,
                ResponsePart::Fail(status) => Frame::Fail(*status),
                http => unreachable!("no client asked for {http:?}"),
            };
            self.cx.effects.extend(self.cx.plant.frame(frame).map(|frame| Effect::Transmit(call, frame)));
        });
    }

    fn apply_long_entry(
        &mut self,
        entry: LongEntry<'_>,
        mut raft: RaftOnly<'_>,
    ) -> Result<LongEntryApplied, state::Error> {
        let mut logged = Vec::new();
        let mut messages = Vec::new();
        for result in &mut self.host.results {
            if let JobResult::Logged(done) = result {
                logged.append(done);
            }
        }
        for event in &mut self.host.peer_events {
            if let PeerEvent::Messages(all) = event {
                messages.extend(all.extract_if(.., |message| RaftOnly::accepts(message.r#type())));
            }
        }
        raft.turn(logged, messages, self);
        let heartbeats = if self.cx.draw.percent(10) { self.cx.draw.between(1, 4) } else { 0 };
        for _ in 0..heartbeats {
            self.host.busy_until += 100 * MS;
            raft.turn(Vec::new(), Vec::new(), self);
        }
        entry.apply()
    }

    fn observe(&mut self, phase: Phase, server: &mut Server) {
        if phase == Phase::BeforeApply {
            let now = self.now();
            self.cx.plant.before_turn(server.member_mut(), now);
        }
    }
}
