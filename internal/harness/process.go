package harness

import (
	"fmt"
	"os/exec"
	"runtime"
	"sync"
	"syscall"
	"time"

	"github.com/firemq/firemq/internal/procgroup"
)

// maxOutput is how much of the end of a process's output is kept.
const maxOutput = 4 << 20

// Process is a child process and its output. It is safe for concurrent use.
type Process struct {
	cmd    *exec.Cmd
	group  bool          // cmd leads a process group, which Kill ends as a whole
	exited chan struct{} // closed when the process has ended and its output is complete
	err    error         // of cmd.Wait, once exited is closed

	mu      sync.Mutex
	output  []byte
	written chan struct{} // closed and replaced at each write
}

// StartGroup is Start for a command with children, which Kill ends too.
// It sends SIGTERM if this process dies, because a script can pass that to its children.
func StartGroup(cmd *exec.Cmd) (*Process, error) {
	cmd.SysProcAttr = DieWithParent(syscall.SIGTERM)
	procgroup.Isolate(cmd)
	p := &Process{cmd: cmd, group: true}
	return p, p.start()
}

// Start collects the output unless cmd.Stdout is set.
func Start(cmd *exec.Cmd) (*Process, error) {
	cmd.SysProcAttr = DieWithParent(syscall.SIGKILL)
	p := &Process{cmd: cmd}
	return p, p.start()
}

func (p *Process) start() error {
	p.exited = make(chan struct{})
	p.written = make(chan struct{})
	if p.cmd.Stdout == nil {
		p.cmd.Stdout = (*processOutput)(p)
		p.cmd.Stderr = p.cmd.Stdout
	}
	p.cmd.WaitDelay = 5 * time.Second // a child that left the group may keep the pipe open
	started := make(chan error)
	go func() {
		// The kernel sends the signal of DieWithParent when the starting thread ends.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		defer close(p.exited)
		err := p.cmd.Start()
		started <- err
		if err == nil {
			p.err = p.cmd.Wait()
		}
	}()
	if err := <-started; err != nil {
		return fmt.Errorf("start %s: %w", p.cmd.Path, err)
	}
	return nil
}

// Pid returns the process ID.
func (p *Process) Pid() int { return p.cmd.Process.Pid }

// Exited is closed when the process has ended.
func (p *Process) Exited() <-chan struct{} { return p.exited }

// Running reports whether the process has started and not ended.
func (p *Process) Running() bool {
	if p == nil {
		return false
	}
	select {
	case <-p.exited:
		return false
	default:
		return true
	}
}

// ExitError returns the result of exec.Cmd.Wait. The process must have ended.
func (p *Process) ExitError() error { return p.err }

// ExitCode returns the exit status, or -1 after a signal. The process must have ended.
func (p *Process) ExitCode() int { return p.cmd.ProcessState.ExitCode() }

// ExitsWithin waits for the end of the process.
func (p *Process) ExitsWithin(limit time.Duration) bool {
	select {
	case <-p.exited:
		return true
	case <-time.After(limit):
		return false
	}
}

// Signal sends a signal to the process, but not to its children.
func (p *Process) Signal(sig syscall.Signal) error { return p.cmd.Process.Signal(sig) }

// Kill ends a running process as kill -9 does, and waits until it is gone.
func (p *Process) Kill() {
	if !p.Running() {
		return
	}
	if p.group {
		procgroup.Signal(p.cmd, syscall.SIGKILL)
	}
	p.cmd.Process.Kill()
	<-p.exited
}

// Output returns what the process has printed so far.
func (p *Process) Output() string {
	text, _ := p.snapshot()
	return text
}

func (p *Process) snapshot() (output string, changed <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return string(p.output), p.written
}

// AwaitOutput waits until the output is complete in the caller's sense, and returns it.
func (p *Process) AwaitOutput(limit time.Duration, complete func(string) bool) (string, error) {
	deadline := time.After(limit)
	for {
		running := p.Running() // first, because the output is only final after the exit
		text, changed := p.snapshot()
		if complete(text) {
			return text, nil
		}
		if !running {
			return "", fmt.Errorf("the process ended: %v\n%s", p.err, text)
		}
		select {
		case <-changed:
		case <-p.exited:
		case <-deadline:
			return "", fmt.Errorf("timed out after %s\n%s", limit, text)
		}
	}
}

// processOutput keeps Write out of the method sets of the types that embed Process.
type processOutput Process

func (p *processOutput) Write(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.output = append(p.output, b...)
	if excess := len(p.output) - maxOutput; excess > 0 {
		p.output = p.output[excess:]
	}
	close(p.written)
	p.written = make(chan struct{})
	return len(b), nil
}
