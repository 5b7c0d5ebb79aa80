//go:build linux

package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
)

const damageRecords = 10

func recordBody(queue string, i int) []byte {
	return bytes.Repeat(fmt.Appendf(nil, "<%s %d>", queue, i), 1000)
}

// storeRecords fills the queues "quorum" and "stream", and stops the nodes when only their files have the messages.
func (c *cluster) storeRecords() {
	leader := c.healthy()[0]
	must.Succeed(c.t, withChannel(c.t.Context(), leader.url(), func(ch *amqp.Channel) error {
		for _, queue := range []string{"quorum", "stream"} {
			_, err := ch.QueueDeclare(queue, true, false, false, false, amqp.Table{"x-queue-type": queue})
			for i := 0; i < damageRecords && err == nil; i++ {
				err = publish(ch, queue, recordBody(queue, i))
			}
			if err != nil {
				return err
			}
		}
		return nil
	}))
	leader.stop() // writes the stream's file
	leader.start()
	applied := c.healthy()[0].own().Log.Applied
	for _, n := range c.nodes {
		c.await("a restart replays none of it from the Raft log", func() bool {
			var durable uint64
			fmt.Sscanf(string(must.Get(os.ReadFile(n.files("state")[0]))(c.t)), `{"index":%d`, &durable)
			return durable >= applied
		})
	}
	for _, n := range c.nodes {
		n.kill()
	}
	c.flags = append(c.flags, quickElections)
}

// flip changes a bit in the middle of a text, in every file that has it.
func (n *node) flip(pattern string, text []byte) {
	flipped := false
	for _, name := range n.files(pattern) {
		content := must.Get(os.ReadFile(name))(n.c.t)
		if at := bytes.Index(content, text); at >= 0 {
			content[at+len(text)/2] ^= 1 << slices.Index(n.c.nodes, n)
			must.Succeed(n.c.t, os.WriteFile(name, content, 0o600))
			flipped = true
		}
	}
	if !flipped {
		n.c.t.Fatalf("no file %s of node %s has %.20s", pattern, n.name, text)
	}
}

func (n *node) damageRecord(i int) {
	n.flip("files/*.seg", recordBody("quorum", i))
	n.flip("files/*-*-*-*.seg", recordBody("stream", i))
}

// expectRecords reads both queues up to their last message, without removing any.
func (n *node) expectRecords(want string) {
	n.c.t.Helper()
	for queue, args := range map[string]amqp.Table{"quorum": nil, "stream": {"x-stream-offset": "first"}} {
		var got string
		n.retry(func(ch *amqp.Channel) error {
			got = ""
			ch.Qos(damageRecords, 0, false)
			deliveries, err := ch.Consume(queue, "", false, false, false, false, args)
			if err != nil {
				return err
			}
			for d := range deliveries {
				i := int(d.Body[len(queue)+2] - '0')
				if !bytes.Equal(d.Body, recordBody(queue, i)) {
					n.c.t.Errorf("message %d of %s is wrong", i, queue)
				}
				got += strconv.Itoa(i)
				if i == damageRecords-1 {
					return nil
				}
			}
			return errors.New("the channel closed")
		})
		if got != want {
			n.c.t.Errorf("%s has the messages %s, want %s", queue, got, want)
		}
	}
}

func (n *node) reportsLoss() bool {
	_, report := apiAt(n.address(n.http)).Request("GET", "/api/health/report", nil)
	return strings.Contains(report, "journal-damaged")
}

func TestClusterOfOneSkipsDamagedRecords(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.nodes = c.nodes[:1]
	n := c.nodes[0]
	c.start().storeRecords()
	n.damageRecord(4)
	n.flip("files/*definitions.json", []byte(`"app"`))
	must.Succeed(t, os.Remove(slices.Max(n.files("files/*checkpoint"))))
	n.start()
	n.expectRecords("012356789")
	c.await("the loss is reported", n.reportsLoss)
	c.healthy()
	n.run("ctl", "backup", filepath.Join(t.TempDir(), "backup.tar"))
	n.kill()
	n.start()
	n.expectRecords("012356789")
}

func TestOnlyRecordsThatNoMemberHasAreSkipped(t *testing.T) {
	t.Parallel()
	for fate, want := range map[string]string{"returns": "0123456789", "is damaged too": "012356789", "is replaced": "012356789"} {
		t.Run("the third node "+fate, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t)
			c.start().storeRecords()
			for i, n := range c.nodes {
				n.damageRecord(i)
			}
			for _, n := range c.nodes[:2] {
				n.damageRecord(4)
				n.start()
			}
			for _, n := range c.nodes[:2] {
				n.logs("node c: it is unreachable")
			}
			third := c.nodes[2]
			switch fate {
			case "is damaged too":
				third.damageRecord(4)
			case "is replaced":
				third.wipe()
			}
			third.start()
			third.expectRecords(want)
			c.promote(third)
			third.expectRecords(want)
			if fate != "returns" {
				c.await("the loss is reported", third.reportsLoss)
			} else if third.reportsLoss() {
				t.Error("a loss is reported")
			}
		})
	}
}
