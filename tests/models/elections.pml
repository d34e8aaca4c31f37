// Votes that are requested before the sync, and commits before the leader's own sync, with power loss: one leader in a
// term, and no acknowledged write lost.
//
// Stands for:
//   core/member/src/raft/node.rs            take_ready needs_durability is_term_durable persisted
//   core/member/src/raft/node/election.rs   peer_died gives_way_to
//   core/member/src/raft/node/votes.rs      is_syncing_own_vote count_early_votes ignores_votes
//   core/member/src/raft/node/slow_log.rs   early_entry
//
// VOTERS members go through TERMS terms, with CAMPAIGNS campaigns and CUTS power cuts in all. Messages are lost, repeated
// and delayed without limit. A cut may keep new entries without the term and vote behind them. A write is acknowledged as soon as
// a majority has it, whether or not the member that answers has synced it.
//
// A member may campaign or give way at any time, and no leader's lease holds back a vote. That includes every outcome of
// pre-votes and of a quick succession. A vote counts also for a later process of its candidate, as one of Go etcd does.
// The searches have too few terms for figure 8 of the Raft paper, so they do not check how entries of earlier terms commit.
//
// search VOTERS=3 TERMS=2 CAMPAIGNS=3 CUTS=1 | reaches early_vote vote_for_earlier_process leader_loses_answered_write
// search VOTERS=1 TERMS=3 CAMPAIGNS=5 CUTS=3 | reaches unsynced_leader
// search VOTERS=3 TERMS=1 CAMPAIGNS=2 CUTS=1 FAULT=answers_before_sync  | breaks one_leader
// search VOTERS=3 TERMS=1 CAMPAIGNS=2 CUTS=0 FAULT=takes_vote_back      | breaks one_leader
// search VOTERS=3 TERMS=1 CAMPAIGNS=2 CUTS=1 FAULT=counts_early_votes   | breaks one_leader
// search VOTERS=1 TERMS=1 CAMPAIGNS=2 CUTS=1 FAULT=sends_before_sync    | breaks one_leader
// search VOTERS=3 TERMS=2 CAMPAIGNS=3 CUTS=1 FAULT=names_unsynced_log   | breaks no_write_lost
// search VOTERS=3 TERMS=2 CAMPAIGNS=2 CUTS=1 FAULT=counts_unsynced_copy | breaks no_write_lost

#define PER_TERM 1
#include "checks.h"
#include "logs.h"

mtype = { answers_before_sync, takes_vote_back, counts_early_votes, sends_before_sync, names_unsynced_log, counts_unsynced_copy };
// A `winner` has its majority, but its messages still wait for the disk.
mtype = { follower, candidate, winner, leader };

#define EVERYONE (BIT(VOTERS) - 1)
// The place of a member's campaign in a term.
#define BALLOT(member, term) ((member) * TERMS + (term) - 1)

// Messages. A request is the best log that the candidate has named, plus 1.
byte request[VOTERS * TERMS], votes[VOTERS * TERMS];
byte holders[ALL_ENTRIES];
byte campaigns, cuts;

#define me _pid
#define is_vote_durable (disk_term == term && disk_vote == vote)
#define own_ballot BALLOT(me, term)

inline follow(new_term) {
    vote = (new_term > term -> 0 : vote);
    term = new_term;
    role = follower
}

inline ask_for_votes() {
    request[own_ballot] = (request[own_ballot] > log -> request[own_ballot] : log + 1)
}

inline answer_candidate() {
    if
    :: vote && vote != me + 1 -> votes[BALLOT(vote - 1, term)] = votes[BALLOT(vote - 1, term)] | BIT(me)
    :: else
    fi
}

// Acknowledges the entry of the current term, or counts the leader's own copy.
inline acknowledge() {
    if
    :: HAS(log, FIRST_OF(term)) ->
        holders[FIRST_OF(term)] = holders[FIRST_OF(term)] | BIT(me);
        if :: IS_MAJORITY(holders[FIRST_OF(term)], EVERYONE) -> commit(FIRST_OF(term)) :: else fi
    :: else
    fi
}

