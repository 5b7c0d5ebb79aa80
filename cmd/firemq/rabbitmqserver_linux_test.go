package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/firemq/firemq/cmd/firemq/internal/nodefiles"
	"github.com/firemq/firemq/internal/tier"
)

// detach runs "rabbitmq-server -detached". The test kills a broker that it leaves running.
func (d *deployment) detach(status int, pattern string) (pid int) {
	d.t.Helper()
	p := newProcess(d.t, d.env["SYS_PREFIX"], "-detached")
	p.Args[0] = "rabbitmq-server"
	for k, v := range d.env {
		p.Env = append(p.Env, k+"="+v)
	}
	out, _ := p.CombinedOutput()
	if match := regexp.MustCompile(`as process (\d+)`).FindSubmatch(out); match != nil {
		pid, _ = strconv.Atoi(string(match[1]))
		d.t.Cleanup(func() {
			if nodefiles.IsBroker(pid) {
				syscall.Kill(pid, syscall.SIGKILL)
			}
		})
	}
	if p.ProcessState.ExitCode() != status || !regexp.MustCompile(pattern).Match(out) {
		d.t.Fatalf("%s: %s, want status %d and %s", p.ProcessState, out, status, pattern)
	}
	return pid
}

func TestDetached(t *testing.T) {
	d := newDeployment(t)
	file := filepath.Join(d.env["SYS_PREFIX"], "run/pid")
	d.env["RABBITMQ_PID_FILE"], d.env["RABBITMQ_NODENAME"] = file, "rabbit@host"
	for _, stop := range []string{"stop " + file, "shutdown"} {
		pid := d.detach(0, "logs to .*/var/log/rabbitmq/rabbit@host.log")
		d.expectFile("run/pid", strconv.Itoa(pid))
		d.expect("rabbitmqctl wait "+file, 0, "")
		d.expect("rabbitmqctl wait -P "+strconv.Itoa(pid), 0, "")
		d.expect("rabbitmq-diagnostics log_tail", 0, "Server startup complete")
		d.detach(1, "(?s)broker failed.*did not start")
		d.expectFile("run/pid", strconv.Itoa(pid))
		d.expect("rabbitmqctl "+stop, 0, "Stopping")
		_, err := os.Stat(file)
		if nodefiles.IsBroker(pid) || err == nil {
			t.Fatalf("%s returned before the broker had exited and removed its PID file", stop)
		}
	}
}

func TestDetachedStartFails(t *testing.T) {
	d := newDeployment(t)
	d.env["FIREMQ_AMQP"] = "nonsense"
	d.detach(2, "(?s)nonsense.*did not start")
	d.env["FIREMQ_AMQP"] = "127.0.0.1:0"
	d.write("file", "")
	d.env["RABBITMQ_PID_FILE"] = filepath.Join(d.env["SYS_PREFIX"], "file/pid")
	d.detach(1, `^[^\n]*cannot write the PID file`)
	d.env["RABBITMQ_LOG_BASE"] = filepath.Join(d.env["SYS_PREFIX"], "file/log")
	d.detach(1, "set RABBITMQ_LOG_BASE")
}

func TestDefaultPIDFile(t *testing.T) {
	const file = "var/lib/rabbitmq/mnesia/bunny@host.pid"
	d := newDeployment(t)
	d.write("etc/rabbitmq/rabbitmq-env.conf", "NODENAME=bunny@host")
	d.write(file, strconv.Itoa(os.Getpid())) // a stale ID that another process has taken
	d.launch("rabbitmq-server")
	d.expectFile(file, strconv.Itoa(d.Process.Pid))
}

func TestWaitForExitedProcess(t *testing.T) {
	tier.System(t)
	d := newDeployment(t)
	d.env["FIREMQ_HTTP"] = "127.0.0.1:1"
	zombie := exec.Command("true")
	err := zombie.Start()
	if err != nil {
		t.Fatal(err)
	}
	defer zombie.Wait()
	d.expect("rabbitmqctl wait --pid "+strconv.Itoa(zombie.Process.Pid), 69, "process_not_running")
	d.expect("rabbitmqctl wait -P x", 64, "needs a process ID")
	d.expect("rabbitmqctl wait -P 1 file", 64, "both")
	d.expect("rabbitmqctl force_boot", 0, "not needed and changed nothing")
}

func TestLogTail(t *testing.T) {
	d := newDeployment(t)
	d.env["FIREMQ_HTTP"] = "127.0.0.1:1"
	log := filepath.Join(d.env["SYS_PREFIX"], "log")
	d.env["RABBITMQ_LOGS"] = log
	d.expect("rabbitmq-diagnostics log_tail", 69, "docker logs")
	d.write("log", "first\nsecond"+strings.Repeat("x", 100_000)+"\nthird\n")
	d.expect("rabbitmq-diagnostics -q log_tail -N 2", 0, "^secondx+\nthird\n$")
	d.expect("rabbitmq-diagnostics -q log_tail", 0, "^first\n")
	d.expect("rabbitmq-diagnostics log_tail -N 0", 64, "positive")
	d.expect("rabbitmq-diagnostics log_location", 0, "/log\n$")
	err := os.Chtimes(log, time.Time{}, time.Now().Add(-time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	d.env["FIREMQ_HTTP"] = "127.0.0.1:0"
	d.launch("rabbitmq-server")
	d.expect("rabbitmq-diagnostics log_tail", 69, "has not written to")
}
