package queue

import (
	"testing"

	"pgregory.net/rapid"

	"github.com/firemq/firemq/internal/seeded"
)

// The model is a counter: after a takeover, the standby receives all unacked messages in publish order,
// whichever of them have been delivered or committed.
func TestModelOfTakeovers(t *testing.T) {
	seeded.Check(t, func(t *rapid.T) {
		cfg := Plain
		cfg.Quorum = rapid.Bool().Draw(t, "quorum")
		cfg.OfferFirst = cfg.Quorum
		cfg.StrictPriorities = cfg.Quorum && rapid.Bool().Draw(t, "strict")
		cfg.SingleActive = rapid.Bool().Draw(t, "single")
		q := newQueue(cfg)
		active := &Consumer{Receiver: &gate{n: -1}, Priority: 1}
		if cfg.SingleActive { // otherwise only its priority keeps the standby idle
			active.Prefetch = rapid.Uint32Range(0, 8).Draw(t, "prefetch")
		}
		standby := &Consumer{Receiver: &gate{n: -1}, Prefetch: rapid.Uint32Range(0, 8).Draw(t, "prefetch")}
		q.AddConsumer(active)
		q.AddConsumer(standby)

		var out Effects
		var published, committed uint64
		publishSome := func() {
			for _, commit := range rapid.SliceOfN(rapid.Bool(), 0, 8).Draw(t, "commits") {
				published++
				m := sent{journaled: true}.message()
				q.Publish(m, true, 1, &out)
				m.SetPosition(published)
				if commit {
					committed = published + 1
				}
				q.Dispatch(1, committed, sweep, &out)
			}
		}
		publishSome()
		for _, d := range out.Deliver {
			q.RequeueAs(active, d.Entry, false, 1, &out)
		}
		out.Deliver = nil
		q.Requeued(&out)
		q.RemoveConsumer(active)
		publishSome()
		for i := range int(published) {
			q.Dispatch(1, published+1, sweep, &out)
			if len(out.Deliver) <= i {
				t.Fatalf("the standby received %d of %d messages", i, published)
			}
			e := out.Deliver[i].Entry
			if got := e.Msg.Position(); got != uint64(i+1) {
				t.Fatalf("delivery %d is message %d", i+1, got)
			}
			q.Ack(standby, &e)
		}
	})
}
