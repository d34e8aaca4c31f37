// Reads and lease renewals across changes of leader and of members. A read sees every entry that was committed before it
// began. A renewal succeeds only if no later leader had been elected when it began, since such a leader counts the TTL from then.
//
// The exception is a renewal that a Go follower forwards, which the leader answers at once. The search with GO_FOLLOWER shows
// that this breaks the promise, as a Go leader does. Only time protects such a lease: see take_over_leases.
// A renewal also extends its lease on arrival. That answers nothing, so it is left out.
//
// Stands for:
//   core/member/src/raft/node/reads.rs       confirm_read is_majority_with accept_read_index
//   core/member/src/member/confirmation.rs   is_confirmed_by awaits_confirmation awaits_catch_up
//   core/member/src/raft/node.rs             leads_alone leads_as_removed mistakes_itself_for_sole_voter
//   core/member/src/restart.rs               implied_commit
//   core/api/src/lease.rs                    on_forwarded_renewals on_forwarded_time_to_live
//
// Member 0 of MEMBERS leads term 1 of TERMS, and the leaders append ENTRIES entries in all. The voters change from the set V0
// to V1 and then V2, each written as bits; a member that is no voter is a learner or was removed. Each member applies a change when it likes.
// One request begins at any time, for any leader, and may come through any member.
// So the sharing and numbering of read rounds, and batches of renewals, are not checked.
// An election is one step, since a read gains nothing from a vote that is cast earlier. Clocks and a lease's expiry are left out.
//
// search MEMBERS=3 TERMS=3 ENTRIES=3 V0=7 V1=7 V2=7    | reaches by_follower by_round by_deposed_leader
// search MEMBERS=4 TERMS=2 ENTRIES=3 V0=7 V1=3 V2=11   | reaches by_follower by_round during_change after_both_changes
// search MEMBERS=3 TERMS=2 ENTRIES=3 V0=7 V1=6 V2=2    | reaches by_sole_voter by_removed_leader after_both_changes
// search MEMBERS=3 TERMS=2 ENTRIES=3 V0=1 V1=3 V2=7    | reaches by_sole_voter by_follower after_both_changes
// search MEMBERS=5 TERMS=2 ENTRIES=2 V0=7 V1=15 V2=31  | reaches by_follower by_round after_both_changes
// search MEMBERS=5 TERMS=2 ENTRIES=1 V0=31 V1=31 V2=31 | reaches by_round
// search MEMBERS=3 TERMS=2 ENTRIES=2 V0=7 V1=7 V2=7 FAULT=ignores_term        | breaks read_is_fresh
// search MEMBERS=3 TERMS=2 ENTRIES=1 V0=7 V1=7 V2=7 FAULT=ignores_named_term  | breaks renewal_holds
// search MEMBERS=3 TERMS=2 ENTRIES=1 V0=7 V1=7 V2=7 FAULT=reads_before_commit | breaks read_is_fresh
// search MEMBERS=4 TERMS=2 ENTRIES=1 V0=7 V1=7 V2=7 FAULT=counts_learner      | breaks renewal_holds
// search MEMBERS=2 TERMS=2 ENTRIES=1 V0=3 V1=2 V2=2 FAULT=ignores_own_removal | breaks renewal_holds
// search MEMBERS=5 TERMS=2 ENTRIES=2 V0=7 V1=15 V2=31 FAULT=forgets_commit    | breaks renewal_holds
// search MEMBERS=5 TERMS=2 ENTRIES=1 V0=31 V1=31 V2=31 FAULT=reuses_name      | breaks renewal_holds
// search MEMBERS=3 TERMS=2 ENTRIES=1 V0=7 V1=7 V2=7 GO_FOLLOWER=1             | breaks renewal_holds

#ifndef GO_FOLLOWER
#define GO_FOLLOWER 0
#endif

#define PER_TERM 3
#define LED_AT_START BIT(1)
#include "checks.h"
#include "logs.h"

