package transfer

import (
	"fmt"
	"strings"
	"testing"

	"github.com/firemq/firemq/broker/internal/base"
	"github.com/firemq/firemq/broker/internal/browse"
	"github.com/firemq/firemq/broker/internal/forecast"
	"github.com/firemq/firemq/broker/internal/store"
)

// summary has a result's counts, and the first reason up to its advice.
func summary(r *browse.Transferred) string {
	s := fmt.Sprintf("done %d, failed %d, dropped %d", r.Done, r.Failed, r.Dropped)
	if r.Reason == nil {
		return s
	}
	reason, _, _ := strings.Cut(r.Reason.Text, ";")
	return s + ": " + strings.TrimPrefix(reason, "queue 'to' in vhost '/' ")
}

func streamFor(messages int64) func(*fakeQueue) {
	return func(q *fakeQueue) { q.log = &fakeLog{headroom: messages * recordSize()} }
}

func recordSize() int64 {
	m := newMessage()
	defer m.Release()
	return store.RecordSize(m, 0)
}

func TestMoveAndItsPreviewAgree(t *testing.T) {
	type options = []func(*fakeQueue)
	forwarding := func(dead ...func(*fakeQueue)) func(*fakeQueue) {
		return func(q *fakeQueue) { deadLettersTo(newQueue("dead", 0, dead...))(q) }
	}
	const noRoute = "would drop messages, because its dead-letter queue is missing, full or part of a cycle"
	for name, c := range map[string]struct {
		mode Mode
		to   options
		want string
	}{
		"no limit":            {StopAtLoss, nil, "done 5, failed 0, dropped 0"},
		"full":                {StopAtLoss, options{maxLength(2)}, "done 2, failed 3, dropped 0: is full and would drop messages"},
		"drops allowed":       {AllowDrops, options{maxLength(2)}, "done 5, failed 0, dropped 3"},
		"rejecting":           {AllowDrops, options{maxLength(2), rejecting}, "done 2, failed 3, dropped 0: is full"},
		"TTL of 0":            {StopAtLoss, options{zeroTTL}, "done 0, failed 5, dropped 0: would drop messages because its TTL is 0"},
		"forwarded":           {StopAtLoss, options{maxLength(2), forwarding()}, "done 5, failed 0, dropped 0"},
		"forwarded, but stop": {StopAtLimit, options{maxLength(2), forwarding()}, "done 2, failed 3, dropped 0: is full and would drop messages"},
		"forwarded to full":   {StopAtLoss, options{maxLength(2), forwarding(maxLength(1))}, "done 3, failed 2, dropped 0: " + noRoute},
		"forwarded nowhere":   {StopAtLoss, options{maxLength(2), deadLettersTo(nil)}, "done 2, failed 3, dropped 0: " + noRoute},
		"stream": {
			StopAtLoss, options{streamFor(3)},
			"done 3, failed 2, dropped 0: is a stream at its size limit, and would drop messages that this action has added",
		},
	} {
		t.Run(name, func(t *testing.T) {
			b, to := &fakeBroker{from: newQueue("from", 5)}, newQueue("to", 0, c.to...)
			x, accepted := b.transfer(browse.Move, c.mode, to), 0
			_, e := x.Preview(func(*browse.Browsed, []Queue) { accepted++ })
			if got := summary(x.Result); e != nil || got != c.want || accepted != x.Result.Done {
				t.Errorf("preview: %s, %d accepted, %v; want %s", got, accepted, e, c.want)
			}
			if b.history() != "" || b.from.state.Len() != 5 || to.state.Len() != 0 {
				t.Fatalf("the preview has changed something: %s", b.history())
			}
			x = b.transfer(browse.Move, c.mode, to)
			e = x.Run()
			if got := summary(x.Result); e != nil || got != c.want {
				t.Errorf("move: %s, %v; want %s", got, e, c.want)
			}
			if left := b.from.state.Len(); left != x.Result.Failed {
				t.Errorf("%d messages stay in the source, but %d have failed", left, x.Result.Failed)
			}
		})
	}
}

func TestOrderOfCalls(t *testing.T) {
	refused := base.Errorf(base.ResourceError, "refused")
	for name, c := range map[string]struct {
		deed        browse.Action
		b           fakeBroker
		calls, want string
		err         *base.Error
	}{
		"move":   {deed: browse.Move, calls: "begin128 put128 remove128 end begin2 put2 remove2 end sync", want: "done 130, failed 0, dropped 0"},
		"copy":   {deed: browse.Copy, calls: "begin128 put128 end begin2 put2 end sync", want: "done 130, failed 0, dropped 0"},
		"delete": {deed: browse.Delete, calls: "begin128 remove128 end begin2 remove2 end sync", want: "done 130, failed 0, dropped 0"},
		"full disk": {
			deed: browse.Move, b: fakeBroker{diskRoom: 7}, err: errDiskFull,
			calls: "begin128 put7 remove7 end sync", want: "done 7, failed 0, dropped 0",
		},
		"consumed meanwhile": {
			deed: browse.Move, b: fakeBroker{consumed: 130},
			calls: "begin128 put128 remove128 end begin2 put1 remove1 end sync", want: "done 129, failed 0, dropped 0",
		},
		"unreadable": {
			deed: browse.Move, b: fakeBroker{unreadable: 130},
			calls: "begin128 put128 remove128 end begin1 put1 remove1 end sync",
			want:  "done 129, failed 1, dropped 0: message 130 cannot be read from disk",
		},
		"quota":    {deed: browse.Move, b: fakeBroker{quota: refused}, calls: "sync", want: "done 0, failed 130, dropped 0: refused"},
		"no space": {deed: browse.Move, b: fakeBroker{space: refused}, calls: "sync", want: "done 0, failed 130, dropped 0: refused"},
	} {
		t.Run(name, func(t *testing.T) {
			c.b.from = newQueue("from", 130)
			var to *fakeQueue
			if c.deed != browse.Delete {
				to = newQueue("to", 0)
			}
			x := c.b.transfer(c.deed, StopAtLoss, to)
			e := x.Run()
			if e != c.err || c.b.history() != c.calls || summary(x.Result) != c.want {
				t.Errorf("%v after %q: %s", e, c.b.history(), summary(x.Result))
			}
		})
	}
}

