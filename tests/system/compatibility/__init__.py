from harness import ROOT

CONFORMANCE = ROOT / "tests/conformance"
# The first of a hundred ports. Some command lines expect that nothing listens on etcd's default ports.
PORT = 21600
