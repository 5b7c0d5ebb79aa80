//go:build linux

package qualify

import (
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/bucket/buckettest"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// longestFault exceeds two election timeouts, and the time after which a leader gives up a follower.
const longestFault = 3 * time.Second

// fault is one kind of failure or intervention.
type fault struct {
	name string
	// inject affects the target, and returns what undoes that. It returns nil if nothing is left to undo.
	inject func(c *campaign, target *node) (heal func())
	// outage allows publishers to wait until the fault is healed. Otherwise they must continue.
	outage bool
}

// The cluster is healthy before each of these. Only the last exceeds what its majority must tolerate.
var clusterFaults = []fault{
	{name: "kill", inject: kill},
	{name: "terminate", inject: terminate},
	{name: "pause", inject: pause},
	{name: "power loss", inject: losePower},
	{name: "power loss on all nodes", inject: onAll(losePower), outage: true},
	{name: "failed write", inject: failWrite},
	{name: "failed writes on all nodes", inject: failAllWrites, outage: true},
	{name: "hung disk", inject: hangDisk},
	{name: "slow disk", inject: slowDisk},
	{name: "slow disks on all nodes", inject: slowAllDisks},
	{name: "full disk", inject: fillDisk, outage: true},
	{name: "full disks on all nodes", inject: onAll(fillDisk), outage: true},
	{name: "restart on a full disk", inject: restartOnFullDisk, outage: true},
	{name: "damaged file", inject: damageFile},
	{name: "damaged records on all nodes", inject: damageEveryCopy, outage: true},
	{name: "damaged log behind a burst", inject: damageTrailingLog},
	{name: "slow DNS and kill", inject: slowDNS},
	{name: "lost disk", inject: loseDisk},
	{name: "isolated", inject: partition(0, sendPaths, receivePaths)},
	{name: "cannot send", inject: partition(0, sendPaths)},
	{name: "cannot receive", inject: partition(0, receivePaths)},
	{name: "cannot accept", inject: partition(peerPort, receivePaths)},
	{name: "cannot send to one node", inject: partition(0, func(n *node) []path { return sendPaths(n)[:1] })},
	{name: "stuck connection for forwarded clients", inject: stickTunnel},
	{name: "stuck connections for log entries", inject: stickAppends},
	{name: "replace the node", inject: replaceNode},
	{name: "transfer leadership", inject: transferLeadership},
	{name: "drain", inject: drain},
	{name: "backup", inject: backUp},
	{name: "undo of a purge", inject: undoAcrossFailovers("/contents")},
	{name: "undo of a deletion", inject: undoAcrossFailovers("")},
	{name: "hung bucket", inject: failBucket(buckettest.Hang)},
	{name: "unavailable bucket", inject: failBucket(buckettest.Unavailable)},
	{name: "lost responses of the bucket", inject: failBucket(buckettest.LostResponse)},
	{name: "lost disks and restore from the bucket", inject: loseAllDisks, outage: true},
}

// Each of these coincides with a fault of the cluster.
var downstreamFaults = []fault{
	{name: "kill", inject: kill},
	{name: "terminate", inject: terminate},
	{name: "pause", inject: pause},
	{name: "power loss", inject: losePower},
	{name: "failed write", inject: failWrite},
	{name: "hung disk and power loss", inject: hangDiskAndLosePower},
	{name: "full disk", inject: fillDisk},
	{name: "cannot send", inject: partition(0, sendPaths)},
	{name: "cannot receive", inject: partition(0, receivePaths)},
}

// selectFaults compiles the pattern of -faults. A campaign without faults would pass, so the
// pattern must match at least one.
func selectFaults(pattern string) (*regexp.Regexp, error) {
	selected, err := regexp.Compile(pattern)
	if err != nil {
		return nil, fmt.Errorf("invalid -faults: %w", err)
	}
	var names []string
	for _, f := range slices.Concat(clusterFaults, downstreamFaults, historyFaults) {
		names = append(names, f.name)
	}
	if slices.ContainsFunc(names, selected.MatchString) {
		return selected, nil
	}
	slices.Sort(names)
	return nil, fmt.Errorf("-faults %q matches none of the faults: %s", pattern, strings.Join(slices.Compact(names), ", "))
}

func TestSelectFaults(t *testing.T) {
	for pattern, want := range map[string]string{
		"":                    "",
		"power|disk":          "",
		"disk and power loss": "", // only the downstream broker has this fault
		"powr":                "matches none of the faults: backup, cannot accept,",
		"(":                   "invalid -faults",
	} {
		_, err := selectFaults(pattern)
		if (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("pattern %q: got the error %v, want %q", pattern, err, want)
		}
	}
}

// injectFaults injects each selected fault once.
func (c *campaign) injectFaults(selected *regexp.Regexp) {
	shuffled := func(faults []fault, count int) []fault {
		faults = slices.DeleteFunc(slices.Clone(faults), func(f fault) bool { return !selected.MatchString(f.name) })
		faults = append(faults, make([]fault, max(count-len(faults), 0))...)
		c.rng.Shuffle(len(faults), func(i, j int) { faults[i], faults[j] = faults[j], faults[i] })
		return faults
	}
	upstream := shuffled(clusterFaults, 1)
	small := shuffled(historyFaults, len(upstream))
	for i, downstream := range shuffled(downstreamFaults, len(small)) {
		f := upstream[i%len(upstream)]
		leader := c.healthy()
		target := leader
		if c.rng.IntN(3) == 0 {
			target = c.others(leader)[c.rng.IntN(2)]
		}
		healDownstream := downstream.start(c, c.downstream)
		c.note("leader %s", leader.Name)
		heal := f.start(c, target)
		if !f.outage {
			c.awaitConfirms()
		}
		healSmall := small[i%len(small)].start(c, c.small)
		c.hold(longestFault)
		healSmall()
		heal()
		healDownstream()
		// Otherwise the next fault hits clients and links that are still recovering.
		if c.rng.IntN(3) == 0 {
			c.healthy()
			c.checkService()
		}
	}
	c.healthy()
}

// start injects the fault, unless it is the zero value.
func (f fault) start(c *campaign, target *node) (heal func()) {
	if f.inject == nil {
		return func() {}
	}
	c.note("fault on %s: %s", target.Name, f.name)
	undo := f.inject(c, target)
	return func() {
		if undo != nil {
			c.note("heal %s", target.Name)
			undo()
		}
	}
}

// onAll applies a fault to all members. They are paused meanwhile, so that none can react to the others.
func onAll(inject func(*campaign, *node) func()) func(*campaign, *node) func() {
	return func(c *campaign, _ *node) func() {
		var resumes, heals []func()
		for _, n := range c.members {
			resumes = append(resumes, pause(c, n))
		}
		for _, n := range c.members {
			heals = append(heals, inject(c, n))
		}
		sequence(resumes...)()
		return sequence(heals...)
	}
}

func sequence(steps ...func()) func() {
	return func() {
		for _, step := range steps {
			step()
		}
	}
}

func kill(_ *campaign, n *node) func() {
	n.kill()
	return n.start
}

// slowDNS needs a failover, and a restart, while each answer takes longer than a connection may.
func slowDNS(c *campaign, n *node) func() {
	delay := []time.Duration{2 * time.Second, time.Hour}[c.rng.IntN(2)]
	c.note("  DNS answers take %s", delay)
	c.dns.Delay(delay)
	n.kill()
	return func() {
		n.start()
		c.healthy()
		c.dns.Delay(0)
	}
}

func terminate(_ *campaign, n *node) func() {
	n.stop()
	return n.start
}

func pause(_ *campaign, n *node) func() {
	n.Signal(syscall.SIGSTOP)
	return func() { n.Signal(syscall.SIGCONT) }
}

func losePower(c *campaign, n *node) func() {
	n.kill()
	n.disk.CutPower(c)
	return n.start
}

func hangDisk(c *campaign, n *node) func() { return n.disk.Hang(c) }

// hangDiskAndLosePower widens the time in which a broker has accepted messages but not stored them.
func hangDiskAndLosePower(c *campaign, n *node) func() {
	resume := n.disk.Hang(c)
	return func() {
		n.up = false
		n.Signal(syscall.SIGKILL) // takes effect when the blocked write returns
		resume()
		losePower(c, n)()
	}
}

// fillDisk leaves no space, or so little that the broker reaches one of its limits.
func fillDisk(c *campaign, n *node) func() {
	free := []int64{0, 10, 100, 150}[c.rng.IntN(4)]
	if n == c.small {
		free /= 10 // its limit is lower
	}
	c.note("  %d MiB are free on %s", free, n.Name)
	return n.disk.Fill(c, free<<20)
}

func restartOnFullDisk(c *campaign, n *node) func() {
	release := fillDisk(c, n)
	n.kill()
	n.start()
	return release
}

func loseDisk(_ *campaign, n *node) func() {
	n.wipe()
	return n.start
}

// path is a sender and a receiver.
type path [2]*node

func sendPaths(n *node) (paths []path) {
	peers := n.c.others(n)
	if !n.clustered() {
		peers = n.c.hosts // the members can change meanwhile
	}
	for _, peer := range peers {
		paths = append(paths, path{n, peer})
	}
	return paths
}

func receivePaths(n *node) (paths []path) {
	for _, p := range sendPaths(n) {
		paths = append(paths, path{p[1], p[0]})
	}
	return paths
}

// partition silently drops packets between brokers. Clients still reach all of them.
func partition(port int, selectors ...func(*node) []path) func(*campaign, *node) func() {
	return func(c *campaign, n *node) func() {
		var restores []func()
		for _, paths := range selectors {
			for _, p := range paths(n) {
				restores = append(restores, brokertest.Drop(c, p[0].Options.Host, p[1].Options.Host, port))
			}
		}
		return sequence(restores...)
	}
}

// replaceNode adds the spare host and removes the target, which becomes the spare.
func replaceNode(c *campaign, old *node) func() {
	spare := c.hosts[slices.IndexFunc(c.hosts, func(n *node) bool { return !slices.Contains(c.members, n) })]
	entry := c.others(old)[0]
	c.members = append(c.members, spare)
	spare.start()
	c.firemq("cluster", "add", spare.Name, spare.peerAddress(), "--url", entry.url("http", "http"))
	c.healthy()
	old.up = false
	c.await(old.Name+" is removed", func() error { return entry.request("DELETE", "/api/cluster/nodes/"+old.Name, nil) })
	old.Fails(c, *patience)
	old.wipe()
	c.members = c.others(old)
	return nil
}

func transferLeadership(c *campaign, entry *node) func() {
	c.firemq("cluster", "transfer", "--url", entry.url("http", "http"))
	return nil
}

func drain(c *campaign, n *node) func() {
	c.rabbitTool(n, "rabbitmq-upgrade", "drain")
	return func() { c.rabbitTool(n, "rabbitmq-upgrade", "revive") }
}

// backUp restores a backup on another host, which must have all that was confirmed before it began.
func backUp(c *campaign, n *node) func() {
	archive := filepath.Join(c.restored.disk.Dir, "backup.tar")
	before := c.load.mark()
	c.firemq("ctl", "backup", archive, "--data", n.Options.Data)
	return func() {
		c.firemq("restore", archive, "--data", c.restored.Options.Data)
		c.firemq("doctor", "--data", c.restored.Options.Data)
		c.restored.start()
		c.load.auditBackup(before, nil)
		c.restored.wipe()
	}
}
