package main

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

type process struct {
	*exec.Cmd
	log string
}

// cpu reads the process's CPU clock. It is the sum that /proc/PID/stat has, but in nanoseconds instead of ticks.
func (p *process) cpu() time.Duration {
	var now unix.Timespec
	check(unix.ClockGettime(int32(^p.Process.Pid<<3|2), &now))
	return time.Duration(now.Nano())
}

func (p *process) peak() (bytes int) {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.Process.Pid))
	_, rest, _ := strings.Cut(string(status), "VmHWM:")
	fmt.Sscan(rest, &bytes)
	return bytes << 10
}

func (p *process) forgetPeak() {
	check(os.WriteFile(fmt.Sprintf("/proc/%d/clear_refs", p.Process.Pid), []byte("5"), 0))
}

func (p *process) output() string { return string(must(os.ReadFile(p.log))) }

func (p *process) stop() {
	p.Process.Signal(syscall.SIGTERM)
	p.Wait()
}

func (t *trial) command(program string, arguments ...string) *process {
	command := exec.CommandContext(t.ctx, filepath.Join(t.programs, program), arguments...)
	command.Dir, command.SysProcAttr = t.dir, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return &process{Cmd: command}
}

// start runs a program until the scene ends.
func (t *trial) start(program string, arguments ...string) *process {
	p := t.command(program, arguments...)
	log := must(os.CreateTemp(t.dir, "log"))
	defer log.Close()
	p.log, p.Stdout, p.Stderr = log.Name(), log, log
	check(p.Start())
	t.cleanup = append(t.cleanup, func() { p.Wait() })
	return p
}

// run runs a command with its output in a pipe, and adds its costs to the current row.
func (t *trial) run(program string, arguments ...string) { t.runUntil(0, program, arguments...) }

// runUntil ends the command once it has printed some lines, unless that number is 0.
func (t *trial) runUntil(lines int, program string, arguments ...string) {
	p := t.command(program, arguments...)
	if t.profile != "" {
		p.Args = append(append([]string{"perf"}, perfArguments(t.profile)...), p.Args...)
		p.Path = must(exec.LookPath("perf"))
	}
	var errors bytes.Buffer
	p.Stderr = &errors
	output := must(p.StdoutPipe())
	check(p.Start())

	// The peak that wait4 reports includes the parent's, so it is polled instead.
	ended, peak := make(chan struct{}), make(chan int)
	go func() {
		for most := 0; ; most = max(most, p.peak()) {
			select {
			case <-ended:
				peak <- most
				return
			case <-time.After(2 * time.Millisecond):
			}
		}
	}()
	if lines > 0 {
		skipLines(output, lines)
		p.Process.Signal(syscall.SIGTERM)
	}
	io.Copy(io.Discard, output)
	close(ended)
	t.spent.peak = max(t.spent.peak, <-peak)
	err := p.Wait()
	t.spent.cpu += p.ProcessState.UserTime() + p.ProcessState.SystemTime()
	isWarning := arguments[0] == "doctor" && p.ProcessState.ExitCode() == 1
	expect(err == nil || lines > 0 || isWarning, "%s: %v: %s", arguments[0], err, &errors)
}

func skipLines(from io.Reader, lines int) {
	for buffer := make([]byte, 1<<16); lines > 0; {
		lines -= bytes.Count(buffer[:must(from.Read(buffer))], []byte("\n"))
	}
}