mtype = { ignores_term, ignores_named_term, reads_before_commit, counts_learner, ignores_own_removal, forgets_commit, reuses_name };
mtype = { unborn, on_its_way, in_round };

#define VOTERS_AFTER(count) ((count) == 0 -> V0 : ((count) == 1 -> V1 : V2))
#define CHANGES_IN(entries) (COUNT((entries) & changes) + COUNT(((entries) & changes) >> 5))

byte term[MEMBERS] = 1;
short log[MEMBERS];
// The number of changes that each leader has applied.
byte applied[MEMBERS];
byte leaders = BIT(0);
// The entries that change the voters, and those that are committed or before a committed one.
short changes, decided;
byte holders[ALL_ENTRIES];
byte entries;

// The request: the term whose leader gets it, what it must not miss, and the commit index at the start of its heartbeats.
mtype request = unborn;
byte asked_term, due_terms;
short due_entries, round_index;
// The members that were in no later term when the request began. Only they can respond to its heartbeats, or name that term.
byte witnesses;

hidden byte i, supporters;
hidden short read_index;

#define me _pid
#define leads HAS(leaders, me)
#define is_asked (leads && term[me] == asked_term)
#define voters VOTERS_AFTER(applied[me])
// A leader's commit index, as the entries that were committed in their terms.
#define own_commit (committed & OF_TERM(term[me]) -> committed & BEFORE(term[me] + 1) : 0)
#define may_read (leads && (own_commit || planted(reads_before_commit)))
#define leads_alone (leads && COUNT(voters) == 1 && (HAS(voters, me) || planted(ignores_own_removal)))
#define is_majority_with(peer) (may_read && peer != me && HAS(voters, me) && \
    (IS_MAJORITY(BIT(me) | BIT(peer), voters) || planted(counts_learner)))

inline acknowledge(last) {
    for (i : FIRST_OF(term[me]) .. last) { holders[i] = (HAS(committed, i) -> 0 : holders[i] | BIT(me)) }
    skip
}

// A change needs all earlier ones, and an entry of this term or none before it, to be applied.
inline append(is_change) {
    d_step {
        leads && HAS(voters, me) && entries < ENTRIES && HAS_ROOM(log[me], term[me]) && (!is_change ||
            voters != VOTERS_AFTER(applied[me] + 1) && applied[me] == CHANGES_IN(log[me]) && (own_commit || term[me] == 1));
        entries++;
        n = NEXT_OF(log[me], term[me]);
        tell("m%d appends entry %d; a change: %d\n", me, n, is_change);
        changes = changes | is_change << n;
        log[me] = log[me] | BIT(n);
        sent[term[me]] = log[me];
        acknowledge(n);
        n = 0
    }
}

inline take(its_term, last) {
    d_step {
        HAS(sent[its_term], last) && (its_term > term[me] || !leads);
        tell("m%d takes the log of term %d up to entry %d\n", me, its_term, last);
        term[me] = its_term;
        leaders = leaders & ~BIT(me);
        applied[me] = 0;
        log[me] = MERGED(log[me], UP_TO(sent[its_term], last));
        acknowledge(last)
    }
}

// A member knows that all but the last change in its log are committed, and campaigns only when it has applied those.
#define applied_min (CHANGES_IN(log[me]) == 0 || planted(forgets_commit) -> 0 : CHANGES_IN(log[me]) - 1)

inline win(known, electors) {
    d_step {
        supporters = 0;
        for (i : 0 .. MEMBERS - 1) { supporters = supporters | (log[i] <= log[me]) << i }
        if
        :: HAS(electors, me) && INCLUDES(supporters & VOTERS_AFTER(known), electors) && IS_MAJORITY(electors, VOTERS_AFTER(known)) ->
            for (i : 0 .. MEMBERS - 1) {
                term[i] = (HAS(electors, i) -> COUNT(led_terms) + 1 : term[i]);
                applied[i] = (HAS(electors, i) -> 0 : applied[i])
            }
            tell("m%d has applied %d changes, and wins term %d with the set %d\n", me, known, term[me], electors);
            applied[me] = known;
            leaders = leaders & ~electors | BIT(me);
            begin_term(term[me], log[me])
        :: else
        fi
    }
}

