package findings

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/vfs"
	"github.com/firemq/firemq/mgmt/internal/metrics"
)

func (s *Source) wantHealthy(t *testing.T, when string, now time.Time) {
	t.Helper()
	if r := s.report([]string{"/"}, patience, now); len(r.Findings) > 0 {
		t.Fatalf("%s: %+v", when, r.Findings)
	}
}

// await advances the clock of a synctest bubble until the idle broker satisfies done.
func await(t *testing.T, what string, done func() bool) {
	t.Helper()
	deadline := time.Now().Add(time.Second)
	for synctest.Wait(); !done(); synctest.Wait() {
		if time.Now().After(deadline) {
			t.Fatal("timed out until " + what)
		}
		time.Sleep(time.Millisecond)
	}
}

func TestFindingsOfStreamConsumers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, _ := disk(t)
		s, b := watchedBroker(t, o)
		p := newClient(t, b)
		args := table.Table{{Name: "x-queue-type", Value: table.StringValue("stream")}}
		if _, e := p.c.DeclareQueue(&broker.QueueDeclare{Name: "events", Durable: true, Args: args}); e != nil {
			t.Fatal(e)
		}
		stream, _ := b.Queue("/", "events")
		publish := func(total int) {
			for range 500 {
				p.publish("events", 1)
			}
			await(t, "the messages are stored", func() bool { return stream.Counts().Ready == total })
		}
		now := time.Now()
		minute := func() {
			s.Sampler.Sample(now.UnixMilli())
			now = now.Add(61 * time.Second)
		}
		minute()
		publish(500)
		s.wantHealthy(t, "a growing stream without consumers", now)

		if e := p.ch.Qos(1, false); e != nil {
			t.Fatal(e)
		}
		consumer, e := p.ch.Consume(&broker.ConsumeArgs{Queue: "events", Tag: "t", Args: table.Table{
			{Name: "x-stream-offset", Value: table.StringValue("first")},
			{Name: "x-stream-consumer-name", Value: table.StringValue("analytics")},
		}})
		if e != nil {
			t.Fatal(e)
		}
		consumer.Start()
		reaches := func(position uint64) {
			await(t, "the consumer has its message", func() bool {
				at := stream.StreamProgress()[0]
				return at.Position == position && at.Lag == at.End-position && stream.Counts().Stats.Deliver == position
			})
		}
		advance := func(tag uint64) {
			if e := p.ch.Ack(tag, false); e != nil {
				t.Fatal(e)
			}
			if _, e := p.c.EndTurn(); e != nil {
				t.Fatal(e)
			}
			reaches(tag + 1)
		}
		reaches(1)
		minute()
		s.wantHealthy(t, "a pause within the patience", now.Add(-2*time.Second))
		r := s.report([]string{"/"}, patience, now)
		CheckFinding(t, r, "stream-consumer-stalled", "events")
		if len(r.Findings) != 1 {
			t.Errorf("one stalled consumer has the findings %+v", r.Findings)
		}
		hidden := (&doctor{Source: s, patience: patience, now: now, onlyUser: "other"}).report([]string{"/"})
		if cause := hidden.Findings[0].Cause; strings.Contains(cause, "analytics") || strings.Contains(cause, "guest") {
			t.Errorf("another user reads %q", cause)
		}

		publish(1000)
		advance(1)
		CheckFinding(t, s.report([]string{"/"}, patience, now), "stream-consumer-lagging", "events")

		s.Sampler.Reset()
		minute()
		advance(2)
		s.wantHealthy(t, "a consumer that is catching up", now)
	})
}

func TestFindingsOfOfflineMQTTSessions(t *testing.T) {
	s, b := watchedBroker(t, broker.Options{})
	now := time.Now().Add(time.Hour)
	const queue = "mqtt-subscription-sensorqos1"
	session := metrics.MQTTOfflineQueue{
		Queue: queue, ClientID: "sensor",
		Disconnected: now.Add(-3 * time.Hour).UnixMilli(), Expires: now.Add(21*time.Hour + time.Minute).UnixMilli(),
	}
	s.MQTTOfflineQueues = func(string) []metrics.MQTTOfflineQueue { return []metrics.MQTTOfflineQueue{session} }
	p := newClient(t, b)
	p.declare(queue)
	s.Sampler.Sample(now.Add(-time.Minute).UnixMilli())
	for range largeBacklog - 1 {
		p.publish(queue, 1)
	}
	s.wantHealthy(t, "a growing backlog below the threshold", now)
	p.publish(queue, 1)
	check := func(key string) { CheckFinding(t, s.report([]string{"/"}, patience, now), key, queue) }
	check("mqtt-offline-backlog")
	session.Expires = 0
	check("mqtt-offline-backlog 3")
	session = metrics.MQTTOfflineQueue{Queue: queue}
	check("mqtt-offline-backlog 2")

	// A queue that only has such a name is an ordinary one.
	session.Queue = "mqtt-subscription-otherqos1"
	if r := s.report([]string{"/"}, patience, now); len(r.Findings) != 1 || r.Findings[0].Code != "queue-without-consumer" {
		t.Errorf("a queue without a session has the findings %+v", r.Findings)
	}
}

