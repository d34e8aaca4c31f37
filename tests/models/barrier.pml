// A member that has forgotten its log, its term and its vote comes back under its old ID: one leader in a term, no
// acknowledged write lost, and no majority that would confirm a read of a deposed leader.
//
// Stands for:
//   core/upkeep/src/repair/admission.rs   pass_barrier note_answers poll_terms
//   core/upkeep/src/repair/support.rs     help
//   core/start/src/opening.rs             refill
//   core/upkeep/src/repair/refill.rs      limit_votes tick
//   core/member/src/raft/node/repair.rs   withholds_vote is_barred
//   core/member/src/raft/node/votes.rs    answers_earlier_process
//
// Member 0 of VOTERS leads term 1. There are TERMS terms, ENTRIES entries and CAMPAIGNS campaigns in all, and LOSSES members
// lose their data, never a majority at once. Each notices its loss. A candidate may also lose power before it has synced its term.
// Votes, appends and the leader's answers are delayed without limit. With GO=1 the leaders append no barrier, and the member
// asks every voter for its term; it starts again when it first finds that a voter has lost its data too. Each answer must be
// younger than the start of its poll. The membership does not change.
//
// search VOTERS=3 TERMS=3 ENTRIES=3 CAMPAIGNS=2 LOSSES=2 GO=0 | reaches forgets_vote forgets_committed votes_while_refilling repaired
// search VOTERS=3 TERMS=3 ENTRIES=3 CAMPAIGNS=2 LOSSES=1 GO=1 | reaches forgets_vote forgets_committed votes_while_refilling repaired
// search VOTERS=5 TERMS=2 ENTRIES=2 CAMPAIGNS=2 LOSSES=1 GO=0 | reaches forgets_vote forgets_committed votes_while_refilling repaired
// search VOTERS=5 TERMS=2 ENTRIES=2 CAMPAIGNS=1 LOSSES=2 GO=0 | reaches forgets_vote forgets_committed two_damaged
// search VOTERS=5 TERMS=2 ENTRIES=1 CAMPAIGNS=2 LOSSES=1 GO=1 | reaches forgets_vote forgets_committed repaired
// search VOTERS=5 TERMS=2 ENTRIES=0 CAMPAIGNS=1 LOSSES=2 GO=1 | reaches forgets_vote admitted_beside_damaged two_admitted
// search VOTERS=3 TERMS=2 ENTRIES=1 CAMPAIGNS=1 LOSSES=1 GO=0 FAULT=takes_old_entry  | breaks no_stale_majority
// search VOTERS=3 TERMS=2 ENTRIES=1 CAMPAIGNS=1 LOSSES=1 GO=0 FAULT=skips_commit     | breaks no_stale_majority
// search VOTERS=3 TERMS=2 ENTRIES=1 CAMPAIGNS=2 LOSSES=1 GO=0 FAULT=takes_old_votes  | breaks no_stale_majority
// search VOTERS=5 TERMS=2 ENTRIES=0 CAMPAIGNS=1 LOSSES=1 GO=1 FAULT=asks_majority    | breaks no_stale_majority
// search VOTERS=5 TERMS=2 ENTRIES=0 CAMPAIGNS=1 LOSSES=2 GO=1 FAULT=trusts_term_zero | breaks no_stale_majority
// search VOTERS=3 TERMS=2 ENTRIES=1 CAMPAIGNS=1 LOSSES=1 GO=1 FAULT=has_no_floor     | breaks no_write_lost
// search VOTERS=3 TERMS=2 ENTRIES=1 CAMPAIGNS=2 LOSSES=1 GO=1 FAULT=ends_floor_early | breaks no_write_lost

#define PER_TERM 3
#define LED_AT_START BIT(1)
#include "checks.h"
#include "logs.h"

mtype = { takes_old_entry, skips_commit, takes_old_votes, asks_majority, trusts_term_zero, has_no_floor, ends_floor_early };
#define follower 0
#define candidate 1
#define leader 2

