package ctl

import (
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/firemq/firemq/internal/apiclient"
	"github.com/firemq/firemq/internal/cluster/status"
	"github.com/firemq/firemq/internal/ops"
)

func (x *ctl) awaitStopVerb() *cobra.Command {
	var timeout time.Duration
	c := x.verb("await-stop", "Wait until the majority no longer needs this node, or all nodes want to stop",
		func([]string) error { return x.awaitStop(timeout) })
	c.Long = `Wait until the other nodes are a majority with complete copies. Run it before you stop a node.

It also ends when waiting cannot help: all reachable nodes want to stop, the cluster has had no
leader for 15 s, or it is healthy and has fewer than three nodes.`
	c.Example = "  firemq cluster await-stop --timeout 10m && systemctl restart firemq"
	c.Flags().DurationVar(&timeout, "timeout", 0, "exit with 1 after this time; 0 waits without a limit")
	return c
}

// awaitStop repeats a request that waits for some seconds. Each one renews the node's announcement.
func (x *ctl) awaitStop(timeout time.Duration) error {
	began, shown := time.Now(), ""
	for {
		_, err := x.call(ops.AwaitStop.At())
		if err == nil {
			return x.sayMayStop()
		}
		if apiclient.IsNotFound(err) {
			return errors.New("await-stop needs FireMQ 0.2.0 on the node: check that firemq cluster status shows all nodes as reachable and without lag")
		}
		if !isTemporary(err) || timeout > 0 && time.Since(began) > timeout {
			return err
		}
		if err.Error() != shown {
			shown = err.Error()
			fmt.Fprintln(x.t.err, "waiting:", printable(shown))
		}
		select {
		case <-x.c.Context().Done():
			return err
		case <-time.After(membershipRetry):
		}
	}
}

// sayMayStop tells a safe stop from one for which waiting cannot help.
func (x *ctl) sayMayStop() error {
	var c status.Cluster
	p, err := x.call(ops.GetCluster.At())
	if err == nil && json.Unmarshal(p, &c) == nil && c.ID != "" && c.Critical(c.Self) {
		return x.say("this node may stop, because waiting cannot help; the cluster then has no majority")
	}
	return x.say("this node may stop")
}
