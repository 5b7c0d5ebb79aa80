package ctl

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"syscall"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/firemq/firemq/internal/apiclient"
	"github.com/firemq/firemq/internal/cluster/status"
	"github.com/firemq/firemq/internal/ops"
)

// NewCluster returns "firemq cluster" with the commands that use the API.
func NewCluster(p Process) *cobra.Command {
	root := &cobra.Command{
		Use:   "cluster COMMAND",
		Short: "Try, inspect, change or recover a cluster",
		Long: `A cluster replicates all durable state and stays available while a majority of its nodes runs.

The commands status, transfer, add and remove connect to any running node, like "firemq ctl".
The command await-stop concerns the node that it connects to.
The commands init and recover work on the data directory of a stopped node.`,
		Example: `  firemq cluster local
  firemq cluster status
  firemq cluster transfer b
  firemq cluster add d mq-d.example.com:25672
  firemq cluster remove c`,
		Args: noArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			return usagef("missing command: see %s --help", c.CommandPath())
		},
	}
	x := newCtl(p)
	for _, c := range []*cobra.Command{
		x.verb("status", "Show the leader and all nodes; exit with 1 if no leader accepts clients", x.clusterStatus),
		x.verb("transfer [NODE]", "Move leadership to NODE or to the best follower; all clients reconnect", x.transferLeadership),
		x.awaitStopVerb(),
		x.verb("add NAME HOST:PORT", "Add a node by its --node-name and peer address", x.addNode),
		x.verb("remove NAME", "Remove a node permanently", x.removeNode),
	} {
		x.addConnectionFlags(c)
		root.AddCommand(c)
	}
	return root
}

func (x *ctl) clusterStatus([]string) error {
	p, err := x.call(ops.GetCluster.At())
	if err != nil {
		return err
	}
	var c status.Cluster
	if err := apiclient.Decode(p, &c); err != nil {
		return err
	}
	if x.asJSON {
		err = x.raw(p)
	} else {
		err = writeClusterStatus(x.t.out, c)
	}
	if err == nil && !c.Serving {
		return errors.New("no leader accepts clients: " + notServingAdvice(c))
	}
	return err
}

func notServingAdvice(c status.Cluster) string {
	for _, n := range c.Nodes {
		switch {
		case n.Name != c.Self:
		case n.Diverged:
			return "this node has diverged; stop it, move its data directory aside and start it with an empty one"
		case n.ClaimedBy != "":
			return "another cluster claims this node; stop the cluster that is obsolete, and restart this node"
		case n.Damaged > 0:
			return "a damaged file is being repaired; check this node's log, and start any unreachable node, which may have an intact copy"
		}
	}
	if c.Leader != "" {
		return "the leader has not started its broker; check the log of node " + printable(c.Leader)
	}
	return "start the unreachable nodes, and check their logs and the network; if a majority has lost its data, see firemq cluster recover"
}

func writeClusterStatus(out io.Writer, c status.Cluster) error {
	if c.ID == "" && len(c.Nodes) == 1 {
		_, err := fmt.Fprintf(out, "%s is a standalone broker. See \"firemq cluster init --help\".\n", printable(c.Self))
		return err
	}
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintf(w, "Cluster\t%s, as seen by node %s\n", printable(cmp.Or(c.ID, "not formed yet")), printable(c.Self))
	fmt.Fprintf(w, "Leader\t%s (term %d)\n", printable(cmp.Or(c.Leader, "none")), c.Term)
	if voters, reachable := c.Voters(); voters > 0 {
		fmt.Fprintf(w, "Voters\t%d of %d reachable, %d needed\n", reachable, voters, voters/2+1)
	}
	if c.Version > 0 {
		fmt.Fprintf(w, "Version\t%s\n", clusterVersion(c))
	}
	fmt.Fprintln(w, "\nNAME\tADDRESS\tROLE\tLAG\tVERSION\tSTATE")
	for _, n := range c.Nodes {
		fmt.Fprintf(w, "%s\t%s\t%s\t%d\t%s\t%s\n", printable(n.Name), printable(n.Address), printable(n.Role),
			n.Lag, printable(cmp.Or(n.Version, "-")), printable(nodeState(n)))
	}
	return w.Flush()
}

// clusterVersion describes the cluster version, and the highest one that each node supports.
func clusterVersion(c status.Cluster) string {
	var supported []string
	for _, n := range c.Nodes {
		if n.MaxVersion > 0 {
			supported = append(supported, fmt.Sprintf("%s %d", printable(n.Name), n.MaxVersion))
		}
	}
	if len(supported) == 0 { // the broker is older than this command
		return fmt.Sprint("cluster version ", c.Version)
	}
	return fmt.Sprintf("cluster version %d (highest supported: %s)", c.Version, strings.Join(supported, ", "))
}

