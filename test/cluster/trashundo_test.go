//go:build linux

package cluster

import (
	"errors"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/tier"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// ctlAs runs a command as a user whose password is its name. The node and the user replace those of a
// printed undo command.
func (n *node) ctlAs(user string, args ...string) brokertest.Result {
	return brokertest.Run(n.c.t, "", nil, n.ctlArgs(user, args)...)
}

func (n *node) ctlArgs(user string, args []string) []string {
	return append(append([]string{"ctl"}, args...), "--url", "http://"+n.address(n.http), "--user", user, "--pass", user)
}

// mustCtl returns the output of a command that has to succeed.
func (n *node) mustCtl(args ...string) string {
	n.c.t.Helper()
	r := n.ctlAs("app", args...)
	if r.Code != 0 {
		n.c.t.Fatalf("%s: %+v", args, r)
	}
	return r.Stdout + r.Stderr
}

var undoLine = regexp.MustCompile(`undo within \w+: firemq ctl (.*)`)

// printedUndo returns the arguments of the undo command in an output, or nil.
func printedUndo(output string) []string {
	if match := undoLine.FindStringSubmatch(output); match != nil {
		return strings.Fields(match[1])
	}
	return nil
}

// publishNumbered publishes copies of a message with confirms. Their message IDs count from first.
func (n *node) publishNumbered(vhost, exchange, key string, first, count int, m amqp.Publishing) {
	n.c.t.Helper()
	m.DeliveryMode = amqp.Persistent
	must.Succeed(n.c.t, withChannel(n.c.t.Context(), n.url()+"/"+url.PathEscape(vhost), func(ch *amqp.Channel) error {
		if err := ch.Confirm(false); err != nil {
			return err
		}
		var confirms []*amqp.DeferredConfirmation
		for i := range count {
			m.MessageId = strconv.Itoa(first + i)
			confirm, err := ch.PublishWithDeferredConfirm(exchange, key, false, false, m)
			if err != nil {
				return err
			}
			confirms = append(confirms, confirm)
		}
		for _, confirm := range confirms {
			if !acknowledged(ch, confirm) {
				return errors.New("a publish was not confirmed")
			}
		}
		return nil
	}))
}

// messageIDs counts the copies of each message.
type messageIDs map[int]int

// browseIDs reads all pages of a browse operation. It returns nil if the source does not exist.
func (n *node) browseIDs(path string, query url.Values) messageIDs {
	n.c.t.Helper()
	ids := messageIDs{}
	query.Set("count", "10000")
	query.Set("truncate", "0")
	for {
		var page struct {
			Messages []struct {
				Properties struct {
					ID int `json:"message_id,string"`
				}
			}
			Cursor, Reason string
			More           bool
		}
		switch status := n.api("GET", path+"?"+query.Encode(), "", &page); status {
		case 200:
		case 404:
			return nil
		default:
			n.c.t.Fatalf("GET %s: status %d: %s", path, status, page.Reason)
		}
		for _, m := range page.Messages {
			ids[m.Properties.ID]++
		}
		if !page.More {
			return ids
		}
		query.Set("cursor", page.Cursor)
	}
}

func (n *node) queuedIDs(vhost, queue string) messageIDs {
	n.c.t.Helper()
	return n.browseIDs("/queues/"+url.PathEscape(vhost)+"/"+queue+"/messages", url.Values{})
}

func (n *node) trashedIDs(vhost, queue, entry string) messageIDs {
	n.c.t.Helper()
	return n.browseIDs("/trash/"+url.PathEscape(vhost)+"/messages", url.Values{"source": {queue}, "id": {entry}})
}

// trashSpace returns the size of the trash and its current limit, in bytes.
func (c *cluster) trashSpace() (size, limit int64) {
	leader := c.healthy()[0]
	metrics := fetch(leader.address(leader.http), "/metrics")
	value := func(name string) int64 {
		_, rest, _ := strings.Cut(metrics, "\n"+name+" ")
		text, _, _ := strings.Cut(rest, "\n")
		return int64(must.Get(strconv.ParseFloat(text, 64))(c.t))
	}
	return value("firemq_trash_bytes"), value("firemq_trash_limit_bytes")
}

// trashRoom returns the trash's current limit in MiB.
func (c *cluster) trashRoom() int {
	_, limit := c.trashSpace()
	return int(limit >> 20)
}

// undoablePurge is a purge of the queue "q", and the first entry of the trash.
type undoablePurge struct {
	*cluster
	count int
	undo  []string
}

// setMargin sets the free space above the disk alarm on each node.
func (c *cluster) setMargin(mib int) {
	const alarm = 48
	reserve := 8
	if len(c.nodes) > 1 {
		reserve = 128
	}
	for _, n := range c.nodes {
		n.setFree(mib + reserve + alarm)
	}
}

// trashHeadroom is the margin in MiB at which the trash is empty, and at which a restore stops.
const trashHeadroom = 128

// fillQueue publishes to the queue "q", and to any other that is bound to amq.fanout.
func (c *cluster) fillQueue(count, size int) *node {
	n := c.healthy()[0]
	n.declare("q", true, nil)
	n.publishNumbered("/", "amq.fanout", "", 0, count, amqp.Publishing{Body: make([]byte, size)})
	if got := len(n.queuedIDs("/", "q")); got != count {
		c.t.Fatalf("the queue has %d of %d messages", got, count)
	}
	return n
}

func (n *node) purgeIntoTrash(count int) *undoablePurge {
	output := n.mustCtl("purge", "q")
	if got := n.trashed("q"); got != count || printedUndo(output) == nil {
		n.c.t.Fatalf("the trash has %d of %d messages after:\n%s", got, count, output)
	}
	return &undoablePurge{n.c, count, printedUndo(output)}
}

// purgeOnTightDisk leaves the trash less than a journal segment of room to spare, so the first segment
// that a restore allocates takes the space of messages in the trash.
func (c *cluster) purgeOnTightDisk(count, size int) *undoablePurge {
	n := c.fillQueue(count, size)
	room := count*(size+128)>>20 + 6 // MiB
	c.await("the trash has little room", func() bool {
		c.setMargin(trashHeadroom + room) // again, if a node has preallocated a file meanwhile
		got := c.trashRoom()
		return got >= room-2 && got <= room+2
	})
	return n.purgeIntoTrash(count)
}

// restore runs the undo command, and compares its status with the places of the messages. It returns
// the number of duplicates in the queue.
func (p *undoablePurge) restore(n *node, flags ...string) (r brokertest.Result, duplicates int) {
	p.t.Helper()
	r = n.ctlAs("app", append(p.undo, flags...)...)
	trashed, queued := n.trashedIDs("/", "q", "1"), n.queuedIDs("/", "q")
	lost := 0
	for id := range p.count {
		if queued[id]+trashed[id] == 0 {
			lost++
		}
		duplicates += max(queued[id]-1, 0)
	}
	p.t.Logf("%d queued, %d in the trash, %d duplicates: %+v", len(queued), len(trashed), duplicates, r)
	switch {
	case lost > 0:
		p.t.Fatalf("%d of %d messages are lost", lost, p.count)
	case r.Code == 0 && len(queued) < p.count:
		p.t.Fatal("an incomplete restore has succeeded")
	case r.Code != 0 && (r.Code != 1 || len(trashed) == 0 || !strings.Contains(r.Stderr, "stay in the trash")):
		p.t.Fatal("the restore has failed for another reason than disk space")
	}
	return r, duplicates
}

// finish follows the advice of a restore that has stopped. It returns the number of duplicates.
func (p *undoablePurge) finish(n *node) int {
	p.t.Helper()
	for _, n := range p.nodes {
		n.setFree(1000)
	}
	p.await("the free space is noticed", func() bool { return p.trashRoom() > 500 })
	r, duplicates := p.restore(n)
	if r.Code != 0 || n.trashed("q") > 0 {
		p.t.Fatal("the restore is incomplete although the disk has space")
	}
	return duplicates
}

// withLargeTrash is forClusterAndStandalone with a trash that only the free disk space limits. The
// default size is a share of the disk, which setFree changes.
func withLargeTrash(t *testing.T, test func(*testing.T, *cluster)) {
	if !brokertest.Isolate(t) {
		return
	}
	start := func(c *cluster) *cluster {
		c.flags = append(c.flags, "--trash-size=10GiB")
		return c.mountDisks(1500).start()
	}
	t.Run("cluster", func(t *testing.T) { test(t, start(newCluster(t))) })
	t.Run("standalone", func(t *testing.T) { test(t, start(newSingle(t))) })
}

func (c *cluster) checkTightRestore(count, size int, flags ...string) {
	p, n := c.purgeOnTightDisk(count, size), c.nodes[0]
	p.restore(n, flags...)
	if duplicates := p.finish(n); duplicates > 0 {
		c.t.Errorf("the queue has %d duplicates", duplicates)
	}
}

func TestRestoreOnATightDiskLosesNothingAsRoot(t *testing.T) {
	withLargeTrash(t, func(t *testing.T, c *cluster) { c.checkTightRestore(21_000, 4000) })
}

// Another queue keeps the originals, so the restore frees no space for its copies.
func TestRestoreOfSharedMessagesOnATightDiskLosesNothingAsRoot(t *testing.T) {
	withLargeTrash(t, func(t *testing.T, c *cluster) {
		c.nodes[0].declare("archive", true, nil)
		c.checkTightRestore(2000, 50_000)
	})
}

func TestRestoreWithRateOnATightDiskLosesNothingAsRoot(t *testing.T) {
	withLargeTrash(t, func(t *testing.T, c *cluster) { c.checkTightRestore(1000, 85_000, "--rate=400") })
}

func TestInterruptedRestoreOnATightDiskLosesNothingAsRoot(t *testing.T) {
	withLargeTrash(t, func(t *testing.T, c *cluster) {
		p := c.purgeOnTightDisk(8500, 10_000)
		leader := c.healthy()[0]
		args := leader.ctlArgs("app", append(p.undo, "--rate=2000"))
		first := brokertest.Spawn(t, leader.command(append([]string{brokertest.Binary(t)}, args...)...))
		must.Succeed(t, withChannel(t.Context(), leader.url(), func(ch *amqp.Channel) (err error) {
			// There is no pause between the checks, so that the kill can hit the second request.
			for q := (amqp.Queue{}); err == nil && q.Messages <= 2000 && first.Running(); {
				q, err = ch.QueueDeclarePassive("q", true, false, false, false, nil)
			}
			leader.kill()
			return err
		}))
		if status := first.Wait(t); status == 0 {
			t.Fatalf("the interrupted restore has succeeded:\n%s", first.Output())
		}
		if len(c.nodes) > 1 {
			c.await("another node leads", func() bool {
				for _, n := range c.nodes {
					if s := n.status(); s.Serving && s.Leader != leader.name {
						return true
					}
				}
				return false
			})
		}
		leader.start()
		n := c.healthy()[0]
		p.restore(n)
		if duplicates := p.finish(n); duplicates > 0 {
			t.Errorf("the queue has %d duplicates", duplicates)
		}
	})
}

// Another program takes the trash's space between two parts of a restore.
func TestStoppedRestoreKeepsTheRestAcrossACrashAsRoot(t *testing.T) {
	withLargeTrash(t, func(t *testing.T, c *cluster) {
		const count = 1000
		n := c.fillQueue(count, 1000)
		p := n.purgeIntoTrash(count)
		n.mustCtl(append(p.undo, "--limit=100")...)
		for range 2 {
			c.setMargin(trashHeadroom - 10)
			c.await("the tight disk is noticed", func() bool { return c.trashRoom() < 500 })
			if r, _ := p.restore(n); r.Code != 1 || n.trashed("q") != count-100 {
				t.Fatal("the restore has not stopped")
			}
			n.kill()
			n.start()
			n = c.healthy()[0]
		}
		if duplicates := p.finish(n); duplicates > 0 {
			t.Errorf("the queue has %d duplicates", duplicates)
		}
	})
}

// The undo of the purge also recreates the queue, which leaves nothing of the deletion to undo.
func TestUndoOfADeletionSucceedsAfterItsQueueHasReturned(t *testing.T) {
	tier.System(t)
	c := newSingle(t).start()
	n := c.fillQueue(1, 10)
	purge := n.purgeIntoTrash(1)
	undoDeletion := printedUndo(n.mustCtl("delete-queue", "q"))
	n.mustCtl(purge.undo...)
	n.mustCtl(undoDeletion...)
	n.kill()
	c.start()
	n.mustCtl(undoDeletion...)
}
