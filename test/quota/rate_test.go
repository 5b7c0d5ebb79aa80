package quota

import (
	"testing"
	"time"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/quota"
)

// These tests check only upper bounds, which also hold on a slow machine. BenchmarkRate has the accuracy.

func TestAllProtocolsShareARate(t *testing.T) {
	const perSecond = 100
	onOneAndThreeNodes(t, func(t *testing.T, r rig) {
		for path, value := range map[string]int{
			"/api/vhost-limits/%2F/" + quota.MaxRate: perSecond, "/api/user-limits/guest/" + quota.MaxByteRate: perSecond * bodySize,
		} {
			r.run(t, path, func(r rig) {
				r.declare("q", asStream)
				var publishers []publisher
				for _, p := range protocols {
					publishers = append(publishers, p.connect(r, "q"))
				}
				r.API.Call(r.t, "PUT", path, map[string]int{"value": value})
				begun := time.Now()
				var floods []*flood
				for _, p := range publishers {
					floods = append(floods, startFlood(p, bodySize))
				}
				for i, f := range floods {
					must.Eventually(r.t, protocols[i].name, func() bool { return f.confirms.Load() >= 15 })
				}
				stored := r.length("q")
				if allowed := int((time.Since(begun)+quota.Burst).Seconds()*perSecond) + len(floods); stored > allowed {
					r.t.Errorf("%d messages are stored, and the rate allows %d", stored, allowed)
				}
				r.finish(quota.MaxRate, floods...)
				r.API.Call(r.t, "DELETE", path, nil)
			})
		}
	})
}

func TestReconnectingDoesNotRenewARate(t *testing.T) {
	const perSecond = 20
	r := start(t, 1)
	r.API.Call(t, "PUT", "/api/user-limits/guest/"+quota.MaxRate, map[string]int{"value": perSecond})
	begun := time.Now()
	for range perSecond + 1 {
		conn, ch := r.dial("payments")
		must.Succeed(t, confirmed(ch, "", "invoices", nil)(nil))
		conn.Close()
	}
	if took := time.Since(begun); took < time.Second-quota.Burst {
		t.Errorf("the messages took %s", took)
	}
}

// The client's pings wait behind its second message for three times its keep-alive.
func TestThrottledMQTTClientStaysConnected(t *testing.T) {
	r := start(t, 1)
	r.declare("q", nil)
	r.setLimit(quota.MaxByteRate, bodySize)
	publish := r.mqttPublisher("q", 1, 3)
	for range 2 {
		must.Succeed(t, publish(make([]byte, 9*bodySize)))
	}
}