#define EVERYONE (BIT(VOTERS) - 1)

byte role[5] = { leader, follower, follower, follower, follower };
byte term[VOTERS] = 1;
short log[VOTERS];
// The votes on their way to each candidate.
byte votes[VOTERS];
byte holders[ALL_ENTRIES];

// Sets of members. Those that wait are silent in raft.
byte voted = EVERYONE, waiting, refilling;
// For a damaged member: the entries that were appended since its process began, and the least log for which it votes.
short fresh[VOTERS], least[VOTERS];
// For a poll: the voters that have answered, their highest term, and those that have ever answered with term 0.
byte asked[VOTERS], highest[VOTERS], emptied[VOTERS];

byte entries, campaigns, losses;
hidden byte i, behind;

#define me _pid
#define is_in_raft (!HAS(waiting, me))

inline check_terms() {
    behind = 0;
    for (i : 0 .. VOTERS - 1) { behind = behind | (led_terms >> (term[i] + 1) -> BIT(i) : 0) }
    promise(no_stale_majority, !IS_MAJORITY(behind & ~waiting, EVERYONE))
}

inline follow(new_term) {
    voted = (new_term > term[me] -> voted & ~BIT(me) : voted);
    votes[me] = (new_term > term[me] || role[me] == candidate -> 0 : votes[me]);
    term[me] = new_term;
    role[me] = follower
}

// The member has synced its log up to this entry, and tells the leader.
inline acknowledge(last) {
    for (i : FIRST_OF(term[me]) .. last) {
        holders[i] = (HAS(committed, i) -> 0 : holders[i] | BIT(me));
        if :: IS_MAJORITY(holders[i], EVERYONE) -> holders[i] = 0; commit(i) :: else fi
    }
    skip
}

inline append() {
    d_step {
        role[me] == leader && entries < ENTRIES && HAS_ROOM(log[me], term[me]);
        entries++;
        n = NEXT_OF(log[me], term[me]);
        tell("m%d appends entry %d\n", me, n);
        log[me] = log[me] | BIT(n);
        sent[term[me]] = log[me];
        for (i : 0 .. VOTERS - 1) { fresh[i] = fresh[i] | (HAS(waiting | refilling, i) -> BIT(n) : 0) }
        acknowledge(n);
        n = 0
    }
}

inline take(its_term, last) {
    d_step {
        HAS(sent[its_term], last) && (its_term > term[me] || role[me] != leader);
        tell("m%d takes the log of term %d up to entry %d\n", me, its_term, last);
        follow(its_term);
        log[me] = MERGED(log[me], UP_TO(sent[its_term], last));
        acknowledge(last)
    }
}

inline campaign() {
    d_step {
        is_in_raft && log[me] >= least[me] && term[me] < TERMS && campaigns < CAMPAIGNS;
        campaigns++;
        votes[me] = (role[me] == candidate -> 0 : votes[me]) | BIT(me);
        voted = voted | BIT(me);
        role[me] = candidate;
        term[me]++;
        tell("m%d campaigns in term %d\n", me, term[me])
    }
}

inline forget_campaign() {
    d_step {
        role[me] == candidate;
        tell("m%d loses power before it has synced its term\n", me);
        role[me] = follower;
        term[me]--;
        votes[me] = (planted(takes_old_votes) -> votes[me] : 0)
    }
}

inline grant(asker) {
    d_step {
        is_in_raft && role[asker] == candidate && log[asker] >= log[me] && log[asker] >= least[me] &&
            (term[asker] > term[me] || term[asker] == term[me] && !HAS(voted, me));
        tell("m%d votes for m%d\n", me, asker);
        landmark(votes_while_refilling, HAS(refilling, me));
        follow(term[asker]);
        voted = voted | BIT(me);
        votes[asker] = votes[asker] | BIT(me)
    }
}

inline win() {
    d_step {
        role[me] == candidate && IS_MAJORITY(votes[me], EVERYONE);
        tell("m%d leads term %d\n", me, term[me]);
        role[me] = leader;
        votes[me] = 0;
        begin_term(term[me], log[me]);
        check_terms()
    }
}

