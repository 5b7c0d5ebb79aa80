package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/firemq/firemq/cmd/firemq/internal/cli"
	"github.com/firemq/firemq/internal/ports"
	"github.com/firemq/firemq/internal/procgroup"
	"github.com/firemq/firemq/internal/shell"
)

const (
	localStartTimeout = 2 * time.Minute
	localStopTimeout  = 15 * time.Second
)

// localCluster runs three nodes as child processes.
type localCluster struct {
	dir          string
	randomPorts  bool
	restartAfter time.Duration
	nodes        []*localNode
	sharedArgs   []string
	reservations []func() // each releases a port
	ready        atomic.Bool

	mu  sync.Mutex
	out io.Writer // guarded by mu
}

type localNode struct {
	name      string
	addresses map[string]string // by flag
	pid       atomic.Int64
}

func newClusterLocal(t terminal) *cobra.Command {
	l := &localCluster{out: t.out}
	c := &cobra.Command{
		Use:   "local",
		Short: "Run a three-node cluster on this machine, for testing",
		Long: `Local starts the nodes a, b and c on loopback, and prints their URLs and process IDs. Kill a node to
test failover. Ctrl-C stops all nodes.

The nodes ignore the configuration file and FIREMQ_* variables. Flags after -- go to every node.
A listener's port is that of node a. Nodes b and c add 10 and 20, and 0 chooses free ports.`,
		Example: `  firemq cluster local
  firemq cluster local --random-ports --data ./cluster -- --memory-limit 256MiB`,
		Args: func(c *cobra.Command, args []string) error {
			if c.ArgsLenAtDash() == 0 {
				return nil
			}
			return noArgs(c, args)
		},
		RunE: func(c *cobra.Command, args []string) error { return l.run(c.Context(), args) },
	}
	f := c.Flags()
	f.StringVar(&l.dir, "data", "", "keep data and logs in this `directory` (default: temporary, deleted on exit)")
	f.BoolVar(&l.randomPorts, "random-ports", false, "use free ports instead of the standard ports plus 0, 10 and 20")
	f.Var(newSeconds(&l.restartAfter, 10*time.Second), "restart-after", "delay before a stopped node restarts; 0 leaves it stopped")
	return c
}

func (l *localCluster) run(ctx context.Context, extraArgs []string) (err error) {
	signaled, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	defer func() {
		for _, release := range l.reservations {
			release()
		}
	}()
	err = l.assignPorts(extraArgs, l.claimPort)
	if err != nil {
		return err
	}
	if l.dir == "" {
		if l.dir, err = os.MkdirTemp("", "firemq-cluster-"); err != nil {
			return err
		}
		defer os.RemoveAll(l.dir)
	}
	if err := l.prepare(extraArgs); err != nil {
		return fmt.Errorf("cannot prepare the cluster's directory: %w", err)
	}
	ctx, fail := context.WithCancelCause(signaled)
	defer fail(nil)
	var running sync.WaitGroup
	for _, n := range l.nodes {
		running.Go(func() {
			if err := l.supervise(ctx, n); err != nil {
				fail(err)
			}
		})
	}
	if err := l.awaitReady(ctx); err != nil {
		fail(err)
	} else {
		l.ready.Store(true)
		l.printBanner()
	}
	if running.Wait(); signaled.Err() != nil {
		return nil
	}
	return context.Cause(ctx)
}

func (l *localCluster) claimPort(host string, port int) (int, error) {
	if port == 0 {
		free, release, err := ports.Reserve(1)
		l.reservations = append(l.reservations, release)
		if err != nil {
			return 0, err
		}
		return free[0], nil
	}
	probe, err := net.Listen("tcp", net.JoinHostPort(host, fmt.Sprint(port)))
	if err != nil {
		return 0, fmt.Errorf("cannot use port %d (%s): free it, choose another, or add --random-ports", port, cli.Cause(err))
	}
	return port, probe.Close()
}

func (l *localCluster) prepare(extraArgs []string) error {
	if err := os.MkdirAll(l.dir, 0o700); err != nil {
		return err
	}
	secret, config := filepath.Join(l.dir, "secret"), filepath.Join(l.dir, "nodes.toml")
	for file, content := range map[string]string{secret: rand.Text() + rand.Text(), config: "# Settings of all nodes."} {
		_, err := os.Stat(file)
		if errors.Is(err, fs.ErrNotExist) {
			err = os.WriteFile(file, []byte(content+"\n"), 0o600)
		}
		if err != nil {
			return err
		}
	}
	var peers []string
	for _, n := range l.nodes {
		peers = append(peers, n.name+"="+n.addresses[peerFlag])
	}
	l.sharedArgs = append([]string{
		"--config", config, "--cluster-secret-file", secret, "--cluster-peers", strings.Join(peers, ","),
	}, extraArgs...)
	return nil
}