func TestReplayReachesAllDestinationsOrNone(t *testing.T) {
	free, small := newQueue("free", 0), newQueue("to", 0, maxLength(2))
	b := &fakeBroker{from: newQueue("from", 5), routed: []Queue{free, small}}
	x := b.transfer(browse.Replay, StopAtLoss, nil)
	e := x.Run()
	if got := summary(x.Result); e != nil || got != "done 2, failed 3, dropped 0: is full and would drop messages" {
		t.Errorf("%s, %v", got, e)
	}
	if free.state.Len() != 2 || small.state.Len() != 2 {
		t.Errorf("the destinations have %d and %d messages", free.state.Len(), small.state.Len())
	}
}

func TestLateDeadLettersEndTheTransfer(t *testing.T) {
	to := newQueue("to", 0, maxLength(2), deadLettersTo(newQueue("dead", 0)))
	b := &fakeBroker{from: newQueue("from", 130), late: to}
	x := b.transfer(browse.Move, StopAtLoss, to)
	e := x.Run()
	if e == nil || !strings.HasPrefix(e.Text, "queue 'to' in vhost '/' has not forwarded its dead letters") {
		t.Fatal(e)
	}
	if x.Result.More || x.Result.Done != 128 || !strings.HasSuffix(b.history(), "end sync") {
		t.Errorf("%+v after %q", x.Result, b.history())
	}
}

func TestStreamRoomPassesToTheNextRequest(t *testing.T) {
	b, to := &fakeBroker{from: newQueue("from", 5)}, newQueue("to", 0, streamFor(3))
	x := b.transfer(browse.Copy, StopAtLoss, to)
	x.Request.Limit = 2
	e := x.Run()
	if left := browse.StreamRoom(x.Result.Next); e != nil || left != recordSize() {
		t.Errorf("%d bytes are left, %v", left, e)
	}
}

func TestAdviceNamesTheSource(t *testing.T) {
	const full = "queue 'to' in vhost '/' is full and would drop messages"
	const fix = "Raise its length limit, or add --allow-drops"
	for advice, want := range map[Advice]string{
		FromQueue:  full + "; the remaining messages stay in the source queue. " + fix + ` ("allow_drops": true)`,
		FromTrash:  full + "; the remaining messages stay in the trash. " + fix + ` ("allow_drops": true)`,
		FromClient: full + ". " + fix,
	} {
		e := NewGuard(StopAtLimit, advice, browse.Cursor{}).admit(newQueue("to", 1, maxLength(1)), room{})
		if e == nil || e.Text != want {
			t.Errorf("got %v, want %s", e, want)
		}
	}
}

func TestImport(t *testing.T) {
	for name, c := range map[string]struct {
		to            *fakeQueue
		fed           bool // by the import's dead letters
		needsForecast bool
		unsafe        bool // its verdict
		refused       bool
	}{
		"room":          {to: newQueue("to", 0, maxLength(1))},
		"full":          {to: newQueue("to", 1, maxLength(1)), refused: true},
		"rejects":       {to: newQueue("to", 1, maxLength(1), rejecting)}, // the queue's own refusal follows
		"forwarded":     {to: newQueue("to", 1, maxLength(1), deadLettersTo(nil)), needsForecast: true},
		"not forwarded": {to: newQueue("to", 1, maxLength(1), deadLettersTo(nil)), needsForecast: true, unsafe: true, refused: true},
		"room is taken": {to: newQueue("to", 0, maxLength(1)), fed: true, needsForecast: true, unsafe: true, refused: true},
		"stream":        {to: newQueue("to", 0, streamFor(1)), refused: true}, // each publish can need a chunk
	} {
		g, m, to := NewGuard(StopAtLoss, FromClient, browse.Cursor{}), newMessage(), []Queue{c.to}
		if c.fed {
			g.ExpectDeadLetters()
		}
		decided, first := g.AdmitImport(to, m, forecast.Verdict{})
		if decided == c.needsForecast {
			t.Errorf("%s: decided is %t without a forecast", name, decided)
		}
		verdict := forecast.Verdict{Examined: true}
		if c.unsafe {
			verdict.Unsafe = []forecast.Source{c.to}
		}
		if !decided {
			decided, first = g.AdmitImport(to, m, verdict)
		}
		if !decided || (first != nil) != c.refused {
			t.Errorf("%s: got %t, %v", name, decided, first)
		}
		if _, e := g.AdmitImport(to, m, forecast.Verdict{Examined: true}); e != first {
			t.Errorf("%s: the next message gets %v after %v", name, e, first)
		}
		m.Release()
	}
}
