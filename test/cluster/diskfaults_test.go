//go:build linux

package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/cluster/status"
	"github.com/firemq/firemq/test/internal/must"
)

// corruptions return the new content of a file, or nil to remove it. at is within its used part.
var corruptions = map[string]func(content []byte, at int) []byte{
	"flip a bit":   func(b []byte, at int) []byte { b[at] ^= 1 << (at % 8); return b },
	"zero a block": func(b []byte, at int) []byte { clear(b[at&^4095 : min(at&^4095+4096, len(b))]); return b },
	"truncate":     func(b []byte, at int) []byte { return b[:at] },
	"remove":       func([]byte, int) []byte { return nil },
}

// diskCampaign injects one fault at a time into a cluster under load.
type diskCampaign struct {
	*cluster
	h    *history
	rng  *rand.Rand
	free int // MiB on a disk that is not filled
}

func TestDiskFaultsAsRoot(t *testing.T) {
	if !isolate(t) {
		return
	}
	disk := 800 + 5**faultCount // MiB; the history grows until the end
	c := &diskCampaign{cluster: newCluster(t, quickElections).mountDisks(disk).start(), rng: rand.New(rand.NewPCG(*faultSeed, 0)), free: disk / 2}
	n := c.nodes[0]
	deadLetterTo := func(queue, limit string, value int) amqp.Table {
		return amqp.Table{"x-queue-type": "quorum", "x-dead-letter-exchange": "", "x-dead-letter-routing-key": queue, limit: value}
	}
	n.declare("dead", false, nil)
	n.declare("short", false, deadLetterTo("dead", "x-max-length", 0))
	n.declare("expiring", true, deadLetterTo("short", "x-message-ttl", 100))
	streams := []*streamHistory{c.newStreamHistory("all", 0), c.newStreamHistory("recent", 8<<20)}
	c.h = c.record()
	for _, s := range streams {
		c.h.run(c.nodes, s.follow)
	}
	c.h.run(c.nodes, func(ch *amqp.Channel) (err error) { // keeps retention and compaction busy
		for ticker := time.NewTicker(50 * time.Millisecond); err == nil; <-ticker.C {
			err = publish(ch, "recent", bytes.Repeat([]byte("#"), 64<<10))
		}
		return err
	})

	faults := map[string]func(nodes []*node){
		"fill one disk":  func(nodes []*node) { c.fill(nodes[:1], false) },
		"fill all disks": func(nodes []*node) { c.fill(nodes, false) },
		"fill and kill":  func(nodes []*node) { c.fill(nodes[:1+c.rng.IntN(len(nodes))], true) },
	}
	for name, inject := range processFaults {
		faults[name] = func(nodes []*node) {
			heal := inject(nodes)
			c.h.progress()
			heal()
		}
	}
	for name, corrupt := range corruptions {
		faults[name] = func(nodes []*node) { c.damage(nodes[0], corrupt) }
	}
	names := slices.Sorted(maps.Keys(faults))
	for i := range *faultCount {
		if i%len(names) == 0 {
			c.rng.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
		}
		name, nodes := names[i%len(names)], c.healed()
		c.h.progress()
		target := c.rng.IntN(2) // the leader or a follower
		t.Logf("fault %d: %s, node %s, leader %s", i+1, name, nodes[target].name, nodes[0].name)
		faults[name](append(nodes[target:], nodes[:target]...))
	}

	n = c.healed()[0]
	c.h.progress()
	c.h.verify(n)
	for _, s := range streams {
		s.verify(c.h, n)
	}
	c.verifyDeadLetters(n)
}

// healed is healthy, and also waits for the end of repairs. No node may exit.
func (c *diskCampaign) healed() []*node {
	c.t.Helper()
	c.awaitRunning("all nodes have healed", func() bool {
		return !slices.ContainsFunc(c.nodes, func(n *node) bool {
			s := n.status()
			return !s.Serving || slices.ContainsFunc(s.Nodes, func(x status.Node) bool { return x.Recovering || x.DiskFull || !x.Reachable })
		})
	})
	return c.healthy()
}

