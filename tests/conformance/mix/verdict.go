package main

import (
	"fmt"
	"strings"
	"time"
)

// A bystander's call that is shorter than this passes, however fast Go etcd is.
const promptCall = time.Second

// The exit codes of `mix judge`. A panic has 2.
const (
	passed  = 0
	failed  = 1
	excused = 4
)

// judge prints a verdict for each stage. A run is excused if Go etcd exceeded the memory in every stage. Without a report
// of Go etcd, nothing is excused.
func judge(ourPath, goPath string) int {
	ours, theirs := loadReport(ourPath), loadReport(goPath)
	if ours == nil {
		fmt.Println("FAILED: the run did not end")
		return failed
	}

	code := excused
	for n, our := range ours {
		var their stage
		figures := our.figures()
		if theirs != nil {
			their = theirs[n]
			figures += "; Go " + their.figures()
		}

		verdict := "passed"
		switch faults := our.faults(their); {
		case their.exceedsMemory():
			verdict = strings.Join(append([]string{"excused, because Go exceeded the memory"}, faults...), "; ")
		case len(faults) > 0:
			verdict, code = "FAILED: "+strings.Join(faults, "; "), failed
		case code == excused:
			code = passed
		}
		fmt.Printf("%s (%s): %s\n", our.Name, figures, verdict)
	}
	return code
}

func (s stage) figures() string {
	return fmt.Sprintf("%d MiB, %.2f s", s.PeakMiB, s.Bystander.Slowest.Seconds())
}

func (s stage) exceedsMemory() bool { return s.LimitMiB != 0 && s.PeakMiB >= s.LimitMiB }

func (s stage) faults(onGo stage) (faults []string) {
	if s.exceedsMemory() {
		faults = append(faults, "a member exceeded the memory")
	}
	if s.Bystander.Failed > 0 || s.Bystander.Calls == 0 {
		faults = append(faults, "the bystander failed")
	}
	if s.Bystander.Slowest >= promptCall && s.Bystander.Slowest > onGo.Bystander.Slowest {
		faults = append(faults, "the bystander waited")
	}
	if s.Others.Failed > 0 && onGo.Others.Failed == 0 {
		faults = append(faults, "other clients failed")
	}
	return faults
}
