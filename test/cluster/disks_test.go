//go:build linux

package cluster

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

func TestCatchUpBySnapshot(t *testing.T) {
	t.Parallel()
	c := newCluster(t, quickElections).start()
	nodes := c.healthy()
	nodes[2].kill()
	check := nodes[1].store("large", 80<<20) // more than the log in memory, and than one WAL file
	nodes[2].start()
	c.await("a snapshot is installed", func() bool { return nodes[2].status().SnapshotsInstalled > 0 })
	c.await("the WAL is truncated", func() bool { return len(nodes[0].files("wal/*.wal")) <= 4 }) // one and three spares
	c.promote(nodes[2])
	check(nodes[0])
}

func TestEveryNodeIsWipedInTurn(t *testing.T) {
	t.Parallel()
	c := newCluster(t, quickElections).start()
	h := c.record()
	for _, n := range c.healthy() {
		n.wipe()
		n.start()
		c.healthy()
	}
	h.verify(c.nodes[0])
}

func (n *node) files(pattern string) []string {
	names, _ := filepath.Glob(filepath.Join(n.data, "raft", pattern))
	return names
}

func overwrite(t *testing.T, name string, offset int64) {
	f, err := os.OpenFile(name, os.O_WRONLY, 0)
	must.Succeed(t, err)
	_, err = f.WriteAt([]byte("damage"), offset)
	must.Succeed(t, errors.Join(err, f.Close()))
}

func TestDamageIsRepairedFromPeers(t *testing.T) {
	t.Parallel()
	c := newCluster(t, quickElections).start()
	check := c.nodes[0].store("victim", 1<<20)
	c.promote(c.healthy()[1]) // the message is now on disk only
	nodes := c.healthy()
	overwrite(t, nodes[0].files("files/*.seg")[0], 500_000)
	must.Succeed(t, os.Remove(nodes[1].files("files/*.seg")[0]))
	for _, n := range nodes[:2] {
		check(n)
		n.logs("damaged file repaired")
	}
	c.promote(nodes[1])
	check(nodes[1])
}

func TestFullDiskAsRoot(t *testing.T) {
	if !brokertest.Isolate(t) {
		return
	}
	c := newCluster(t, quickElections)
	for _, n := range c.nodes {
		brokertest.Shell(t, "mkdir $1; mount -t tmpfs -o size=800m none $1", n.data)
		defer brokertest.Shell(t, "umount -l $1", n.data)
	}
	h := c.start().record()
	for _, n := range c.healthy()[:2] {
		n.store("drained", 100)
		c.await("the reserve exists", func() bool {
			info, err := os.Stat(filepath.Join(n.data, "raft", "reserve"))
			return err == nil && info.Size() > 0
		})
		c.await("the file system shrinks to its content", func() bool { // fails if the node writes meanwhile
			const shrink = "mount -o remount,size=$(($(df -B1 --output=used $1 | tail -1))) $1"
			return exec.Command("sh", "-c", shrink, "sh", n.data).Run() == nil
		})
		c.await("publishers are blocked", func() bool {
			h.mu.Lock()
			defer h.mu.Unlock()
			return time.Since(h.lastConfirm) > time.Second && n.status().Serving
		})
		n.retry(func(ch *amqp.Channel) error { // needs a commit
			_, err := ch.QueuePurge("drained", false)
			return err
		})
		brokertest.Shell(t, "mount -o remount,size=800m $1", n.data)
		h.progress()
	}
	h.verify(c.healthy()[0])
}

func TestStalledDiskAsRoot(t *testing.T) {
	if !brokertest.Isolate(t) {
		return
	}
	c := newCluster(t, quickElections)
	n := c.nodes[0]
	const mount = "mkdir $1; truncate -s 1G $1.img; mkfs.ext4 -q $1.img; mount -o loop $1.img $1"
	if out, err := exec.Command("sh", "-ec", mount, "sh", n.data).CombinedOutput(); err != nil {
		t.Skipf("needs a loop device: %s", out)
	}
	defer brokertest.Shell(t, "fsfreeze -u $1 || :; umount -l $1", n.data)
	h := c.start().record()
	c.promote(n)
	c.nodes[1].fillQuorumQueue("prefetched", 20, nil)
	for round := range 2 { // as leader, then as follower
		n.prefetchAll("prefetched", 20)
		brokertest.Shell(t, "fsfreeze -f $1", n.data)
		h.progress()
		c.await("the node disconnects its clients", func() bool { return strings.Count(n.output(), "disk does not respond") > round })
		brokertest.Shell(t, "fsfreeze -u $1", n.data)
		c.healthy()
	}
	if n.ready() || !n.own().DiskUnstable {
		t.Errorf("after two stalls, the node is ready or stable: %+v", n.own())
	}
	expectCounts(t, n.prefetchAll("prefetched", 20), nil, nil)
	h.verify(n)
}
