#!/bin/bash
# Filters etcdctl's output: masks values that vary between runs or that only Go logs, and the wording of help texts.
LC_ALL=C.UTF-8 sed -E \
    -e 's/^\{"level":"([a-z]+)","ts":"[^"]*"(,"logger":"[^"]*")?.*"msg":"([^"]*)"/zap \1\2 "\3"/' \
    -e '/^zap /{s/,"(target|peer|method|attempt|stacktrace|etcd-version|size|path|endpoint)":("([^"\\]|\\.)*"|[0-9]+)//g; s/,"took":"[^"]*"//; s/\}$//}' \
    -e '/^zap warn "unrecognized environment variable"/s/=[^"]*"$/=<hidden>"/' \
    -e 's/lease [0-9a-f]{16}/lease <id>/; s/^[0-9a-f]{16}$/<id>/' \
    -e 's/"(ID|id|lease)":[0-9]{15,}/"\1":<id>/g; s/^"(ID|Lease)" : [0-9]{15,}$/"\1" : <id>/' \
    -e 's/^"(ID|Lease)" : 0*[1-9a-f][0-9a-f]{14,15}$/"\1" : <hex>/' \
    -e 's/remaining\([0-9]+s\)/remaining(<s>)/; s/"ttl":[0-9]+/"ttl":<s>/' \
    -e 's/(took[ =:"]*) [0-9.]+(µs|ms|s)/\1 <time>/; s/("took":|"Took" : )"?[0-9.]+(µs|ms|s)"?/\1<time>/g' \
    -e 's/ +[0-9.]+(µs|ms) │/ <time> │/' \
    -e 's/"(dbSize|dbSizeInUse|raftIndex|raftAppliedIndex|hash)":[0-9]+/"\1":<n>/g' \
    -e 's/^"(DBSize|DBSizeInUse|RaftIndex|RaftAppliedIndex|Hash)" : [0-9]+/"\1" : <n>/' \
    -e 's/[0-9.]+ [kM]B([,│ ])/<size>\1/g; s/ [0-9]+%/ <percent>/' \
    -e '/│/s/ +/ /g; s/─+/─/g' \
    -e 's/127\.0\.0\.1:[0-9]+: connect/<dead>: connect/' |
    awk -f "$(dirname "$0")/../usage.awk"