func nodeState(n status.Node) string {
	if n.Diverged {
		return "diverged: " + n.Error + " (see the leader's health report)"
	}
	if !n.Reachable {
		return strings.TrimSuffix("unreachable: "+n.Error, ": ")
	}
	state := "running"
	if n.Drained {
		state = "drained"
	}
	if n.Error != "" {
		state += ", " + n.Error
	}
	if n.Stopping {
		state += ", stopping"
	} else if n.AwaitsStop {
		state += ", waiting to stop"
	}
	if n.Copy.TotalBytes > 0 {
		state += fmt.Sprintf(", copying (%d of %d MiB)", n.Copy.Bytes>>20, n.Copy.TotalBytes>>20)
	} else if n.Behind() {
		state += fmt.Sprintf(", catching up (%d MiB)", n.LagBytes>>20)
	}
	if n.ClaimedBy != "" {
		state += ", refusing clients (claimed by " + n.ClaimedBy + "; see its log)"
	}
	if offset, wrong := n.ClockOffset(); wrong {
		state += ", clock differs by " + offset.Round(time.Second).String()
	}
	if n.Preferred {
		state += ", preferred leader"
	}
	if n.Recovering {
		state += ", recovering from a damaged Raft log (not voting; check its disk)"
	}
	if n.DiskFull {
		state += ", disk full (waiting for free space)"
	}
	if n.DiskSlow {
		state += ", disk slow"
	}
	if n.DiskUnstable {
		state += ", disk unstable"
	}
	if n.ForwardingFails {
		state += ", not forwarding clients"
	}
	if n.Throttling {
		state += ", throttling publishers"
	}
	if n.CommitDelayMillis >= 1000 {
		state += fmt.Sprintf(", delaying commits by %d s", n.CommitDelayMillis/1000)
	}
	if n.MemoryAlarm {
		state += ", memory alarm"
	}
	if n.DiskAlarm || n.BlocksPublishers {
		state += ", disk alarm"
	}
	if n.InodeAlarm {
		state += " (inodes)"
	}
	if n.Damaged > 0 {
		state += ", " + count(n.Damaged, "corrupt file")
	}
	return state
}

// transferLeadership does not retry, because a second request could move leadership again.
func (x *ctl) transferLeadership(args []string) error {
	var body ops.LeaderChoice
	if len(args) > 0 {
		body.Node = args[0]
	}
	p, err := x.call(ops.TransferLeadership.With(body))
	if err != nil {
		return err
	}
	if x.asJSON {
		return x.raw(p)
	}
	var result ops.Leader
	if err := json.Unmarshal(p, &result); err != nil {
		return fmt.Errorf("invalid response from the management API: %w", err)
	}
	return x.say("node %s is the leader", printable(result.Leader))
}

func (x *ctl) addNode(args []string) error {
	if _, err := x.changeMembership(ops.PutMember.With(ops.MemberAddress{Address: args[1]}, args[0])); err != nil {
		return err
	}
	x.warnOfPeerLists()
	return x.say("node %s added; start it with an empty data directory, and it votes when it has caught up", printable(args[0]))
}

// warnOfPeerLists names each node whose peer list omits a member. The addition has succeeded, so a
// failed request is no error. The health report repeats the warnings that are urgent.
func (x *ctl) warnOfPeerLists() {
	var c status.Cluster
	p, err := x.call(ops.GetCluster.At())
	if err != nil || json.Unmarshal(p, &c) != nil {
		return
	}
	for _, n := range c.Nodes {
		if unlisted := c.Unlisted(n); len(unlisted) > 0 {
			fmt.Fprintf(x.t.err, "warning: --cluster-peers of node %s omits %s; add the missing nodes before you replace %[1]s, "+
				"or it could found a second cluster while they are down\n", printable(n.Name), printable(strings.Join(unlisted, ", ")))
		}
	}
}

func (x *ctl) removeNode(args []string) error {
	retried, err := x.changeMembership(ops.DeleteMember.At(args[0]))
	if retried && apiclient.IsNotFound(err) { // an interrupted attempt may have succeeded
		return x.say("node %s is not a member of the cluster", printable(args[0]))
	}
	if err != nil {
		return err
	}
	return x.say("node %s removed; it can rejoin only with an empty data directory", printable(args[0]))
}

const (
	membershipTimeout = 30 * time.Second
	membershipRetry   = 300 * time.Millisecond
)

// changeMembership repeats an idempotent request while the leader changes.
func (x *ctl) changeMembership(call ops.Call) (retried bool, err error) {
	for deadline := time.Now().Add(membershipTimeout); ; retried = true {
		_, err = x.call(call)
		if !isTemporary(err) || time.Now().After(deadline) {
			return retried, err
		}
		select {
		case <-x.c.Context().Done():
			return retried, err
		case <-time.After(membershipRetry):
		}
	}
}

// isTemporary reports whether a request may succeed after a leader change has ended.
func isTemporary(err error) bool {
	return apiclient.Status(err) == http.StatusServiceUnavailable || errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET)
}
