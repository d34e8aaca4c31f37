// Proposing again after a change of leader: a write happens at most once, and a repeat overtakes no later write.
//
// Stands for:
//   core/member/src/consensus/in_flight.rs   keep observe has_earlier_than discard_oldest
//   core/member/src/consensus/proposals.rs   submit can_tag observe step_forwarded is_misdirected
//   core/member/src/consensus.rs             may_propose
//
// One member makes WRITES writes during TERMS terms. Each term's leader is Quorate or Go etcd, and may be that member.
// Raft is taken as correct: a new leader's log is a prefix of an earlier leader's that has every committed entry, and a deposed
// leader still appends. A proposal may be lost, or delayed past any election. Copies are discarded, and snapshots hide
// entries, at any time. The member's belief that a leader honors tags may be wrong. A restart only discards all copies.
//
// search WRITES=2 TERMS=3 | reaches repeat_committed repeated_twice late_proposal_dropped
// search WRITES=1 TERMS=2 FAULT=ignores_tag         | breaks at_most_once
// search WRITES=1 TERMS=3 FAULT=sends_tag_to_go     | breaks at_most_once
// search WRITES=1 TERMS=2 FAULT=keeps_untagged      | breaks at_most_once
// search WRITES=1 TERMS=2 FAULT=repeats_at_new_term | breaks at_most_once
// search WRITES=1 TERMS=2 FAULT=trusts_snapshot     | breaks at_most_once
// search WRITES=2 TERMS=2 FAULT=keeps_overtaken     | breaks repeat_keeps_order

#include "checks.h"

mtype = { ignores_tag, sends_tag_to_go, keeps_untagged, repeats_at_new_term, trusts_snapshot, keeps_overtaken };

// A set of writes has bit w for write w. Write 0 is the empty entry with which a term begins.
#define BIT(write) (1 << (write))
#define OLDEST(writes) ((writes) & -(writes))
#define ENTRY(term, write) ((term) * 8 + (write))
#define TERM_OF(entry) ((entry) / 8)
#define WRITE_OF(entry) ((entry) % 8)
#define LENGTH (TERMS * (WRITES + 1))

typedef Leader {
    byte log[LENGTH];
    byte length;
    bool is_go;
    // The proposals on their way to this leader. A tag names its term.
    byte tagged, untagged
};
Leader leader[TERMS + 1];
byte newest;
// The number of committed entries. They begin the newest leader's log.
byte committed;

// The proposing member.
byte term, observed;
byte queue = BIT(WRITES + 1) - 2;
byte copies, copies_term;

// For the promises.
byte applied, repeated;

hidden byte i, entry, w;
// The arguments of a step.
byte t, n;

inline append(to, what) {
    leader[to].log[leader[to].length] = ENTRY(to, what);
    leader[to].length++
}

inline put_back() {
    landmark(repeated_twice, copies & repeated);
    repeated = repeated | copies;
    queue = queue | copies;
    copies = 0
}

// The new leader has the first n entries of the leader of term t.
inline elect(go) {
    d_step {
        newest < TERMS && committed <= n && n <= leader[t].length &&
            (committed == 0 || leader[t].log[committed - 1] == leader[newest].log[committed - 1]);
        newest++;
        tell("term %d begins with %d entries of term %d; Go: %d\n", newest, n, t, go);
        for (i : 1 .. n) { leader[newest].log[i - 1] = leader[t].log[i - 1] }
        leader[newest].length = n;
        leader[newest].is_go = go;
        append(newest, 0)
    }
}

inline submit(is_tagged) {
    d_step {
        term > 0 && queue && !(copies && copies_term < term);
        w = 1;
        do :: queue & BIT(w) -> break :: else -> w++ od;
        tell("write %d is proposed in term %d; tagged: %d\n", w, term, is_tagged);
        queue = queue & ~BIT(w);
        if
        :: is_tagged -> leader[term].tagged = leader[term].tagged | BIT(w)
        :: else -> leader[term].untagged = leader[term].untagged | BIT(w)
        fi;
        copies = (is_tagged || planted(keeps_untagged) -> copies | BIT(w) : 0);
        copies_term = term
    }
}

// Write n reaches the process that has led term t. That process now leads, or forwards to, term `now`.
inline arrive(now) {
    d_step {
        n <= WRITES && (leader[t].tagged | leader[t].untagged) & BIT(n);
        tell("write %d of term %d arrives in term %d\n", n, t, now);
        if
        :: leader[t].untagged & BIT(n) ||
            leader[t].is_go && planted(sends_tag_to_go) ||
            !leader[t].is_go && (now == t || planted(ignores_tag)) -> append(now, n)
        :: else -> landmark(late_proposal_dropped, now > t && repeated & BIT(n))
        fi;
        leader[t].tagged = leader[t].tagged & ~BIT(n);
        leader[t].untagged = leader[t].untagged & ~BIT(n)
    }
}

inline commit() {
    d_step {
        committed < leader[newest].length;
        w = WRITE_OF(leader[newest].log[committed]);
        committed++;
        tell("entry %d is committed: write %d\n", committed, w);
        promise(at_most_once, w == 0 || !(applied & BIT(w)));
        landmark(repeat_committed, repeated & BIT(w));
        applied = applied | BIT(w)
    }
}

inline observe() {
    d_step {
        observed < committed && TERM_OF(leader[newest].log[observed]) <= term;
        entry = leader[newest].log[observed];
        observed++;
        tell("the member sees entry %d\n", observed);
        if
        :: TERM_OF(entry) > copies_term ->
            promise(repeat_keeps_order, copies == 0 || applied < 2 * OLDEST(copies));
            put_back()
        :: else ->
            w = WRITE_OF(entry);
            copies = copies & ~(planted(keeps_overtaken) -> BIT(w) : BIT(w + 1) - 1)
        fi
    }
}

active proctype cluster() {
    do
    :: atomic {
        select (t : 0 .. newest);
        select (n : 0 .. (leader[t].length > WRITES -> leader[t].length : WRITES));
        if
        :: elect(false)
        :: elect(true)
        :: arrive(t)
        :: arrive(newest)
        :: skip
        fi;
        t = 0;
        n = 0
    }
    :: submit(true)
    :: submit(false)
    :: commit()
    :: observe()
    :: d_step {
        term < newest;
        term++;
        tell("the member enters term %d\n", term);
        if :: planted(repeats_at_new_term) -> put_back() :: else fi
    }
    :: d_step {
        copies;
        tell("the oldest copy is discarded\n");
        copies = copies - OLDEST(copies)
    }
    :: d_step {
        observed < committed;
        observed++;
        tell("a snapshot hides entry %d\n", observed);
        copies = (planted(trusts_snapshot) -> copies : 0)
    }
    od
}