func TestFindingsOfMQTTQuotas(t *testing.T) {
	s, _ := watchedBroker(t, broker.Options{})
	usage := metrics.MQTTUsage{
		VHost: "/", PersistentSessions: 7, MaxSessions: 10,
		RetainedBytes: 8<<20 - 1, MaxRetainedBytes: 10 << 20, MaxTotalRetainedBytes: 20 << 20,
	}
	s.MQTTUsage = func() []metrics.MQTTUsage {
		invisible := usage
		invisible.VHost = "invisible"
		return []metrics.MQTTUsage{usage, invisible}
	}
	s.wantHealthy(t, "below 80 percent", time.Now())
	usage.PersistentSessions++
	usage.RetainedBytes++
	r := s.report([]string{"/"}, patience, time.Now())
	CheckFinding(t, r, "mqtt-sessions-near-limit", "/")
	CheckFinding(t, r, "mqtt-retained-near-limit", "/")
	CheckFinding(t, r, "mqtt-retained-near-limit 2", "n")
	if len(r.Findings) != 3 {
		t.Errorf("the report covers another vhost: %+v", r.Findings)
	}
}

func TestFindingsOfCertificates(t *testing.T) {
	s, _ := watchedBroker(t, broker.Options{})
	const day = 24 * time.Hour
	end := time.Now()
	c := &x509.Certificate{Subject: pkix.Name{CommonName: "broker"}, NotBefore: end.Add(-90 * day), NotAfter: end}
	s.Certificates = func() []metrics.Certificate {
		return []metrics.Certificate{
			{Use: metrics.UseListener, Name: "amqps", File: "server.pem", Certificate: c},
			{Use: metrics.UseShovel, VHost: "/", Name: "move", File: "server.pem", Certificate: c},
			{Use: metrics.UseUpstream, VHost: "/", Name: "east", File: "server.pem", Certificate: c},
			{Use: metrics.UseShovel, Name: "edge", File: "server.pem", Certificate: c},
		}
	}
	s.wantHealthy(t, "15 days before the expiry", end.Add(-15*day))
	r := s.report(nil, patience, end.Add(-10*day))
	CheckFinding(t, r, "certificate-expiring", "n")
	if len(r.Findings) != 1 {
		t.Errorf("one file has the findings %+v", r.Findings)
	}
	CheckFinding(t, s.report(nil, patience, end), "certificate-expired", "n")
	if r := (&doctor{Source: s, now: end, onlyUser: "app"}).report(nil); len(r.Findings) > 0 {
		t.Errorf("a user without the monitoring tag reads %+v", r.Findings)
	}
	c.NotBefore = end.Add(-day)
	s.wantHealthy(t, "a short-lived certificate that is due for renewal", end.Add(-day/3))
}

func TestFindingOfStreamInTheFuture(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var ahead atomic.Int64
		o, _ := disk(t)
		o.Now = func() int64 { return time.Now().UnixMilli() + ahead.Load() }
		s, b := watchedBroker(t, o)
		ahead.Store(time.Hour.Milliseconds())
		p := newClient(t, b)
		args := table.Table{{Name: "x-queue-type", Value: table.StringValue("stream")}}
		if _, e := p.c.DeclareQueue(&broker.QueueDeclare{Name: "events", Durable: true, Args: args}); e != nil {
			t.Fatal(e)
		}
		p.publish("events", 1)
		stream, _ := b.Queue("/", "events")
		await(t, "the message is stored", func() bool { return stream.Counts().Ready == 1 })
		s.wantHealthy(t, "a stream that agrees with the broker's clock", time.Now())
		ahead.Store(0)
		CheckFinding(t, s.report([]string{"/"}, patience, time.Now()), "stream-time-in-future", "events")
	})
}

func TestFindingOfFailingCompaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, fault := disk(t)
		fault.Store(new(func(op vfs.Op) error {
			if op.Kind == vfs.OpRename && strings.HasSuffix(op.Name, ".seg.tmp") {
				return syscall.EIO
			}
			return nil
		}))
		s, b := watchedBroker(t, o)
		p := newClient(t, b)
		args := table.Table{
			{Name: "x-queue-type", Value: table.StringValue("stream")}, {Name: "x-cleanup-policy", Value: table.StringValue("compact")},
			{Name: "x-stream-max-segment-size-bytes", Value: table.IntValue(1)},
		}
		if _, e := p.c.DeclareQueue(&broker.QueueDeclare{Name: "prices", Durable: true, Args: args}); e != nil {
			t.Fatal(e)
		}
		for range 3 {
			p.publish("prices", 1)
			synctest.Wait()
		}
		time.Sleep(5 * time.Second)
		CheckFinding(t, s.report([]string{"/"}, patience, time.Now()), "stream-compaction-failing", "prices")
		fault.Store(nil)
		time.Sleep(10 * time.Second)
		s.wantHealthy(t, "a stream whose compaction has succeeded", time.Now())
	})
}