// supervise runs a node until ctx ends. It fails only if the node stops before the cluster is ready.
func (l *localCluster) supervise(ctx context.Context, n *localNode) error {
	runtime.LockOSThread() // see StopWithParent
	defer runtime.UnlockOSThread()
	for {
		err := l.runNode(ctx, n)
		switch {
		case ctx.Err() != nil:
			return nil
		case !l.ready.Load():
			return fmt.Errorf("node %s did not start (%w): %s", n.name, err, l.lastLogLine(n))
		case l.restartAfter <= 0:
			l.printf("Node %s stopped (%v).\n", n.name, err)
			return nil
		}
		l.printf("Node %s stopped (%v). It restarts in %s.\n", n.name, err, l.restartAfter)
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(l.restartAfter):
		}
	}
}

// runNode runs one process and returns the reason for its end.
func (l *localCluster) runNode(ctx context.Context, n *localNode) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	log, err := os.OpenFile(l.logFile(n), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	args := append([]string{"--node-name", n.name, "--data", filepath.Join(l.dir, n.name)}, l.sharedArgs...)
	for flag, address := range n.addresses { // the last value of a flag applies
		args = append(args, "--"+flag, address)
	}
	cmd := exec.CommandContext(ctx, self, args...)
	cmd.Stderr, cmd.WaitDelay = log, localStopTimeout
	cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool {
		return strings.HasPrefix(v, "FIREMQ_") || strings.HasPrefix(v, "RABBITMQ_")
	})
	if runtime.GOOS != "windows" {
		cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	}
	procgroup.Isolate(cmd) // or Ctrl-C would reach the node twice, which skips its shutdown
	procgroup.StopWithParent(cmd)
	if err := cmd.Start(); err != nil {
		return err
	}
	if n.pid.Swap(int64(cmd.Process.Pid)) != 0 {
		l.printf("Node %s restarted with PID %d.\n", n.name, cmd.Process.Pid)
	}
	cmd.Wait()
	return errors.New(cmd.ProcessState.String())
}

func (l *localCluster) logFile(n *localNode) string { return filepath.Join(l.dir, n.name+".log") }

func (l *localCluster) lastLogLine(n *localNode) []byte {
	log, _ := os.ReadFile(l.logFile(n)) // the caller reports an error either way
	log = bytes.TrimSpace(log)
	return bytes.TrimPrefix(log[bytes.LastIndexByte(log, '\n')+1:], []byte("firemq: "))
}

func (l *localCluster) awaitReady(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, localStartTimeout)
	defer cancel()
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: time.Second}
	for _, n := range l.nodes {
		for {
			if res, err := client.Get("http://" + n.addresses["http"] + "/healthz?ready"); err == nil {
				if res.Body.Close(); res.StatusCode == http.StatusOK {
					break
				}
			}
			select {
			case <-ctx.Done():
				return fmt.Errorf("node %s is not ready after %s: %s", n.name, localStartTimeout, l.lastLogLine(n))
			case <-time.After(50 * time.Millisecond):
			}
		}
	}
	return nil
}

func (l *localCluster) printBanner() {
	var table strings.Builder
	w := tabwriter.NewWriter(&table, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "  NODE\tPID\tAMQP 0-9-1\tMANAGEMENT")
	for _, n := range l.nodes {
		fmt.Fprintf(w, "  %s\t%d\tamqp://%s\thttp://%s\n", n.name, n.pid.Load(), n.addresses["amqp"], n.addresses["http"])
	}
	w.Flush()
	for _, flag := range localListeners {
		if l.nodes[0].addresses[flag] != "" && !slices.Contains([]string{"amqp", "fire", "http", peerFlag}, flag) {
			fmt.Fprintf(&table, "\n  --%-9s %s", flag, l.addresses(flag))
		}
	}
	status := shell.Join("firemq", "cluster", "status", "--url", "http://"+l.nodes[0].addresses["http"])
	l.printf(`The cluster is ready. The default user is guest, with the password guest.

%s
  SDK URL     fire://%s
  Status      %s
  Data, logs  %s

Kill a node to test failover. Ctrl-C stops the cluster.
`, &table, l.addresses("fire"), status, l.dir)
}

func (l *localCluster) addresses(flag string) string {
	var all []string
	for _, n := range l.nodes {
		all = append(all, n.addresses[flag])
	}
	return strings.Join(all, ",")
}

func (l *localCluster) printf(format string, args ...any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	fmt.Fprintf(l.out, format, args...)
}
