package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// The roles of the members, as indices into the result of findMembers.
const (
	leader = iota
	follower
	paused
)

var roleNames = []string{leader: "leader", follower: "follower"}

const sampleInterval = 20 * time.Millisecond

type member struct {
	// The kit's number for the member.
	number int
	url    string
	// The member's directory in /proc.
	process string
}

func findMembers() []member {
	ctx, cancel := context.WithTimeout(context.Background(), deadline)
	defer cancel()
	var members []member
	for n, url := range strings.Split(os.Getenv("ETCDCTL_ENDPOINTS"), ",") {
		members = append(members, member{n, url, findProcess(n)})
		client := connect(members[n], fast)
		status := must(maintenance(client).Status(ctx, url))
		client.Close()
		if status.Leader == status.Header.MemberId {
			members[leader], members[n] = members[n], members[leader]
		}
	}
	return members
}

// findProcess recognizes a member by the data directory in its command line.
func findProcess(number int) string {
	directory := filepath.Join(os.Getenv("KIT_DIR"), fmt.Sprint("m", number))
	for _, path := range must(filepath.Glob("/proc/[0-9]*/cmdline")) {
		if line, err := os.ReadFile(path); err == nil && slices.Contains(strings.Split(string(line), "\x00"), directory) {
			return filepath.Dir(path)
		}
	}
	panic("no process uses " + directory)
}

func (m member) kit(action string) {
	if output, err := exec.Command("kit", action, fmt.Sprint(m.number)).CombinedOutput(); err != nil {
		log.Panicf("%v: %s", err, output)
	}
}

// anonymousMiB fails if the member has exited.
func (m member) anonymousMiB() (int, error) {
	status, err := os.ReadFile(filepath.Join(m.process, "status"))
	if err != nil {
		return 0, err
	}
	_, rest, _ := strings.Cut(string(status), "RssAnon:")
	var kib int
	_, err = fmt.Sscan(rest, &kib)
	return kib >> 10, err
}

// samplePeaks starts sampling. The returned function ends it, and gives each member's peak in MiB.
func samplePeaks(members []member) func() []int {
	result := make(chan []int)
	go func() {
		peaks, hasExited := make([]int, len(members)), make([]bool, len(members))
		for ticks := time.Tick(sampleInterval); ; {
			for n, m := range members {
				mib, err := m.anonymousMiB()
				if err != nil && !hasExited[n] {
					hasExited[n] = true
					results.fail("member", fmt.Errorf("m%d has exited", m.number))
				}
				peaks[n] = max(peaks[n], mib)
			}
			select {
			case result <- peaks:
				return
			case <-ticks:
			}
		}
	}()
	return func() []int { return <-result }
}
