package stats

import (
	"fmt"
	"reflect"
	"testing"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/mgmt/api"
)

func TestSeries(t *testing.T) {
	var c clock
	s := Series{clock: &c, keep: keepObject}
	add := func(now int64, row ...int64) {
		c.advance(now)
		s.add(row)
	}
	const every = 5000
	now := int64(1_000_000)
	for i := range int64(20) {
		add(now+i*every, i*10, 7)
	}
	now += 19 * every
	if len(s.times) != keepObject {
		t.Errorf("%d samples are kept", len(s.times))
	}
	if r := s.rate(0, 190, now); r != 2 { // just sampled: since the one before
		t.Errorf("rate %v", r)
	}
	if r := s.rate(0, 200, now+every); r != 2 {
		t.Errorf("rate %v a while later", r)
	}
	if r := s.rate(1, 7, now+every); r != 0 {
		t.Errorf("rate of a constant %v", r)
	}
	d := s.Details(0, 190, now, Window{Age: 10_000, Incr: 5000})
	want := []api.Sample{{Sample: 190, Timestamp: now}, {Sample: 180, Timestamp: now - every}, {Sample: 170, Timestamp: now - 2*every}}
	if !reflect.DeepEqual(d.Samples, want) || *d.Avg != 180 || *d.AvgRate != 2 {
		t.Errorf("%+v, avg %v, rate %v", d.Samples, *d.Avg, *d.AvgRate)
	}
	// An idle object keeps one sample.
	for i := range int64(3 * keepObject) {
		c.advance(now + i*every)
	}
	if !s.settle() || len(s.times) != 1 {
		t.Errorf("%d samples of what does not change", len(s.times))
	}
	now += 3 * keepObject * every
	add(now, 240, 7)
	if r := s.rate(0, 240, now); r != 10 {
		t.Errorf("rate %v after the rest", r)
	}
	var none *Series
	if d := none.Details(0, 5, now, Window{Age: 10_000, Incr: 5000}); d.Rate != 0 || len(d.Samples) != 1 || d.Samples[0].Sample != 5 {
		t.Errorf("without samples: %+v", d)
	}
}

func TestSampler(t *testing.T) {
	b, _, err := broker.Open(broker.Options{Start: broker.Snapshot{VHosts: []string{"/"}}})
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	c, e := b.Administer("/")
	if e != nil {
		t.Fatal(e)
	}
	defer c.Close()
	for i := range 10 {
		if _, e := c.DeclareQueue(&broker.QueueDeclare{Name: fmt.Sprint(i)}); e != nil {
			t.Fatal(e)
		}
	}
	s := NewSampler(b)
	s.Sample(1000)
	if len(s.Queues) != 10 || len(s.VHosts) != 1 || len(s.Exchanges) != 7 {
		t.Errorf("%d queues, %d vhosts, %d exchanges", len(s.Queues), len(s.VHosts), len(s.Exchanges))
	}
	for i := range 9 {
		if _, e := c.DeleteQueue(fmt.Sprint(i), false, false); e != nil {
			t.Fatal(e)
		}
	}
	s.Sample(2000)
	if len(s.Queues) != 1 || len(s.Total.times) != 2 {
		t.Errorf("%d queues, %d samples", len(s.Queues), len(s.Total.times))
	}
	v := View{Sampler: s, Now: 3000}
	created := v.Named(&s.Total, LengthFields+len(StatNames), ChurnNames[:], ChurnRow(nil, b.Counters()), Window{})
	if n := created.Total("queue_created"); n != 10 {
		t.Errorf("%d created", n)
	}
	s.Reset()
	if len(s.Queues) != 0 {
		t.Error("reset left something")
	}
}

// BenchmarkSample is what the sampler costs every five seconds with 10,000 idle queues.
func BenchmarkSample(b *testing.B) {
	br, _, err := broker.Open(broker.Options{Start: broker.Snapshot{VHosts: []string{"/"}}})
	if err != nil {
		b.Fatal(err)
	}
	defer br.Close()
	c, e := br.Administer("/")
	if e != nil {
		b.Fatal(e)
	}
	defer c.Close()
	for i := range 10_000 {
		if _, e := c.DeclareQueue(&broker.QueueDeclare{Name: fmt.Sprint(i)}); e != nil {
			b.Fatal(e)
		}
	}
	s := NewSampler(br)
	now := int64(0)
	for b.Loop() {
		s.Sample(now)
		now += 5000
	}
}
