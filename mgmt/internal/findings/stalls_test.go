package findings

import (
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/usage"
	"github.com/firemq/firemq/mgmt/internal/metrics"
)

func TestPoisonFixNamesThePolicyThatApplies(t *testing.T) {
	var v broker.QueueView
	v.User = &policy.Policy{Name: "cap %s"}
	if fix := rendered(poisonFix(&v, 1)).Action; !strings.Contains(fix, "in the queue's policy 'cap %s'.") {
		t.Error(fix)
	}
}

// TestStallsOverTime runs one consumer for four minutes, while a publisher adds a message per second.
func TestStallsOverTime(t *testing.T) {
	hang := func(*broker.Channel, uint64) *broker.Error { return nil }
	nack := func(ch *broker.Channel, second uint64) *broker.Error { return ch.Nack(second, false, true) }
	slow := func(ch *broker.Channel, second uint64) *broker.Error {
		if second%50 != 0 {
			return nil
		}
		return ch.Ack(second/50, false)
	}
	// With a prefetch of 2, every odd tag is the first message.
	nackFirst := func(ch *broker.Channel, second uint64) *broker.Error {
		if second%2 == 0 {
			return ch.Ack(second, false)
		}
		return nack(ch, second)
	}
	toTail := table.Table{{Name: "x-queue-type", Value: table.StringValue("quorum")}, {Name: "x-delivery-limit", Value: table.IntValue(-1)}}
	for name, c := range map[string]struct {
		prefetch         uint16
		args             table.Table
		step             func(ch *broker.Channel, second uint64) *broker.Error
		findings, gauges string
	}{
		"hung at its prefetch":    {1, nil, hang, `consumer-stuck: A consumer at its prefetch .* Consumer 'worker',.*`, "stalled"},
		"hung below its prefetch": {9000, nil, hang, `consumer-stuck: A consumer has not acknowledged for 4 minutes. Consumer 'worker',.*`, "stalled"},
		"hung without a prefetch": {0, nil, hang, `consumer-without-prefetch: .* Consumer 'worker',.*`, "stalled"},
		"slow":                    {100, nil, slow, `consumers-too-slow: .*`, ""},
		"poison":                  {1, nil, nack, `redelivered-without-end: .* none leaves .* number 1 has been requeued 240 times.*`, "stalled poisoned"},
		"poison among others":     {2, nil, nackFirst, `redelivered-without-end: .* others leave .* number 1 .*\nconsumers-too-slow: .*`, "poisoned"},
		"requeued to the tail":    {1, toTail, nack, `redelivered-without-end: .* none leaves .*`, "stalled"},
	} {
		t.Run(name, func(t *testing.T) {
			check := func(e *broker.Error) {
				t.Helper()
				if e != nil {
					t.Fatal(e)
				}
			}
			var clock atomic.Int64
			clock.Store(time.Now().UnixMilli())
			s, b := watchedBroker(t, broker.Options{Now: clock.Load})
			p := newClient(t, b)
			_, e := p.c.DeclareQueue(&broker.QueueDeclare{Name: "q", Durable: true, Args: c.args})
			check(e)
			for range 5000 {
				p.publish("q", 1)
			}
			check(p.ch.Qos(c.prefetch, false))
			consumer, e := p.ch.Consume(&broker.ConsumeArgs{Queue: "q", Tag: "worker"})
			check(e)
			consumer.Start()
			for second := range uint64(240) {
				if second%5 == 0 {
					s.Sampler.Sample(clock.Load())
				}
				clock.Add(1000)
				p.publish("q", 1)
				check(c.step(p.ch, second+1))
				check(p.ch.Settle())
			}

			var found, gauges []string
			for _, f := range s.report([]string{"/"}, patience, time.UnixMilli(clock.Load())).Findings {
				found = append(found, f.Code+": "+f.Summary+" "+f.Cause)
			}
			if got := strings.Join(found, "\n"); !regexp.MustCompile("^" + c.findings + "$").MatchString(got) {
				t.Errorf("findings %q, want %s", got, c.findings)
			}
			var text strings.Builder
			source := metrics.Source{Broker: b, Findings: func(*usage.Report) []metrics.FindingCount { return nil }}
			must.Get(source.Write(&text, &metrics.Registry{}, false))(t)
			for _, m := range regexp.MustCompile(`firemq_queue_(stalled|poisoned)\{.*\} 1\n`).FindAllStringSubmatch(text.String(), -1) {
				gauges = append(gauges, m[1])
			}
			if got := strings.Join(gauges, " "); got != c.gauges {
				t.Errorf("gauges %q, want %q", got, c.gauges)
			}
		})
	}
}

func TestReportBoundsItsPreviewsOfCloses(t *testing.T) {
	s, b := watchedBroker(t, broker.Options{})
	p := newClient(t, b)
	if _, e := p.c.DeclareQueue(&broker.QueueDeclare{Name: "q", Durable: true}); e != nil {
		t.Fatal(e)
	}
	p.publish("q", 1)
	consumer, e := p.ch.Consume(&broker.ConsumeArgs{Queue: "q", Tag: "worker"})
	if e != nil {
		t.Fatal(e)
	}
	consumer.Start()
	for remaining, want := range map[time.Duration]string{maxPreviewTime: "requeues them", 0: "may lose messages"} {
		d := &doctor{Source: s, patience: patience, now: time.Now().Add(time.Hour), previewTime: remaining}
		d.consumers([]string{"/"})
		if found := d.result().Findings; len(found) != 1 || !strings.Contains(found[0].Action, want) {
			t.Errorf("with %v: got %+v, want an action with %q", remaining, found, want)
		}
	}
}
