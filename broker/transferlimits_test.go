package broker

import (
	"strings"
	"testing"

	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/frames/table"
)

func TestMoveKeepsWhatItsDestinationWouldDrop(t *testing.T) {
	for name, c := range map[string]struct {
		args        []table.Field
		moved, left string
	}{
		"length":             {[]table.Field{number("x-max-length", 2)}, "a bb", "cccc d"},
		"bytes, in order":    {[]table.Field{number("x-max-length-bytes", 5)}, "a bb", "cccc d"},
		"TTL of 0":           {[]table.Field{number("x-message-ttl", 0)}, "", "a bb cccc d"},
		"reject-publish-dlx": {deadLetterTo("dead", number("x-max-length", 2), word("x-overflow", "reject-publish-dlx")), "a bb", "cccc d"},
	} {
		t.Run(name, func(t *testing.T) {
			n := newTestNode(t)
			n.classic("from")
			n.classic("dead")
			n.classic("to", c.args...)
			n.put("from", "a bb cccc d")
			r := n.transfer(Transfer{Browse: Browse{Queue: "from"}, Deed: Move, To: "to"})
			if r.Done+r.Failed != 4 || r.Reason == nil {
				t.Errorf("result %+v", r)
			}
			n.expect("to", c.moved)
			n.expect("from", c.left)
			n.expect("dead", "")
		})
	}
}

func TestMovedMessagesWithATTLOfZeroTakeNoRoom(t *testing.T) {
	n := newTestNode(t)
	n.classic("from")
	n.classic("dead")
	n.classic("to", deadLetterTo("dead", number("x-max-priority", 9), number("x-max-length", 2), word("x-overflow", "reject-publish"))...)
	n.putPriorities("to", "1")
	n.ok(n.policyUpdate("^to$", number("message-ttl", 0)).Run(nil))
	n.putPriorities("from", "7 8 9")
	move := Transfer{Browse: Browse{Queue: "from"}, Deed: Move, To: "to", AllowDrops: true}
	var shown Transferred
	n.dryRun(func(*Review) (e *Error) {
		shown, e = n.Transfer(&move)
		return e
	})
	if r := n.transfer(move); r.Done != 3 || r.Done != shown.Done || r.Dropped != shown.Dropped {
		t.Fatalf("the preview was %+v, and the result %+v", shown, r)
	}
	n.expect("to", "1")
	n.expect("dead", "7 8 9")
}

func TestMoveCountsDropsThatATimerWouldComplete(t *testing.T) {
	for name, c := range map[string]struct {
		limit         table.Field
		stored, moved string
		dropped       int
		left          string
	}{
		"expired behind others": {number("message-ttl", 0), "old", "a b", 2, "old"},
		"several sweeps": {
			number("max-length-bytes", 5000), repeated("o", 5000), strings.Repeat("m", 4999), 4999, "o " + strings.Repeat("m", 4999),
		},
	} {
		t.Run(name, func(t *testing.T) {
			n := newTestNode(t)
			n.classic("from")
			n.classic("to", deadLetterTo("missing", enabled("x-expire-anywhere"))...)
			n.put("from", c.moved)
			n.put("to", c.stored)
			n.ok(n.policyUpdate("^to$", c.limit).Run(nil))
			move := Transfer{Browse: Browse{Queue: "from"}, Deed: Move, To: "to", AllowDrops: true}
			var shown Transferred
			n.dryRun(func(*Review) (e *Error) {
				shown, e = n.Transfer(&move)
				return e
			})
			if r := n.transfer(move); r.Dropped != c.dropped || shown.Dropped != c.dropped {
				t.Errorf("%d drops in the preview and %d in the result, want %d", shown.Dropped, r.Dropped, c.dropped)
			}
			n.expect("to", c.left)
		})
	}
}

