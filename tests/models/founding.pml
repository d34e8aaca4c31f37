// Founding under `auto`: no second cluster commits an entry while a disk has an entry of the first, and no ID is used twice.
//
// Stands for:
//   core/auto/src/newcomer.rs                turn decide renew_identity
//   core/auto/src/newcomer/founding.rs       started_plan listed_reports advance check_accounted
//   core/auto/src/protocol.rs                founders member_id
//   core/auto/src/old_data.rs                set_aside
//   core/start/src/rows.rs                   without_member_under_auto
//   core/start/src/opening.rs                finish
//   core/auto/src/autopilot/host_poller.rs   evaluate may_elect
//   core/auto/src/autopilot.rs               is_unused
//
// Hosts at ADDRESSES addresses make PLANS plans for SIZE voters, and lose LOSSES disks or logs. Each address gets a new host,
// with a new nonce, at most once. The model allows more than the code: a host may choose any higher ballot, and act on an
// answer of any age. So a round needs no state, and a restart, which discards only the round, needs no step. Any answer may
// be lost. Raft is taken as correct. All hosts have the same size and token, and no disk is copied or moves to another address.
//
// Safety rests on one of two assumptions. The last row shows that it ends without them.
//   LISTS=complete      Every list has every address.
//   LISTS=overlapping   Lists differ and change at any time, but any two plans share a host.
// A newcomer that has seen a cluster founds no other. The exception is a late founder of that cluster, which forgets what it
// has seen when it gives up. ALL_WITNESSES drops that exception. Later changes of membership are left out.
//
// search SIZE=3 ADDRESSES=3 PLANS=2 LOSSES=3 LISTS=complete    | reaches gave_up start_interrupted founded_after_total_loss
// search SIZE=3 ADDRESSES=4 PLANS=2 LOSSES=2 LISTS=complete    | reaches gave_up founded_after_total_loss
// search SIZE=3 ADDRESSES=4 PLANS=3 LOSSES=0 LISTS=overlapping | reaches two_plans_started followed_earlier_plan gave_up
// search SIZE=3 ADDRESSES=4 PLANS=2 LOSSES=1 LISTS=overlapping | reaches waits_for_founders
// search SIZE=3 ADDRESSES=5 PLANS=2 LOSSES=0 LISTS=overlapping | reaches two_plans_started waits_for_founders
// search SIZE=5 ADDRESSES=6 PLANS=2 LOSSES=0 LISTS=overlapping | reaches two_plans_started followed_earlier_plan
// search SIZE=3 ADDRESSES=4 PLANS=2 LOSSES=0 LISTS=overlapping FAULT=starts_on_majority  | breaks one_cluster
// search SIZE=3 ADDRESSES=4 PLANS=2 LOSSES=0 LISTS=overlapping FAULT=follows_any_plan    | breaks one_cluster
// search SIZE=3 ADDRESSES=5 PLANS=2 LOSSES=0 LISTS=overlapping FAULT=skips_accounting    | breaks one_cluster
// search SIZE=3 ADDRESSES=4 PLANS=2 LOSSES=0 LISTS=overlapping FAULT=skips_ticket_sync   | breaks one_cluster
// search SIZE=3 ADDRESSES=3 PLANS=2 LOSSES=2 LISTS=complete FAULT=ignores_joins_only     | breaks witness_never_founds
// search SIZE=3 ADDRESSES=3 PLANS=2 LOSSES=2 LISTS=complete FAULT=gives_up_used_log      | breaks one_cluster
// search SIZE=3 ADDRESSES=3 PLANS=1 LOSSES=1 LISTS=complete FAULT=keeps_ticket           | breaks id_used_once
// search SIZE=3 ADDRESSES=3 PLANS=2 LOSSES=2 LISTS=complete ALL_WITNESSES                | breaks witness_never_founds
// search SIZE=3 ADDRESSES=4 PLANS=2 LOSSES=1 LISTS=overlapping FAULT=overlooks_lost_disk | breaks one_cluster
// search SIZE=3 ADDRESSES=6 PLANS=2 LOSSES=0 LISTS=disjoint                              | breaks one_cluster

#include "checks.h"

mtype = {
    starts_on_majority, follows_any_plan, skips_accounting, skips_ticket_sync, ignores_joins_only, gives_up_used_log,
    keeps_ticket, overlooks_lost_disk
};
mtype = { complete, overlapping, disjoint };

