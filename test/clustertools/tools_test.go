// Package clustertools tests the commands that operators run against a cluster.
package clustertools

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/harness"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

func TestMain(m *testing.M) { os.Exit(brokertest.Main(m.Run)) }

// node runs commands that reach it through its admin socket.
type node struct {
	t                     *testing.T
	name, data, amqp, pid string
}

func (n node) try(line string) (int, string) {
	ctx, cancel := context.WithTimeout(n.t.Context(), time.Minute)
	defer cancel()
	args := strings.Fields(line)
	if args[0] == "cluster" || args[0] == "ctl" || args[0] == "doctor" {
		args = append(args, "--data", n.data)
	}
	cmd := exec.CommandContext(ctx, brokertest.Binary(n.t), args...)
	cmd.Env = []string{"FIREMQ_DATA=" + n.data}
	out, _ := cmd.CombinedOutput()
	return cmd.ProcessState.ExitCode(), string(out)
}

// run checks a command's exit status and output, and returns the pattern's groups.
func (n node) run(line string, status int, pattern string) []string {
	n.t.Helper()
	return n.within(0, line, status, pattern)
}

func (n node) await(line string, status int, pattern string) []string {
	n.t.Helper()
	return n.within(30*time.Second, line, status, pattern)
}

func (n node) within(timeout time.Duration, line string, status int, pattern string) (groups []string) {
	n.t.Helper()
	check := func() error {
		got, out := n.try(line)
		groups = regexp.MustCompile("(?s)" + pattern).FindStringSubmatch(out)
		if got != status || groups == nil {
			return fmt.Errorf("%s on node %s: status %d, want %d and %s\n%s", line, n.name, got, status, pattern, out)
		}
		return nil
	}
	if timeout == 0 { // the command must succeed at its first run
		must.Succeed(n.t, check())
	} else {
		must.Succeed(n.t, must.Poll(100*time.Millisecond, timeout, check))
	}
	return groups
}

func (n node) kill() {
	pid, _ := strconv.Atoi(n.pid)
	if p, err := os.FindProcess(pid); err != nil || p.Kill() != nil {
		n.t.Fatalf("cannot kill node %s", n.name)
	}
}

type cluster struct {
	leader    node
	followers []node
	url       string
	stop      func()
}

func start(t *testing.T, dir, restartAfter string) (c cluster) {
	cmd := exec.Command(brokertest.Binary(t), "cluster", "local", "--random-ports", "--data", dir,
		"--restart-after", restartAfter, "--", "--cluster-election-timeout", brokertest.ElectionTimeout,
		"--kafka", "0", "--http=127.0.0.1:0")
	cmd.Stderr, cmd.SysProcAttr = os.Stderr, harness.DieWithParent(syscall.SIGTERM)
	out, err := cmd.StdoutPipe()
	if err != nil || cmd.Start() != nil {
		t.Fatal("cannot start the cluster")
	}
	c.stop = sync.OnceFunc(func() {
		cmd.Process.Signal(syscall.SIGTERM)
		if err := cmd.Wait(); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(c.stop)
	for lines := bufio.NewScanner(out); c.url == "" && lines.Scan(); {
		switch f := strings.Fields(lines.Text()); {
		case len(f) == 3 && f[0] == "SDK":
			c.url = f[2]
		case len(f) == 4 && len(f[0]) == 1:
			n := node{t, f[0], filepath.Join(dir, f[0]), f[2], f[1]}
			if n.await("cluster status", 0, `Leader +(\w).*3 of 3`)[1] == n.name {
				c.leader = n
			} else {
				c.followers = append(c.followers, n)
			}
		}
	}
	if len(c.followers) != 2 {
		t.Fatalf("the cluster did not form: %+v", c)
	}
	return c
}

func TestLoseNodesAndRecover(t *testing.T) {
	t.Parallel()
	c := start(t, t.TempDir(), "0")
	n, other := c.followers[0], c.followers[1]
	n.run("ctl declare-queue q --arg x-queue-type=quorum", 0, "")
	n.run("pub --queue q one --url "+c.url, 0, "")
	n.run("rabbitmqctl cluster_status", 0, "node firemq@"+n.name+".*Running Nodes\n\nfiremq@a\nfiremq@b\nfiremq@c\n")
	n.run("rabbitmqctl await_online_nodes 3", 0, "")
	n.run("rabbitmqctl await_online_quorum_plus_one", 0, "")
	n.run("rabbitmqctl check_if_node_is_quorum_critical", 0, "no queues")
	n.run("cluster recover", 1, "in use|running")

	c.leader.kill()
	n.await("cluster status", 0, "2 of 3.*unreachable")
	n.run("pub --queue q two --url "+c.leader.amqp+","+strings.TrimPrefix(n.amqp, "amqp://"), 0, "")
	n.run("sub q --peek --count 2 --url "+c.url, 0, "one\ntwo")
	n.run("rabbitmqctl quorum_status q", 0, "firemq@"+c.leader.name+`\W+noproc`)
	n.run("rabbitmqctl quorum_status q", 0, `leader\W+voter(\W+[1-9]\d*){7}`)
	n.run("rabbitmqctl check_if_node_is_quorum_critical", 69, "unavailable")
	n.run("rabbitmqctl await_online_quorum_plus_one --timeout 1", 75, "")
	n.run("cluster remove "+other.name, 1, "no majority")

	other.run("rabbitmqctl stop", 0, "firemq@"+other.name)
	n.await("cluster status --json", 1, `"leader":""`)
	n.run("rabbitmqctl ping", 0, "succeeded")
	n.run("rabbitmqctl cluster_status", 0, "Running Nodes\n\nfiremq@"+n.name+"\n\n")
	c.stop()

	n.run("doctor", 0, "cluster node.*No damage")
	n.run("cluster recover", 0, "confirmed messages may be missing")
	n.run("doctor", 0, "2 messages")
	n.run("cluster init --node-name a", 0, "first start applies")
	dir := t.TempDir()
	if err := os.Rename(n.data, filepath.Join(dir, "a")); err != nil {
		t.Fatal(err)
	}
	n.run("sub q --count 2 --url "+start(t, dir, "0").url, 0, "one\ntwo")
}

func TestRestartAndRemoveNodes(t *testing.T) {
	t.Parallel()
	c := start(t, t.TempDir(), "1s")
	n := c.followers[0]
	n.kill()
	n.await("cluster status", 0, "3 of 3")
	n.run("cluster add d nowhere", 1, "nowhere")
	n.run("cluster remove d", 1, "no such node")
	n.run("cluster add d "+strings.TrimPrefix(n.amqp, "amqp://"), 0, "added") // never joins
	n.await("cluster status", 0, "joining")
	n.run("cluster remove d", 0, "removed")
	c.leader.run("cluster remove "+c.leader.name, 0, "removed")
	n.await("cluster status", 0, "2 of 2")
}