// fill leaves little or no space for a random time. With restart, the first node starts on its full disk.
func (c *diskCampaign) fill(nodes []*node, restart bool) {
	free := []int{0, 10, 100, 150}[c.rng.IntN(4)]
	c.t.Logf("%d MiB free on %d disks", free, len(nodes))
	for _, n := range nodes {
		n.setFree(free)
	}
	if restart {
		nodes[0].kill()
		nodes[0].start()
	}
	until := time.Now().Add(time.Duration(500+c.rng.IntN(2500)) * time.Millisecond)
	c.awaitRunning("the disk is freed", func() bool { return time.Now().After(until) })
	for _, n := range nodes {
		n.setFree(c.free)
	}
}

// damage corrupts one file of a stopped node, and starts it again.
func (c *diskCampaign) damage(n *node, corrupt func([]byte, int) []byte) {
	if c.rng.IntN(2) == 0 {
		n.kill()
	} else {
		n.stop()
	}
	name := c.pickFile(n)
	path := filepath.Join(n.data, "raft", name)
	original, err := os.ReadFile(path)
	must.Succeed(c.t, err)
	used := max(len(bytes.TrimRight(original, "\x00")), 1)
	at := c.rng.IntN(used)
	if c.rng.IntN(2) == 0 { // damage near the end looks most like an unfinished write
		at = used - 1 - at%8192
	}
	c.t.Logf("%s at byte %d of %d", name, at, used)
	if damaged := corrupt(slices.Clone(original), at); damaged == nil {
		must.Succeed(c.t, os.Remove(path))
	} else {
		must.Succeed(c.t, os.WriteFile(path, damaged, 0o600))
	}
	n.start()
	if !strings.HasPrefix(name, "files/") {
		return
	}
	// The node finds this damage in the background, so its status does not prove a repair.
	c.awaitRunning(name+" is repaired or deleted", func() bool {
		content, _ := os.ReadFile(path)
		obsolete := slices.ContainsFunc(c.nodes, func(other *node) bool {
			_, err := os.Stat(filepath.Join(other.data, "raft", name))
			return other != n && errors.Is(err, fs.ErrNotExist)
		})
		return obsolete || bytes.HasPrefix(content, original)
	})
}

// pickFile returns a file below raft/. The log, the state and the data files are equally likely.
func (c *diskCampaign) pickFile(n *node) string {
	groups := map[string][]string{}
	must.Succeed(c.t, fs.WalkDir(os.DirFS(filepath.Join(n.data, "raft")), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || name == "identity" || name == "reserve" || name == "state.spare" || strings.HasSuffix(name, ".tmp") {
			return err
		}
		info, err := d.Info()
		if err == nil && info.Size() > 0 {
			group, _, _ := strings.Cut(name, "/")
			groups[group] = append(groups[group], name)
		}
		return err
	}))
	files := groups[slices.Sorted(maps.Keys(groups))[c.rng.IntN(len(groups))]]
	return files[c.rng.IntN(len(files))]
}

// verifyDeadLetters checks that each confirmed message reaches the end of the dead-letter chain.
func (c *diskCampaign) verifyDeadLetters(n *node) {
	missing := maps.Clone(c.h.confirmed)
	defer func() {
		if len(missing) > 0 {
			c.t.Errorf("%d confirmed messages are not among the dead letters", len(missing))
		}
	}()
	n.retry(func(ch *amqp.Channel) error {
		deliveries, err := ch.Consume("dead", "", false, false, false, false, nil)
		for err == nil && len(missing) > 0 {
			d, ok := <-deliveries
			if !ok {
				return fmt.Errorf("read dead letters: %w", amqp.ErrClosed)
			}
			delete(missing, c.h.parse(d.Body))
		}
		return err
	})
}