func TestMoveStopsAtTheSizeLimitOfAStream(t *testing.T) {
	n := newTestNode(t)
	n.classic("from")
	n.classic("to", word("x-queue-type", "stream"), number("x-max-length-bytes", 35_000), number("x-stream-max-segment-size-bytes", 1000))
	n.put("from", repeated(strings.Repeat("m", 10_000), 10))
	move := Transfer{Browse: Browse{Queue: "from"}, Deed: Move, To: "to"}
	var shown Transferred
	n.dryRun(func(*Review) (e *Error) {
		shown, e = n.Transfer(&move)
		return e
	})
	if r := n.transfer(move); r.Done != 3 || r.Failed != 7 || shown.Done != 3 {
		t.Fatalf("the preview was %+v, and the result %+v", shown, r)
	}
	move.AllowDrops, move.Limit = true, 1
	dropped := 0
	for range 7 {
		dropped += n.transfer(move).Dropped
	}
	if stored := n.b.VHostTotals("/").Stored; dropped == 0 || stored+dropped != 10 {
		t.Errorf("%d of 10 messages are stored, and %d were reported as dropped", stored, dropped)
	}
}

func TestSelectionSparesMessagesThatWereUnacked(t *testing.T) {
	n := newTestNode(t)
	n.classic("classic")
	n.quorum("quorum")
	for name, want := range map[string]string{"classic": "good*", "quorum": "good*1"} {
		n.put(name, "good bad")
		_, tag, _ := n.fetch(name)
		deletion := Transfer{Browse: Browse{Queue: name, From: Before(StageReady), Limit: 1}, Deed: Delete}
		n.dryRun(func(*Review) *Error {
			shown, e := n.Transfer(&deletion)
			deletion.Selection = shown.Selection
			return e
		})
		n.ok(n.ch.Reject(tag, true))
		n.end()
		n.transfer(deletion)
		n.expect(name, want)
	}
}

func TestReplayReachesAllDestinationsOrNone(t *testing.T) {
	n := newTestNode(t)
	n.classic("dead")
	n.classic("work", deadLetterTo("dead")...)
	n.ok(n.BindQueue("work", "amq.fanout", "", nil))
	for _, body := range []string{"a", "b"} {
		n.publish("amq.fanout", "", body)
		n.nackHead("work", false)
	}
	n.classic("small", number("x-max-length", 1))
	n.ok(n.BindQueue("small", "amq.fanout", "", nil))
	n.transfer(Transfer{Browse: Browse{Queue: "dead"}, Deed: Replay, Through: true})
	n.expect("small", "a")
	n.expect("work", "a")
	n.expect("dead", "b")
}

func TestSequenceNumbersAreNotReusedAfterRestart(t *testing.T) {
	for _, durable := range []bool{true, false} {
		eachRestart(t, func(n *testNode, restart func()) {
			var earlier []uint64
			remove := func(seq uint64) int {
				r, e := n.Transfer(&Transfer{Deed: Delete, Browse: Browse{Queue: "q", From: BeforeSequence(seq), Sequences: map[uint64]struct{}{seq: {}}}})
				n.ok(e)
				return r.Done
			}
			for range 3 {
				n.declare(QueueDeclare{Name: "q", Durable: durable})
				for range 2 {
					transient := message.New(message.Attributes{Encoding: message.AMQP, Expiration: -1}, nil, []byte("q"), nil, 0)
					n.ok(n.ch.Publish(&Publish{Msg: transient}))
				}
				n.end()
				for _, seq := range earlier {
					if remove(seq) != 0 {
						n.t.Fatalf("the number %d from before a restart selects another message", seq)
					}
				}
				_, e := n.Browse(&Browse{Queue: "q", From: Before(StageReady)}, func(m *Browsed) bool {
					earlier = append(earlier, m.Seq)
					return true
				})
				n.ok(e)
				if remove(earlier[len(earlier)-1]) != 1 {
					n.t.Fatalf("the last number of %v does not select its message", earlier)
				}
				restart()
			}
		})
	}
}
