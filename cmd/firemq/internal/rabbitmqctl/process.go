package rabbitmqctl

import (
	"os"
	"strconv"

	"github.com/firemq/firemq/cmd/firemq/internal/nodefiles"
)

// awaitProcess is awaitStartup, but fails as soon as the broker's process exits. It does not require
// the PID file, which the broker writes only under the name rabbitmq-server.
func awaitProcess(c *call) error {
	pid := 0
	if c.has("pid") {
		var err error
		pid, err = strconv.Atoi(c.options["pid"])
		switch {
		case len(c.args) > 0:
			return c.badArguments("Cannot specify both pid and pidfile")
		case err != nil || pid <= 0:
			return c.badArguments("--pid needs a process ID, not %q", c.options["pid"])
		}
	}
	return c.until(func() (bool, error) {
		if pid == 0 && len(c.args) > 0 {
			// The ID of a process that has already exited may be left from an earlier run.
			written, err := nodefiles.ReadPID(c.args[0])
			if err == nil && nodefiles.IsRunning(written) {
				pid = written
			}
		}
		if pid != 0 && !nodefiles.IsRunning(pid) {
			return false, failed(exitUnavailable, "process_not_running: process %d has exited; see the broker's log", pid)
		}
		return c.started()
	})
}

// processToAwait returns the process that must exit before a script can start the next broker, or 0.
func (c *call) processToAwait(local bool) int {
	if !local {
		return 0
	}
	_, n, _ := c.node() // a node that cannot describe itself must still be stopped
	pid := int(n.number("os_pid"))
	// The exit of process 1 ends the container, and would kill this command before it succeeds.
	if pid == 1 || pid == os.Getpid() {
		return 0
	}
	return pid
}

// forceBoot has nothing to do, because no node waits for the node that stopped last.
func forceBoot(c *call) error {
	const text = "force_boot is not needed and changed nothing: FireMQ nodes start in any order. " +
		"A cluster serves clients once a majority of its nodes runs. " +
		"If a majority is lost permanently, see 'firemq cluster recover --help'."
	return c.result(text, fields{"result": "ok", "message": text})
}
