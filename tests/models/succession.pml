// The quick succession of a dead leader. A minority that wrongly takes the leader for dead deposes nobody. With three
// voters, the two survivors of a real death elect one of them without any timeout, and without a split vote.
//
// Stands for:
//   core/member/src/raft/node/election.rs   peer_died passes_election is_rival gives_way_to announced_timeout_ms
//
// Member 0 of VOTERS leads term 1. The first WITNESSES followers get proof of its death, in any order, and DEAD says whether they are
// right. Each follower has a short or a long log, and one of two timeouts, or it is Go etcd, which names none. Messages arrive
// in any order, but none is lost, and no tick passes. No member is unfit. elections.pml has the safety of any election.
//
// search VOTERS=3 WITNESSES=2 DEAD=1 | reaches gave_way request_kept higher_id_wins
// search VOTERS=3 WITNESSES=1 DEAD=0 | reaches request_kept
// search VOTERS=5 WITNESSES=2 DEAD=0 | reaches gave_way request_kept
// search VOTERS=3 WITNESSES=2 DEAD=1 FAULT=has_no_rivals       | breaks has_successor
// search VOTERS=3 WITNESSES=2 DEAD=1 FAULT=drops_early_request | breaks has_successor
// search VOTERS=3 WITNESSES=2 DEAD=1 FAULT=ranks_unnamed_first | breaks has_successor
// search VOTERS=3 WITNESSES=1 DEAD=0 FAULT=believes_others     | breaks deposes_nobody

#include "checks.h"

mtype = { has_no_rivals, drops_early_request, ranks_unnamed_first, believes_others };
mtype = { follower, pre_candidate, candidate, leader };

#define BIT(n) (1 << (n))
#define IS_MAJORITY(count) (2 * (count) > VOTERS)

byte length[VOTERS], timeout_ms[VOTERS];
// For each member: the senders of the requests, and the number of grants, that are on their way to it.
byte pre_requests[VOTERS], requests[VOTERS], pre_grants[VOTERS], grants[VOTERS];
bool is_elected;

hidden byte i;

// A member without a timeout compares only the IDs.
#define compares_timeouts (timeout_ms[me] && (timeout_ms[from] || planted(ranks_unnamed_first)))
#define comes_first (length[from] != length[me] -> length[from] > length[me] : \
    (compares_timeouts && timeout_ms[from] != timeout_ms[me] -> timeout_ms[from] < timeout_ms[me] : from < me))

#define broadcast(inboxes) for (i : 1 .. VOTERS - 1) { inboxes[i] = inboxes[i] | (i == me -> 0 : BIT(me)) }; skip

inline on_pre_request() {
    d_step {
        pre_requests[me] & BIT(from);
        pre_requests[me] = pre_requests[me] - BIT(from);
        tell("m%d is asked for a pre-vote by m%d\n", me, from);
        if
        :: hears_leader && !planted(believes_others) ->
            landmark(request_kept, true);
            kept = (planted(drops_early_request) -> 0 : kept | BIT(from))
        :: role == pre_candidate && !planted(has_no_rivals) ->
            landmark(gave_way, comes_first);
            role = (comes_first -> follower : role);
            pre_grants[from] = pre_grants[from] + comes_first
        :: else -> pre_grants[from] = pre_grants[from] + (!has_voted && length[from] >= length[me])
        fi
    }
}

inline on_request() {
    d_step {
        requests[me] & BIT(from);
        requests[me] = requests[me] - BIT(from);
        if
        :: !hears_leader && !has_voted && length[from] >= length[me] ->
            tell("m%d votes for m%d\n", me, from);
            role = follower;
            has_voted = true;
            grants[from]++
        :: else
        fi
    }
}

proctype member(byte me) {
    mtype role = follower;
    bool hears_leader = true, has_voted;
    byte kept, from;
    do
    :: d_step {
        hears_leader && me <= WITNESSES;
        tell("m%d has proof of the death; log %d, timeout %d\n", me, length[me], timeout_ms[me]);
        hears_leader = false;
        role = pre_candidate;
        pre_requests[me] = pre_requests[me] | kept;
        kept = 0;
        broadcast(pre_requests)
    }
    :: atomic {
        pre_requests[me] || requests[me];
        select (from : 1 .. VOTERS - 1);
        if :: on_pre_request() :: on_request() :: else fi;
        from = 0
    }
    :: d_step {
        role == pre_candidate && IS_MAJORITY(1 + pre_grants[me]);
        tell("m%d campaigns\n", me);
        promise(deposes_nobody, DEAD);
        role = candidate;
        has_voted = true;
        broadcast(requests)
    }
    :: d_step {
        role == candidate && IS_MAJORITY(1 + grants[me]);
        landmark(higher_id_wins, me == 2 && length[1] == length[2]);
        role = leader;
        is_elected = true
    }
    od
}

init {
    byte n, choice;
    atomic {
        for (n : 1 .. VOTERS - 1) {
            select (choice : 0 .. 5);
            length[n] = choice / 3;
            timeout_ms[n] = choice % 3;
            run member(n)
        }
    }
    // No step is left.
    timeout;
    promise(has_successor, is_elected || !DEAD)
}