inline lead() {
    tell("m%d leads term %d\n", me, term);
    role = leader;
    begin_term(term, log);
    if :: planted(counts_unsynced_copy) -> acknowledge() :: else fi
}

inline campaign() {
    d_step {
        role != leader && role != winner && term < TERMS && campaigns < CAMPAIGNS;
        campaigns++;
        term++;
        tell("m%d campaigns in term %d\n", me, term);
        role = candidate;
        vote = me + 1;
        landmark(vote_for_earlier_process, votes[own_ballot]);
        if :: disk_log == log || planted(names_unsynced_log) -> ask_for_votes() :: else fi
    }
}

inline grant(asker, its_term) {
    d_step {
        asker != me && request[BALLOT(asker, its_term)] > log && (its_term > term || vote == 0);
        tell("m%d votes for m%d in term %d\n", me, asker, its_term);
        follow(its_term);
        vote = asker + 1;
        if :: planted(answers_before_sync) -> answer_candidate() :: else fi
    }
}

// A sole voter wins inside the raft crate, before any sync.
inline win() {
    d_step {
        role == candidate && IS_MAJORITY(votes[own_ballot] | BIT(me), EVERYONE) && disk_log == log &&
            (is_vote_durable || VOTERS == 1 || planted(counts_early_votes));
        role = winner;
        log = log | BIT(FIRST_OF(term));
        landmark(unsynced_leader, !is_vote_durable);
        if :: is_vote_durable || planted(sends_before_sync) || planted(counts_early_votes) -> lead() :: else fi
    }
}

inline take(its_term, entry) {
    d_step {
        HAS(sent[its_term], entry) && (its_term > term || role != leader);
        tell("m%d takes the log of term %d up to entry %d\n", me, its_term, entry);
        follow(its_term);
        log = MERGED(log, UP_TO(sent[its_term], entry))
    }
}

// Also releases the messages that have waited.
inline sync() {
    d_step {
        !is_vote_durable || disk_log != log;
        tell("m%d syncs\n", me);
        landmark(early_vote, role == candidate && votes[own_ballot]);
        disk_term = term;
        disk_vote = vote;
        disk_log = log;
        if
        :: role == candidate -> ask_for_votes()
        :: role == winner -> lead()
        :: else
        fi;
        answer_candidate();
        if :: HAS(led_terms, term) -> acknowledge() :: else fi
    }
}

inline lose_power(keeps_entries) {
    d_step {
        cuts < CUTS;
        cuts++;
        tell("m%d loses power; keeps its new entries: %d\n", me, keeps_entries);
        disk_log = (keeps_entries -> log : disk_log);
        landmark(leader_loses_answered_write, role == leader && committed & log & ~disk_log);
        role = follower;
        term = disk_term;
        vote = disk_vote;
        log = disk_log
    }
}

active [VOTERS] proctype member() {
    mtype role = follower;
    // A vote is a member's number plus 1.
    byte term, vote, log;
    byte disk_term, disk_vote, disk_log;
    // The arguments of a step.
    byte t;
    do
    :: campaign()
    :: win()
    :: sync()
    :: lose_power(false)
    :: lose_power(true)
    :: d_step {
        role != winner;
        tell("m%d gives way, or forgets its leader\n", me);
        role = follower;
        vote = (planted(takes_vote_back) -> 0 : vote)
    }
    :: atomic {
        select (t : (term > 0 -> term : 1) .. TERMS);
        if
        :: grant((me + 1) % VOTERS, t)
        :: grant((me + 2) % VOTERS, t)
        :: take(t, 0)
        :: take(t, 1)
        :: take(t, 2)
        :: skip
        fi;
        t = 0
    }
    od
}
