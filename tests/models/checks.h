// The four words with which a model speaks to run.sh.

#define TEXT(words) #words

// A promise. The search ends at the first state that breaks one.
#define promise(name, holds) if :: !(holds) -> printf(TEXT(breaks name\n)); assert(false) :: else fi

// An interesting state. A search fails if its row names one that never occurs.
#define landmark(name, occurs) if :: (occurs) -> printf(TEXT(reaches name\n)) :: else fi

// True in the search that plants this fault. A model declares its faults as an mtype.
#ifndef FAULT
#define FAULT 0
#endif
#define planted(fault) (FAULT == fault)

// A line of a counterexample's story. It must stand in a d_step, or the replay goes wrong.
#ifdef STORY
#define tell(...) printf(__VA_ARGS__)
#else
#define tell(...) skip
#endif