// A set of hosts has bit h for host h. Address a has host a at first, and host a + ADDRESSES after it.
#define BIT(host) (1 << (host))
#define ALL (BIT(ADDRESSES) - 1)
#define HOSTS_AT(addresses) ((addresses) & ~gone | ((addresses) & gone) << ADDRESSES)
#define COUNT(hosts) ones[hosts]
#define QUORUM (SIZE / 2 + 1)

typedef Plan {
    short hosts, founders;
    // The hosts that have ever reported this plan, and those whose ticket has it.
    short endorsed, kept;
    // The founders that have written their log, but have not deleted their ticket yet.
    short opening;
    // The founders that have ever run as members, and those that have stored an entry of a leader.
    short started, used;
    // The newcomers that have seen a used member, which sets `joins_only`.
    short witnesses
};
// In the order of their ballots.
Plan plan[PLANS];
short newcomers = ALL;
// The hosts whose address has a new host, and those of them that have lost their data by accident.
byte gone, lost;

// The size of each set.
hidden byte ones[4096];
hidden int i, q, founding, absent, departed, is_last, is_accounted, may_follow, joins_only, is_overtaken, is_allowed;
// The arguments of a step: a plan, and an address or a set of addresses.
byte p, a;
#define HOST HOSTS_AT(BIT(a))
#define IS_MEMBER (plan[p].started & HOST & ~newcomers)
#define HAS_COMMITTED(number) (COUNT(plan[number].used) >= QUORUM)

// The hosts at the addresses a are ready with the same list. Each has seen all the others, so all were empty at one time.
inline become_ready() {
    is_allowed = true;
    for (q : 0 .. PLANS - 1) {
        if
        :: LISTS == overlapping && plan[q].hosts && !(plan[q].hosts & HOSTS_AT(a)) -> is_allowed = false
        :: LISTS == disjoint && plan[q].hosts & HOSTS_AT(a) -> is_allowed = false
        :: else
        fi
    }
    founding = 0;
    for (i : 0 .. ADDRESSES - 1) { founding = (COUNT(founding) < SIZE -> founding | a & BIT(i) : founding) }
    if
    :: is_allowed ->
        tell("plan %d lists the set of addresses %d\n", p, a);
        plan[p].hosts = HOSTS_AT(a);
        plan[p].founders = HOSTS_AT(founding)
    :: else
    fi
}

inline read_ticket() {
    is_last = true;
    is_accounted = true;
    may_follow = plan[p].started != 0;
    joins_only = false;
    for (q : 0 .. PLANS - 1) {
        joins_only = joins_only || plan[q].witnesses & HOST && !planted(ignores_joins_only);
        if
        :: plan[q].kept & HOST && q < p ->
            absent = plan[q].founders & ~plan[p].hosts & ~(planted(overlooks_lost_disk) * gone);
            is_accounted = is_accounted && (COUNT(absent) < QUORUM || !(absent & ~gone))
        :: plan[q].kept & HOST && q > p ->
            is_last = false;
            may_follow = may_follow && (plan[q].hosts & plan[p].started || planted(follows_any_plan))
        :: else
        fi
    }
}

inline endorse() {
    d_step {
        newcomers & HOST & plan[p].hosts & ~plan[p].kept;
        read_ticket();
        if
        :: is_last && !joins_only && (is_accounted || planted(skips_accounting)) ->
            tell("host %d endorses plan %d\n", a, p);
            plan[p].endorsed = plan[p].endorsed | HOST;
            plan[p].kept = plan[p].kept | HOST
        :: else -> landmark(waits_for_founders, !is_accounted && plan[0].started)
        fi
    }
}

#define IS_AGREED (plan[p].endorsed == plan[p].hosts || planted(starts_on_majority) && COUNT(plan[p].endorsed) >= QUORUM)

inline write_log() {
    d_step {
        IS_AGREED && newcomers & HOST & plan[p].founders & plan[p].kept;
        read_ticket();
        if
        :: may_follow || is_last && !joins_only ->
            tell("host %d writes the log of plan %d\n", a, p);
            landmark(followed_earlier_plan, !is_last);
            newcomers = newcomers & ~HOST;
            plan[p].opening = plan[p].opening | HOST
        :: else
        fi
    }
}

