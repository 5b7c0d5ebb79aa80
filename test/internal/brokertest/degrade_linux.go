package brokertest

import (
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/must"
)

// DelaySyncs lengthens each fsync of the process until restore is called. It returns once an fsync has
// been delayed, so the process must be writing. It needs strace, which also slows other system calls.
func (p *Process) DelaySyncs(t testing.TB, delay time.Duration) (restore func()) {
	t.Helper()
	tracer := Spawn(t, exec.Command("strace", "--follow-forks", fmt.Sprint("--attach=", p.Pid()), "--signal=none",
		"--trace=fsync,fdatasync", fmt.Sprintf("--inject=fsync,fdatasync:delay_exit=%dus", delay.Microseconds())))
	tracer.AwaitLog(t, `\(DELAYED\)`)
	return func() {
		if !tracer.Running() {
			t.Fatalf("strace ended early: %v\n%s", tracer.ExitError(), tracer.Output())
		}
		tracer.Signal(syscall.SIGTERM) // SIGKILL could lose a signal that strace has intercepted
		tracer.Wait(t)
	}
}

// Connection is a TCP connection between two hosts. From has opened it.
type Connection struct {
	FromIP, FromPort string
	ToIP, ToPort     string
}

var socketLine = regexp.MustCompile(`([\d.]+):(\d+) +([\d.]+):(\d+) .*bytes_acked:(\d+)`)

// Connections returns the connections to a port that their opener regards as established, each with
// the number of bytes that it has delivered.
func Connections(t testing.TB, from, to Host, port int) map[Connection]int {
	t.Helper()
	args := slices.Concat(from.Prefix, []string{
		"ss", "--tcp", "--numeric", "--info", "--oneline", "state", "established", "dst", fmt.Sprint(to.IP, ":", port),
	})
	out := must.Get(exec.Command(args[0], args[1:]...).Output())(t)
	delivered := map[Connection]int{}
	for _, match := range socketLine.FindAllStringSubmatch(string(out), -1) {
		delivered[Connection{match[1], match[2], match[3], match[4]}] = must.Get(strconv.Atoi(match[5]))(t)
	}
	return delivered
}

// Drop makes the router silently discard the packets of only this connection, in both directions,
// until restore is called.
func (c Connection) Drop(t testing.TB) (restore func()) {
	t.Helper()
	const script = `ip rule $1 from $2 sport $3 to $4 dport $5 blackhole
		ip rule $1 from $4 sport $5 to $2 dport $3 blackhole`
	Shell(t, script, "add", c.FromIP, c.FromPort, c.ToIP, c.ToPort)
	return func() { Shell(t, script, "del", c.FromIP, c.FromPort, c.ToIP, c.ToPort) }
}
