package fmq1

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/firemq/firemq/broker"
	wire "github.com/firemq/firemq/frames/fmq1"
)

func TestAckTimeoutDuringAPause(t *testing.T) {
	for _, c := range []struct {
		name, caps, seq string
		reserve         int64
		suspended       bool
	}{
		{"a worker without a permit", `"flow-permits"`, "0", 0, true},
		{"a consumer that does not use its permit", `"flow-permits"`, "0", 1000, false},
		{"an older client that has published", "", "1", 0, true},
		{"an older client that only consumes", "", "0", 0, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			b := openBroker(t, broker.Options{Now: func() int64 { return time.Now().UnixMilli() }})
			l := newLink(t, b, Options{})
			l.feed([]byte(wire.Preface))
			l.feed(parse(t, `hello {"ver":1,"auth":{"user":"guest","pass":"guest"},"caps":[`+c.caps+`]}`))
			l.feed(parse(t, `declare_queue {"rid":1,"name":"q","args":{"x-consumer-timeout":10000}}`))
			l.feed(parse(t, `publish {"seq":`+c.seq+`,"key":"q"} "job"`))
			l.feed(parse(t, `subscribe {"rid":2,"queue":"q","credit":1}`))
			cancelledWithin := func(d time.Duration) bool {
				l.o.Run()
				time.Sleep(d)
				synctest.Wait()
				l.o.Run()
				return strings.Contains(strings.Join(show(t, l.o.Take()), " "), "cancelled")
			}
			b.SetAlarm(true, false)
			b.AllowLate(0, c.reserve, c.reserve)
			if cancelledWithin(time.Minute) == c.suspended {
				t.Errorf("%s: cancelled during the alarm: %v", c.name, c.suspended)
			}
			b.SetAlarm(false, false)
			if c.suspended && (cancelledWithin(5*time.Second) || !cancelledWithin(time.Minute)) {
				t.Errorf("%s: the timeout must start again when the alarm ends", c.name)
			}
		})
	}
}