inline finish_start() {
    d_step {
        plan[p].opening & HOST;
        tell("host %d runs as a member of plan %d\n", a, p);
        promise(id_used_once, !(plan[p].started & HOST));
        landmark(two_plans_started, p > 0 && plan[0].started);
        plan[p].opening = plan[p].opening & ~HOST;
        plan[p].started = plan[p].started | HOST
    }
}

inline interrupt_start() {
    d_step {
        plan[p].opening & HOST;
        tell("host %d crashes, and finds its ticket and a blank log\n", a);
        landmark(start_interrupted, plan[p].used);
        plan[p].opening = plan[p].opening & ~HOST;
        newcomers = newcomers | HOST
    }
}

#ifdef ALL_WITNESSES
#define EXEMPT 0
#else
#define EXEMPT (plan[q].started)
#endif

inline store_entry() {
    d_step {
        IS_MEMBER & ~plan[p].used && COUNT(plan[p].started) >= QUORUM;
        tell("host %d stores an entry of the leader of plan %d\n", a, p);
        plan[p].used = plan[p].used | HOST;
        for (q : 0 .. PLANS - 1) {
            if
            :: q != p && HAS_COMMITTED(p) && HAS_COMMITTED(q) ->
                promise(one_cluster, !(plan[q].used & ~lost));
                promise(witness_never_founds, !(plan[q].witnesses & ~lost & ~EXEMPT));
                landmark(founded_after_total_loss, true)
            :: else
            fi
        }
        skip
    }
}

inline renew_identity() {
    for (q : 0 .. PLANS - 1) { plan[q].opening = plan[q].opening & ~HOST }
    newcomers = newcomers & ~HOST | BIT(a + ADDRESSES);
    gone = gone | BIT(a)
}

inline give_up() {
    d_step {
        IS_MEMBER && !(gone & BIT(a)) && (!(plan[p].used & HOST) || planted(gives_up_used_log));
        departed = gone;
        is_overtaken = false;
        for (q : 0 .. PLANS - 1) {
            departed = departed | (q > p -> plan[q].endorsed : 0) | (q < p -> plan[q].started : 0);
            is_overtaken = is_overtaken || q != p && plan[q].used
        }
        if
        :: is_overtaken || COUNT(plan[p].founders & ~departed | HOST) < QUORUM ->
            tell("host %d gives up plan %d\n", a, p);
            landmark(gave_up, true);
            renew_identity()
        :: else
        fi
    }
}

inline lose_data() {
    d_step {
        COUNT(lost) < LOSSES && !(gone & BIT(a));
        tell("host %d loses its data\n", a);
        lost = lost | BIT(a);
        if
        :: planted(keeps_ticket) && IS_MEMBER -> newcomers = newcomers | HOST
        :: else -> renew_identity()
        fi
    }
}

active proctype world() {
    d_step {
        for (i : 1 .. BIT(2 * ADDRESSES) - 1) { ones[i] = ones[i / 2] + i % 2 }
        skip
    }
    do
    :: atomic {
        select (p : 0 .. PLANS - 1);
        if
        :: !plan[p].hosts ->
            select (a : (LISTS == complete -> ALL : BIT(SIZE) - 1) .. ALL);
            if
            :: d_step { COUNT(a) >= SIZE && !(HOSTS_AT(a) & ~newcomers) -> become_ready() }
            :: else
            fi
        :: else ->
            select (a : 0 .. ADDRESSES - 1);
            if
            :: endorse()
            :: write_log();
                // Without losses, a pause here equals a later start.
                if :: LOSSES == 0 && plan[p].opening -> finish_start() :: else fi
            :: finish_start()
            :: interrupt_start()
            :: store_entry()
            :: give_up()
            :: lose_data()
            :: d_step {
                LISTS == complete && newcomers & HOST && plan[p].used & ~gone;
                tell("host %d sees that plan %d has had a leader\n", a, p);
                plan[p].witnesses = plan[p].witnesses | HOST
            }
            :: d_step {
                planted(skips_ticket_sync) && newcomers & HOST & plan[p].kept;
                tell("host %d crashes, and forgets plan %d\n", a, p);
                plan[p].kept = plan[p].kept & ~HOST
            }
            :: else
            fi
        fi;
        p = 0;
        a = 0
    }
    od
}
