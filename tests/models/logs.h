// Raft's logs as sets of bits, and what the leaders of TERMS terms have appended and committed.
//
// The leader of a term appends at most PER_TERM entries, and each has its own bit. Later entries have higher bits. Two logs
// with the same last entry are equal, so the greater number is the more up-to-date log, and a subset is a prefix.
// A set of members has a bit for each, too.

#define BIT(n) (1 << (n))
#define HAS(set, n) ((set) >> (n) & 1)
#define COUNT(set) (HAS(set, 0) + HAS(set, 1) + HAS(set, 2) + HAS(set, 3) + HAS(set, 4))
#define IS_MAJORITY(set, voters) (2 * COUNT((set) & (voters)) > COUNT(voters))
#define INCLUDES(set, part) (((set) & (part)) == (part))

#define ALL_ENTRIES (TERMS * PER_TERM)
#define TERM_OF(entry) ((entry) / PER_TERM + 1)
#define FIRST_OF(term) (((term) - 1) * PER_TERM)
#define BEFORE(term) (BIT(FIRST_OF(term)) - 1)
#define OF_TERM(term) (BEFORE((term) + 1) - BEFORE(term))
#define NEXT_OF(log, term) (FIRST_OF(term) + COUNT((log) >> FIRST_OF(term)))
#define HAS_ROOM(log, term) (!HAS(log, FIRST_OF((term) + 1) - 1))
#define UP_TO(log, entry) ((log) & (BIT((entry) + 1) - 1))

// A follower's log after it has taken this prefix of a leader's.
#define MERGED(log, prefix) (INCLUDES(log, prefix) -> (log) : (prefix))

// The terms that have had a leader, and the log that each has sent. Any prefix may arrive at any later time, or never.
#ifndef LED_AT_START
#define LED_AT_START 0
#endif
byte led_terms = LED_AT_START;
short sent[TERMS + 1];
// The entries that were committed in their own terms. Each commits those before it.
short committed;

hidden byte each_term;

inline check_committed() {
    for (each_term : 1 .. TERMS) {
        promise(no_write_lost, !HAS(led_terms, each_term) || INCLUDES(sent[each_term], committed & BEFORE(each_term)))
    }
    skip
}

inline begin_term(new_term, first_log) {
    promise(one_leader, !HAS(led_terms, new_term));
    led_terms = led_terms | BIT(new_term);
    sent[new_term] = first_log;
    check_committed()
}

inline commit(entry) {
    tell("entry %d is committed\n", entry);
    committed = committed | BIT(entry);
    check_committed()
}
