//go:build linux

package cluster

import (
	"bytes"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/tier"
	"github.com/firemq/firemq/test/internal/brokertest"
)

const oldMessages = 300

func oldBody(i int) []byte { return bytes.Repeat(fmt.Appendf(nil, "%10d", i), 2000) }

// Compaction copies old messages while the saved state trails the log. An entry before the copies is
// then damaged. The state trails only under load, and with 1 GiB of free space.
func TestOldMessagesSurviveADamagedLog(t *testing.T) {
	tier.Load(t)
	for _, size := range []int{1, 3} {
		for _, damage := range []string{"flip", "erase"} {
			t.Run(fmt.Sprint(size, " nodes ", damage), func(t *testing.T) {
				c := newCluster(t)
				c.nodes = c.nodes[:size]
				nodes := c.start().healthy()
				survivor := nodes[size-1]
				entry := killAfterCompaction(nodes[0], survivor)
				if damage == "flip" {
					entry.FlipData(t)
				} else {
					entry.Erase(t)
				}
				if size == 1 && damage == "flip" {
					survivor.start()
					survivor.logs("nothing is lost")
					c.healthy()
					checkOldMessages(t, survivor.url())
					return
				}
				r := brokertest.Run(t, "", nil, "cluster", "recover", "--data", survivor.data)
				if r.Code != 0 || strings.Contains(r.Stderr, "you delete") {
					t.Errorf("recover: %+v", r)
				}
				recovered := must.Get(url.Parse(brokertest.Start(t, brokertest.Options{Data: survivor.data}).AMQPURL))(t)
				checkOldMessages(t, "amqp://app:app@"+recovered.Host)
			})
		}
	}
}

// killAfterCompaction returns the first large entry after the state of the survivor.
func killAfterCompaction(leader, survivor *node) brokertest.RaftEntry {
	c, t := leader.c, leader.c.t
	leader.declare("old", false, nil)
	leader.declare("gone", false, nil)
	leader.declare("traffic", false, amqp.Table{"x-max-length": int32(1)})
	must.Succeed(t, withChannel(t.Context(), leader.url(), func(ch *amqp.Channel) error {
		filler := bytes.Repeat([]byte("f"), 1<<20)
		for i := range oldMessages {
			must.Succeed(t, publish(ch, "old", oldBody(i)))
			must.Succeed(t, publish(ch, "gone", filler[:190_000]))
		}
		filled := leader.own().Log.Applied
		c.await("the state has the old messages", func() bool { return brokertest.ReadRaftState(t, survivor.data).Index >= filled })
		watch := brokertest.RemovalWatch{Data: survivor.data, Segments: brokertest.ReadRaftState(t, survivor.data).Segments[:2]}
		send := func(mib int) {
			for range mib {
				must.Succeed(t, publish(ch, "traffic", filler))
			}
		}
		send(100)
		apiAt(leader.address(leader.http)).Call(t, "DELETE", "/api/queues/%2F/gone/contents?permanent=true", nil)
		c.await("compaction has removed an old segment", func() bool {
			send(4)
			return watch.Seen(t)
		})
		send(4)
		return nil
	}))
	for _, n := range c.nodes {
		n.kill()
	}
	state := brokertest.ReadRaftState(t, survivor.data)
	entries := state.Entries(t)
	i := slices.IndexFunc(entries, func(e brokertest.RaftEntry) bool { return e.Size > 100_000 })
	if i < 0 {
		t.Skip("the state has not trailed the log; the test needs an idle machine and 1 GiB of free space")
	}
	t.Logf("entry %d is damaged; state: %+v", entries[i].Index, state)
	return entries[i]
}

func checkOldMessages(t *testing.T, url string) {
	must.Succeed(t, withChannel(t.Context(), url, func(ch *amqp.Channel) error {
		q := must.Get(ch.QueueDeclarePassive("old", true, false, false, false, nil))(t)
		if q.Messages != oldMessages {
			return fmt.Errorf("%d of %d old messages are left", q.Messages, oldMessages)
		}
		for i := range oldMessages {
			d, _, err := ch.Get("old", true)
			if err != nil || !bytes.Equal(d.Body, oldBody(i)) {
				return fmt.Errorf("message %d is %.10q (%v)", i, d.Body, err)
			}
		}
		return nil
	}))
}
