// Applying before the member's own sync, while new leaders replace its entries: after any power cut, the log has every
// entry that the database has, and every committed entry that the member has acknowledged.
//
// Stands for:
//   core/member/src/raft/node/slow_log.rs   early_entry persisted_index
//   core/member/src/raft/node.rs            persisted take_ready needs_durability
//   core/member/src/member/batches.rs       release_batches
//
// One follower has up to JOBS writes to its log in flight. The other members are correct, and so many that they elect
// and commit without it, through TERMS terms of PER_TERM entries. Writes reach the disk in order, entry by entry, and the
// member hears of a sync later. Every state is checked as if the power failed in it. Snapshots are left out.
//
// search TERMS=3 PER_TERM=2 JOBS=3 | reaches applied_early batch_waits replaces_unsynced
// search TERMS=1 PER_TERM=1 JOBS=1 FAULT=commits_batch_early | breaks log_has_database
// search TERMS=3 PER_TERM=1 JOBS=3 FAULT=rejects_at_once     | breaks log_has_database
// search TERMS=2 PER_TERM=1 JOBS=2 FAULT=applies_uncommitted | breaks applies_only_committed
// search TERMS=1 PER_TERM=1 JOBS=2 FAULT=repeats_ack_at_once | breaks log_has_acknowledged

#include "checks.h"
#include "logs.h"

mtype = { commits_batch_early, rejects_at_once, applies_uncommitted, repeats_ack_at_once };

#define FIRST(entries) ((entries) & -(entries))

// The cluster. `decided` has the committed entries and those before them.
byte newest, decided;
// The latest term whose leader has a rejection from the member. Only that makes it send entries of earlier terms.
byte rejected_term;

// The member. All but the term are logs.
byte term, log, persisted, applied, database, acknowledged, disk;

typedef Job {
    // The log after this write, and the acknowledgement and the term of the rejection that wait for it.
    byte result, held, held_rejection
};
Job job[JOBS + 1];
byte jobs, jobs_written;

hidden byte i, prefix;
// The arguments of a step.
byte t, e;

inline check() {
    promise(applies_only_committed, INCLUDES(decided, applied));
    promise(log_has_database, INCLUDES(disk, database));
    promise(log_has_acknowledged, INCLUDES(disk, acknowledged & committed))
}

inline elect(first_log) {
    d_step {
        newest < TERMS && INCLUDES(first_log, decided);
        newest++;
        tell("term %d begins with the log %d\n", newest, first_log);
        begin_term(newest, first_log)
    }
}

// An append of the leader of term t, up to entry e. A leader counts only copies of its own term's entries.
inline take() {
    d_step {
        t >= term && HAS(sent[t], e) && jobs < JOBS && (rejected_term == t || INCLUDES(log, sent[t] & BEFORE(t)));
        tell("the member takes the log of term %d up to entry %d\n", t, e);
        term = t;
        prefix = UP_TO(sent[t], e);
        if
        :: !INCLUDES(log, prefix) ->
            landmark(replaces_unsynced, jobs > 0 && !INCLUDES(prefix, log));
            job[jobs].result = prefix;
            job[jobs].held = prefix & OF_TERM(t);
            jobs++;
            log = prefix;
            persisted = persisted & log
        :: INCLUDES(log, prefix) && jobs > 0 && !planted(repeats_ack_at_once) ->
            job[jobs - 1].held = job[jobs - 1].held | prefix & OF_TERM(t)
        :: else -> acknowledged = acknowledged | prefix & OF_TERM(t)
        fi;
        check()
    }
}

inline reject() {
    d_step {
        t >= term && !INCLUDES(log, sent[t] & BEFORE(t));
        tell("the member rejects an append of term %d\n", t);
        term = t;
        if
        :: jobs > 0 && !planted(rejects_at_once) -> job[jobs - 1].held_rejection = t
        :: else -> rejected_term = t
        fi
    }
}

inline write_entry() {
    d_step {
        jobs_written < jobs;
        disk = disk & job[jobs_written].result;
        disk = disk | FIRST(job[jobs_written].result & ~disk);
        tell("the disk has the log %d\n", disk);
        jobs_written = jobs_written + (disk == job[jobs_written].result);
        check()
    }
}

// The raft crate takes a job's last entry as durable if the log in memory has an entry of that index and term.
inline hear_of_sync() {
    d_step {
        jobs_written > 0;
        tell("the member hears that the log %d is synced\n", job[0].result);
        prefix = job[0].result;
        acknowledged = acknowledged | job[0].held;
        rejected_term = (job[0].held_rejection -> job[0].held_rejection : rejected_term);
        for (i : 1 .. jobs) {
            job[i - 1].result = job[i].result;
            job[i - 1].held = job[i].held;
            job[i - 1].held_rejection = job[i].held_rejection
        }
        jobs--;
        jobs_written--;
        persisted = (INCLUDES(log, prefix) -> persisted | prefix : persisted);
        check()
    }
}

// The member learns of a commit from the leader that has made it, or from a later one.
inline apply() {
    d_step {
        log != applied && (FIRST(log & ~applied) <= (committed & BEFORE(term + 1)) &&
            FIRST(log & ~applied) & sent[term] & decided || planted(applies_uncommitted));
        applied = applied | FIRST(log & ~applied);
        tell("the member has applied the log %d\n", applied);
        landmark(applied_early, !INCLUDES(disk, applied));
        landmark(batch_waits, INCLUDES(disk, applied) && !INCLUDES(persisted, applied));
        check()
    }
}

active proctype cluster() {
    do
    :: elect(0)
    :: atomic {
        newest > 0;
        select (t : 1 .. newest);
        select (e : 0 .. FIRST_OF(t + 1) - 1);
        if
        :: elect(UP_TO(sent[t], e))
        :: take()
        :: reject()
        :: skip
        fi;
        t = 0;
        e = 0
    }
    :: d_step {
        newest > 0 && HAS_ROOM(sent[newest], newest);
        sent[newest] = sent[newest] | BIT(NEXT_OF(sent[newest], newest))
    }
    :: d_step {
        newest > 0 && sent[newest] & OF_TERM(newest);
        commit(NEXT_OF(sent[newest], newest) - 1);
        decided = sent[newest];
        check()
    }
    :: write_entry()
    :: hear_of_sync()
    :: apply()
    :: d_step {
        database = (planted(commits_batch_early) -> applied : applied & persisted);
        tell("the database has the log %d\n", database);
        check()
    }
    od
}