// The followers are alike, so the first loss strikes member 0 or 1, and the next one may also strike member 2.
inline lose_data() {
    d_step {
        losses < LOSSES && me <= losses + 1 && is_in_raft && !IS_MAJORITY(waiting | refilling | BIT(me), EVERYONE);
        losses++;
        tell("m%d loses its data\n", me);
        for (i : 0 .. VOTERS - 1) { landmark(forgets_vote, i != me && HAS(votes[i], me)) }
        landmark(forgets_committed, log[me] & committed);
        landmark(two_damaged, waiting);
        follow(0);
        waiting = waiting | BIT(me);
        refilling = refilling & ~BIT(me);
        log[me] = 0;
        least[me] = 0;
        fresh[me] = (planted(takes_old_entry) -> committed : 0)
    }
}

#define is_newly_emptied(id) (term[id] == 0 && !HAS(emptied[me], id) && !planted(trusts_term_zero))

inline ask_term(voter) {
    d_step {
        GO && !is_in_raft && voter != me && (!HAS(asked[me], voter) || is_newly_emptied(voter));
        tell("m%d tells m%d its term\n", voter, me);
        if
        :: is_newly_emptied(voter) -> emptied[me] = emptied[me] | BIT(voter); asked[me] = 0; highest[me] = 0
        :: else
        fi;
        asked[me] = asked[me] | BIT(voter);
        highest[me] = (term[voter] > highest[me] -> term[voter] : highest[me])
    }
}

#define has_barrier(entry) (!GO && HAS(fresh[me], entry) && (HAS(committed, entry) || planted(skips_commit)))
#define has_all_terms (asked[me] == EVERYONE - BIT(me) || planted(asks_majority) && IS_MAJORITY(asked[me], EVERYONE))

inline admit(has_proof, its_term, least_log) {
    d_step {
        has_proof;
        tell("m%d is admitted in term %d\n", me, its_term);
        term[me] = its_term;
        voted = voted | BIT(me);
        least[me] = (planted(has_no_floor) -> 0 : least_log);
        waiting = waiting & ~BIT(me);
        landmark(admitted_beside_damaged, waiting & emptied[me]);
        landmark(two_admitted, refilling & emptied[me]);
        refilling = refilling | BIT(me);
        fresh[me] = 0;
        asked[me] = 0;
        highest[me] = 0;
        emptied[me] = 0;
        check_terms()
    }
}

// The member may have applied its own proposal before it has synced it, so that entry need not be in its log.
inline end_refill() {
    d_step {
        HAS(refilling, me) && committed & (planted(ends_floor_early) -> committed : fresh[me]);
        tell("m%d ends its repair\n", me);
        landmark(repaired, true);
        refilling = refilling & ~BIT(me);
        fresh[me] = 0;
        least[me] = 0
    }
}

active [VOTERS] proctype member() {
    // The arguments of a step.
    byte t, n;
    do
    :: append()
    :: campaign()
    :: forget_campaign()
    :: win()
    :: lose_data()
    :: end_refill()
    :: atomic {
        select (n : 0 .. VOTERS - 1);
        if :: grant(n) :: ask_term(n) :: else fi;
        n = 0
    }
    :: atomic {
        is_in_raft;
        select (t : term[me] .. TERMS);
        select (n : 0 .. NEXT_OF(sent[t], t) - 1);
        if :: take(t, n) :: else fi;
        t = 0;
        n = 0
    }
    :: atomic {
        !is_in_raft;
        select (n : 0 .. ALL_ENTRIES - 1);
        t = TERM_OF(n);
        if
        :: admit(has_barrier(n), t, BIT(n))
        :: admit(has_all_terms && HAS(led_terms, t) && t >= highest[me], t, BIT(FIRST_OF(t + 1)))
        :: else
        fi;
        t = 0;
        n = 0
    }
    od
}