inline answer_read(index) {
    promise(read_is_fresh, INCLUDES(index, due_entries));
    landmark(by_deposed_leader, COUNT(led_terms) > term[me]);
    landmark(during_change, applied[me] < CHANGES_IN(decided));
    landmark(after_both_changes, applied[me] == 2)
}

inline renew() {
    promise(renewal_holds, due_terms <= term[me])
}

// These answers change nothing, so the request stays for every later time at which it could arrive. A follower ignores a
// read index of an earlier term. Terms only rise, so a delay of the response would let it take no further one.
inline answer_without_heartbeats() {
    d_step {
        request == on_its_way && is_asked;
        tell("m%d tries to answer without heartbeats\n", me);
        read_index = own_commit;
        landmark(by_sole_voter, leads_alone);
        for (i : 0 .. MEMBERS - 1) {
            landmark(by_follower, is_majority_with(i) && !leads_alone && term[i] == term[me]);
            if
            :: GO_FOLLOWER && i != me && HAS(voters, i) -> renew()
            :: leads_alone || is_majority_with(i) && (HAS(witnesses, i) || planted(ignores_named_term)) -> renew()
            :: else
            fi;
            if
            :: may_read && (leads_alone || is_majority_with(i)) && (term[i] <= term[me] || planted(ignores_term)) ->
                answer_read(read_index)
            :: else
            fi
        }
        skip
    }
}

// If a Go follower repeats an earlier read, a majority for that name also answers the request. Every voter may have
// responded to that name long ago, unless the leader makes each name unique.
inline end_round() {
    d_step {
        request == in_round && is_asked && (IS_MAJORITY(witnesses, voters) || planted(reuses_name));
        tell("m%d has the responses of a majority\n", me);
        landmark(by_round, true);
        landmark(by_removed_leader, !HAS(voters, me));
        answer_read(round_index);
        renew()
    }
}

active [MEMBERS] proctype member() {
    // The arguments of a step.
    byte t, n;
    do
    :: append(false)
    :: append(true)
    :: atomic {
        select (t : term[me] .. COUNT(led_terms));
        select (n : 0 .. NEXT_OF(sent[t], t) - 1);
        if
        :: take(t, n)
        :: d_step {
            leads && HAS(voters, me) && TERM_OF(n) == term[me] && IS_MAJORITY(holders[n], voters);
            holders[n] = 0;
            decided = decided | UP_TO(log[me], n);
            commit(n)
        }
        :: else
        fi;
        t = 0;
        n = 0
    }
    :: atomic {
        !HAS(led_terms, TERMS);
        select (t : applied_min .. CHANGES_IN(log[me] & decided));
        select (n : BIT(me) .. VOTERS_AFTER(t));
        win(t, n);
        t = 0;
        n = 0
    }
    :: d_step {
        leads && applied[me] < CHANGES_IN(log[me] & decided);
        applied[me]++;
        tell("m%d applies change %d\n", me, applied[me])
    }
    :: d_step {
        request == unborn && leads;
        tell("a request for m%d begins\n", me);
        request = on_its_way;
        asked_term = term[me];
        due_entries = committed;
        due_terms = COUNT(led_terms);
        for (i : 0 .. MEMBERS - 1) { witnesses = witnesses | (term[i] <= term[me]) << i }
        skip
    }
    :: d_step {
        request == on_its_way && is_asked && may_read;
        tell("m%d sends heartbeats\n", me);
        request = in_round;
        round_index = own_commit
    }
    :: answer_without_heartbeats()
    :: end_round()
    od
}
