// The hand-over of a prefix between two clusters. They never both serve it, the target serves only a complete copy, and the
// source's keys are deleted only after the target has served.
//
// Stands for:
//   tools/mover/src/steps.rs   migrate claim switch abort finish
//   core/state/src/moves.rs    deciding
//
// Each cluster is one linearizable store with a rule, and the prefix is one key. Up to RUNS processes move, abort or finish, all
// at once. A process may stop for ever or for a while at any step, which also stands for a crash, and for a write that is applied
// after its timeout. Clients write WRITES times, through members that may have checked the rule long before.
//
// search RUNS=3 WRITES=2 | reaches arrived taken_over reopened aborted_in_fence finished
// search RUNS=2 WRITES=1 FAULT=fences_before_proposing | breaks is_complete
// search RUNS=2 WRITES=1 FAULT=reopens_without_claim   | breaks has_one_server
// search RUNS=3 WRITES=1 FAULT=reads_source_last       | breaks has_one_server
// search RUNS=2 WRITES=1 FAULT=copies_without_claim    | breaks is_complete
// search RUNS=2 WRITES=1 FAULT=finishes_in_fence       | breaks keeps_a_copy

#include "checks.h"

mtype = { fences_before_proposing, reopens_without_claim, reads_source_last, copies_without_claim, finishes_in_fence };
mtype = { none, copying, fenced, moved, finished, arriving, arrived, aborted };

mtype source = none, target = none;
// The revisions of the two rules.
byte source_at, target_at;
// The key's value in each cluster, where 0 is no key, and the last value that a client was told to be written.
byte original = 1, copy, acknowledged = 1;

#define source_serves (source == none || source == copying || source == aborted)

inline check() {
    promise(has_one_server, !source_serves || target != arrived);
    promise(is_complete, target != arrived || copy == acknowledged);
    promise(keeps_a_copy, original || target == arrived)
}

// A transaction that compares the revision of a rule. The process ends if another one has written that rule.
#define write_source(stage) d_step { source_at == from; source = stage; source_at++; from++; tell("source: %e\n", stage); check() }
#define write_target(stage) d_step { target_at == to; target = stage; target_at++; to++; tell("target: %e\n", stage); check() }
#define write_copy(value) d_step { target_at == to || planted(copies_without_claim); copy = value; check() }

proctype client() {
    byte n;
    for (n : 1 .. WRITES) {
        // The check before the proposal.
        source_serves;
        d_step {
            if
            :: source_serves || source == fenced && planted(fences_before_proposing) -> original = n + 1; acknowledged = n + 1
            // The write is applied, but its response is an error.
            :: source == moved || source == finished -> original = n + 1
            :: else
            fi;
            check()
        }
    }
}

inline read_rules() {
    d_step { from = source_at; departure = source };
    d_step { to = target_at; arrival = target }
}

inline copy_key() {
    value = original;
    write_copy(value);
    value = 0
}

inline migrate() {
    if
    :: departure == fenced && arrival == arrived -> write_source(moved)
    :: arrival == arriving && departure != finished || arrival != arrived && (departure == none || departure == copying || departure == aborted) ->
        if
        :: arrival == arriving ->
            write_target(arriving);
            if :: planted(reads_source_last) -> from = source_at :: else fi;
            write_source(copying);
            landmark(taken_over, departure == fenced)
        :: else -> write_source(copying); write_target(arriving)
        fi;
        copy_key();
        write_source(fenced);
        if
        :: copy_key(); write_target(arrived); landmark(arrived, true); write_source(moved)
        // The last copy has failed, or the target has refused to arrive.
        :: write_source(copying); landmark(reopened, true)
        fi
    fi
}

inline abort() {
    departure == copying && arrival != arrived || (departure == fenced || departure == aborted) && (arrival == arriving || arrival == aborted);
    if
    :: arrival == arriving && !planted(reopens_without_claim) -> write_target(arriving)
    :: else
    fi;
    if :: departure == fenced -> write_source(copying); landmark(aborted_in_fence, true) :: else fi;
    if :: arrival == arriving -> write_copy(0); write_target(aborted) :: else fi;
    write_source(aborted)
}

inline finish() {
    departure == moved || departure == fenced && planted(finishes_in_fence);
    d_step { source_at == from; original = 0; source = finished; source_at++; landmark(finished, true); check() }
}

proctype tool() {
    mtype departure, arrival;
    byte from, to, value;
    read_rules();
    if :: migrate() :: abort() :: finish() fi
}

init {
    byte n;
    atomic {
        run client();
        for (n : 1 .. RUNS) { run tool() }
    }
}
