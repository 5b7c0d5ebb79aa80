package brokertest

import (
	"bufio"
	"bytes"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/harness"
	"github.com/firemq/firemq/internal/must"
)

// StartProgram runs a client until the test ends, and returns the lines of its standard output. A failed
// test logs its standard error.
func StartProgram(t testing.TB, environment []string, args ...string) <-chan string {
	const unreadLines = 10_000
	var log bytes.Buffer
	cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
	cmd.Env, cmd.Stderr, cmd.SysProcAttr = append(os.Environ(), environment...), &log, harness.DieWithParent(syscall.SIGKILL)
	cmd.WaitDelay = time.Second
	output := bufio.NewScanner(must.Get(cmd.StdoutPipe())(t))
	must.Succeed(t, cmd.Start())
	t.Cleanup(func() {
		cmd.Wait()
		if t.Failed() {
			t.Logf("%s:\n%.3000s", args, &log)
		}
	})
	lines := make(chan string, unreadLines)
	go func() {
		for output.Scan() {
			lines <- output.Text()
		}
	}()
	return lines
}
