// Admit, remove, promote: one more failure stops the cluster only in known windows, and at most one place is ever vacant.
//
// Stands for:
//   core/auto/src/autopilot/policy.rs           next_repair has_quorum has_place may_grow replaceable is_displaced advance_learner admit
//   core/auto/src/autopilot/policy/surplus.rs   idle_learner
//   core/auto/src/autopilot/leader.rs           tick decide is_current overdue_learner
//   core/auto/src/autopilot/step.rs             conf_change append
//   core/member/src/raft/node/votes.rs          adopt_commit_of_candidate
//
// A cluster has SIZE voters and SPARES newcomers. Hosts crash or are cut off FAILURES times, and may return; one that has lost
// its disk never does. In every state, the model tries one more failure. An inspection may see each host as it was at any time
// since the last step, and every wait may be over, as it is at once for a voter whose address an empty host has taken. The log
// has only the changes of membership. Each member counts votes by the last change that it has applied, and a crash may undo
// that. An election is one step, and erases an entry that the winner lacks. Left out: reservations, hung disks, resizing, an
// operator's changes, addresses, and the failure of single links.
//
// The cluster must go on if the surviving voters are a majority of SIZE. That leaves these windows:
//   window_voter_down     Voters are down.
//   window_removal        The removal of a voter is in the log. That voter no longer counts, even if it has returned.
//   window_place_vacant   The removal is committed, and the promotion is not.
//   window_promotion      The promotion is committed, but the successor has not applied it.
//
// search SIZE=3 SPARES=2 FAILURES=3 | reaches replaced_twice step_inherited step_lost successor_cleared
// search SIZE=3 SPARES=1 FAILURES=1 | reaches window_voter_down window_removal window_place_vacant window_promotion
// search SIZE=5 SPARES=1 FAILURES=2 | reaches window_voter_down window_removal window_place_vacant window_promotion step_inherited
// search SIZE=3 SPARES=1 FAILURES=1 FAULT=promotes_first         | breaks stops_only_in_windows
// search SIZE=3 SPARES=1 FAILURES=1 FAULT=admits_as_voter        | breaks stops_only_in_windows
// search SIZE=3 SPARES=1 FAILURES=1 FAULT=only_learner_adopts    | breaks stops_only_in_windows
// search SIZE=3 SPARES=1 FAILURES=1 FAULT=ignores_lag            | breaks successor_has_log
// search SIZE=5 SPARES=1 FAILURES=2 FAULT=removes_before_growing | breaks one_vacancy
// search SIZE=3 SPARES=1 FAILURES=2 FAULT=forwards_step          | breaks one_vacancy

#include "checks.h"

mtype = { promotes_first, admits_as_voter, only_learner_adopts, ignores_lag, removes_before_growing, forwards_step };

// A set of hosts has bit h for host h.
#define HOSTS (SIZE + SPARES)
#define NOBODY HOSTS
#define BIT(host) (1 << (host))
#define COUNT(hosts) ones[hosts]
#define IS_QUORUM(hosts, among) (2 * COUNT((hosts) & (among)) > COUNT(among))
#define LENGTH (3 * SPARES + 2)

// The membership after each entry, as sets.
byte voters[LENGTH], learner[LENGTH];
byte last, committed;
byte stored[HOSTS], applied[HOSTS];
#define MEMBERS(index) (voters[index] | learner[index])
#define IS_VOTER(host) (voters[applied[host]] & BIT(host))

// All voters are alike, so the search begins when host 0 has failed and host 1 leads.
byte leader = 1, failures = 1;
byte up = BIT(HOSTS) - 2;
// The hosts that have failed or returned since the leader's last step was applied.
byte changed;
// For `forwards_step`: the voter whose removal was lost with its leader.
byte forwarded;

// The size of each set.
hidden byte ones[256];
hidden int i, c, victim, ahead, known, votes, survivors, counted, goes_on;
// The arguments of a step: a host, the members that are found current, and the next newcomer.
byte h, current, spare;

