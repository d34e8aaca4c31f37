# A sample for `etcd --config-file`. As it is, it runs one local member without TLS.
# With a configuration file, other flags and ETCD_* variables are ignored, except Quorate's own. An unknown key causes a warning.

name: a
data-dir: a.etcd
# Puts the write-ahead log (WAL) on a disk of its own.
# wal-dir: /mnt/wal/etcd

# Addresses to listen on. Separate several URLs with commas.
listen-client-urls: http://127.0.0.1:2379
listen-peer-urls: http://127.0.0.1:2380
listen-metrics-urls: http://127.0.0.1:2381

# The address at which clients reach this member.
advertise-client-urls: http://127.0.0.1:2379

# These four settings bootstrap the cluster. They apply only while the data directory is empty.
# List every member in initial-cluster, and give each cluster its own token.
# A member that joins a running cluster needs the state "existing".
initial-advertise-peer-urls: http://127.0.0.1:2380
initial-cluster: a=http://127.0.0.1:2380
initial-cluster-token: first
initial-cluster-state: new

# Milliseconds. Use the same values on all members.
heartbeat-interval: 100
election-timeout: 1000

# Keep an hour of history, or five minutes while the database is nearly full.
auto-compaction-mode: periodic
auto-compaction-retention: 1h
quorate-reclaim: 5m

# 8 GiB. The default is 2 GiB.
quota-backend-bytes: 8589934592

# Compares this member's data with that of the others when it starts. Members also compare their data every hour by default.
# Leave the gate CompactHashCheck off: it makes every compaction read the whole database.
feature-gates: InitialCorruptCheck=true

log-level: info
log-outputs: [stderr]
# Logs requests that take over 300 ms. A bare number counts nanoseconds. Quorate also takes 300ms, but Go etcd does not.
warning-unary-request-duration: 300000000

# For TLS, change the client and peer URLs to https and enable these sections.
# client-transport-security:
#   cert-file: member.crt
#   key-file: member.key
#   trusted-ca-file: client-ca.crt
#   client-cert-auth: true
# peer-transport-security:
#   cert-file: peer.crt
#   key-file: peer.key
#   trusted-ca-file: peer-ca.crt
#   client-cert-auth: true
