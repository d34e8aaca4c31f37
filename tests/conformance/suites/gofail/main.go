// Command gofail is Go etcd with gofail's HTTP endpoint and no failpoints. The robustness suite skips a cluster in which a
// member lacks that endpoint, and injects only the faults that every member supports.
package main

import (
	"os"

	"go.etcd.io/etcd/server/v3/etcdmain"
	_ "go.etcd.io/gofail/runtime"
)

func main() { etcdmain.Main(os.Args) }