inline append(new_voters, new_learner) {
    voters[last + 1] = new_voters;
    learner[last + 1] = new_learner;
    last++;
    stored[leader] = last;
    promise(one_vacancy, COUNT(voters[last]) >= SIZE - 1)
}

#define IS_SILENT (h != leader && (~up | changed) & BIT(h))
#define IS_REPLACEABLE (IS_SILENT && voters[last] & BIT(h))
#define IS_SHORT (COUNT(voters[last]) < SIZE)
#define MAY_GROW (IS_SHORT && 2 * COUNT(current & voters[last]) > COUNT(voters[last]) + 1)
#define HAS_CAUGHT_UP (learner[last] & current || learner[last] && planted(ignores_lag))

// The leader ends an inspection. It has found host h unreachable, if that is possible.
inline repair() {
    d_step {
        leader != NOBODY && applied[leader] == last && (IS_SILENT || h == leader);
        for (i : 0 .. HOSTS - 1) { current = current | (applied[i] == last -> BIT(i) & (up | changed) : 0) }
        current = (IS_SILENT -> current & ~BIT(h) : current);
        spare = SIZE;
        for (i : 0 .. last) { spare = (MEMBERS(i) & BIT(spare) -> spare + 1 : spare) }
        // Without a quorum of current voters, the leader takes no step.
        current = (IS_QUORUM(current, voters[last]) -> current : 0)
    }
    if
    :: d_step {
        current && !learner[last] && spare < HOSTS && (MAY_GROW || IS_REPLACEABLE);
        tell("leader %d admits host %d\n", leader, spare);
        append(voters[last] | planted(admits_as_voter) * BIT(spare), BIT(spare))
    }
    :: d_step {
        current && HAS_CAUGHT_UP && IS_REPLACEABLE && (!MAY_GROW || planted(removes_before_growing));
        tell("leader %d removes host %d\n", leader, h);
        promise(successor_has_log, stored[spare - 1] == last);
        append(voters[last] & ~BIT(h), learner[last])
    }
    :: d_step {
        current && HAS_CAUGHT_UP && (MAY_GROW || IS_REPLACEABLE && planted(promotes_first));
        tell("leader %d promotes the learner\n", leader);
        landmark(replaced_twice, last == 5);
        append(voters[last] | learner[last], 0)
    }
    :: d_step {
        current && learner[last] && (learner[last] & ~current || !IS_SHORT && !(voters[last] & ~(up | changed)));
        tell("leader %d clears or dismisses the learner\n", leader);
        landmark(successor_cleared, IS_SHORT);
        append(voters[last], 0)
    }
    :: d_step {
        forwarded & voters[last];
        tell("leader %d appends an earlier leader's removal\n", leader);
        append(voters[last] & ~forwarded, learner[last])
    }
    :: else
    fi
}

inline replicate() {
    d_step {
        leader != NOBODY && up & MEMBERS(applied[leader]) & BIT(h) && (stored[h] < last || applied[h] < applied[leader]);
        stored[h] = last;
        applied[h] = (applied[h] < applied[leader] -> applied[leader] : applied[h]);
        tell("host %d has stored entry %d, and applied entry %d\n", h, last, applied[h])
    }
}

inline commit() {
    d_step {
        h == leader && applied[h] < last;
        votes = 0;
        for (i : 0 .. HOSTS - 1) { votes = votes | (stored[i] == last -> BIT(i) : 0) }
        if
        :: IS_QUORUM(votes, voters[applied[h]]) ->
            tell("leader %d commits and applies entry %d\n", h, last);
            committed = last;
            applied[h] = last;
            changed = 0;
            leader = (IS_VOTER(h) -> h : NOBODY)
        :: else
        fi
    }
}

// Host `ahead` has a client's write after its last change, so its log is longer than others with that change.
#define LOG(host) (2 * stored[host] + (host == ahead))
#define MAY_ADOPT(host) (!IS_VOTER(host) || !planted(only_learner_adopts))
#define WINS(host) (voters[known] & BIT(host) && IS_QUORUM(votes, voters[known]))

// Finds the votes that a host gets, and the last entry that it knows to be committed once the others have campaigned.
inline campaign(host, running, hears_candidates) {
    votes = 0;
    known = applied[host];
    for (i : 0 .. HOSTS - 1) {
        if
        :: running & BIT(i) && LOG(i) <= LOG(host) ->
            votes = votes | BIT(i);
            known = (applied[i] > known && hears_candidates && IS_VOTER(i) && MAY_ADOPT(host) -> applied[i] : known)
        :: else
        fi
    }
}

inline elect(hears) {
    d_step {
        leader == NOBODY && up & BIT(h);
        ahead = NOBODY;
        campaign(h, up, hears);
        if
        :: WINS(h) ->
            tell("host %d leads, with entry %d\n", h, stored[h]);
            promise(keeps_committed, stored[h] >= committed);
            landmark(step_inherited, stored[h] > committed);
            landmark(step_lost, stored[h] < last);
            forwarded = (planted(forwards_step) -> voters[stored[h]] & ~voters[last] : 0);
            last = stored[h];
            voters[last + 1] = 0;
            learner[last + 1] = 0;
            for (i : 0 .. HOSTS - 1) { stored[i] = (stored[i] > last -> last : stored[i]) }
            applied[h] = known;
            leader = h;
            changed = 0
        :: else
        fi
    }
}

inline fail(forgets_commit) {
    d_step {
        failures < FAILURES && up & MEMBERS(last) & BIT(h);
        failures++;
        up = up & ~BIT(h);
        changed = changed | BIT(h);
        applied[h] = (forgets_commit && stored[h] > 0 -> stored[h] - 1 : applied[h]);
        leader = (leader == h -> NOBODY : leader);
        tell("host %d fails, with entry %d applied\n", h, applied[h])
    }
}

// Checks that the survivors can elect a leader that commits its log, or else that a window is open.
inline judge_survivors() {
    goes_on = false;
    counted = survivors & voters[committed] & voters[last];
    for (c : 0 .. HOSTS - 1) {
        if
        :: survivors & BIT(c) && !goes_on ->
            campaign(c, survivors, true);
            goes_on = WINS(c) && IS_QUORUM(survivors, voters[stored[c]]);
            counted = (IS_VOTER(c) -> counted : counted & ~BIT(c))
        :: else
        fi
    }
    if
    :: goes_on
    :: !goes_on && COUNT(counted) > SIZE / 2 ->
        tell("without host %d the cluster stops; the set %d has one more write\n", victim, BIT(ahead) & up);
        promise(stops_only_in_windows, false)
    :: else ->
        landmark(window_voter_down, last == 0);
        landmark(window_removal, COUNT(survivors & voters[committed]) > SIZE / 2 && voters[committed] & ~voters[last]);
        landmark(window_place_vacant, COUNT(voters[committed]) < SIZE && COUNT(survivors) > SIZE / 2);
        landmark(window_promotion, COUNT(survivors & voters[committed] & voters[last]) > SIZE / 2)
    fi
}

active proctype cluster() {
    d_step {
        for (i : 1 .. BIT(HOSTS) - 1) { ones[i] = ones[i / 2] + i % 2 }
        voters[0] = BIT(SIZE) - 1
    }
    do
    :: d_step {
        for (victim : 0 .. HOSTS - 1) {
            survivors = up & (MEMBERS(committed) | MEMBERS(last)) & ~BIT(victim);
            for (ahead : 0 .. NOBODY) {
                // No log is longer than that of a running leader.
                if
                :: ahead == NOBODY || survivors & BIT(ahead) && !(survivors & BIT(leader)) -> judge_survivors()
                :: else
                fi
            }
        }
        skip
    }
    :: atomic {
        select (h : 0 .. HOSTS - 1);
        if
        :: repair()
        :: replicate()
        :: commit()
        :: elect(false)
        :: elect(true)
        :: fail(false)
        :: fail(true)
        :: d_step {
            ~up & BIT(h);
            tell("host %d returns\n", h);
            up = up | BIT(h);
            changed = changed | BIT(h)
        }
        :: else
        fi;
        h = 0;
        current = 0;
        spare = 0
    }
    od
}
