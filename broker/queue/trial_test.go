package queue

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/firemq/firemq/broker/message"
)

func TestTrialCopiesEntriesOfEqualRank(t *testing.T) {
	var q Queue
	q.Init(Plain)
	const rank = 1 + math.MaxUint32
	q.Restore(Entry{Seq: rank, Pos: 2, Journaled: true})
	q.ready.ripen(&Entry{Seq: 1, Lag: math.MaxUint32, Pos: 1, Journaled: true})
	trial := q.NewTrial(1)
	for more := true; more; {
		more = trial.Copy(&q)
	}
	cfg, dropped := Plain, 0
	cfg.MaxLength = 0
	trial.Reconfigure(cfg, func(batch []Dead) { dropped += len(batch) })
	if dropped != 2 {
		t.Errorf("the trial dropped %d of 2 messages", dropped)
	}
}

func TestTrialRequeuesAsTheQueueDoes(t *testing.T) {
	for name, configure := range map[string]func(*Config){
		"classic":           func(*Config) {},
		"priorities":        func(c *Config) { c.MaxPriority = 9 },
		"quorum":            func(c *Config) { c.Quorum = true },
		"strict priorities": func(c *Config) { c.Quorum, c.StrictPriorities = true, true },
		"groups":            func(c *Config) { c.Grouped = true },
	} {
		cfg := Plain
		cfg.MaxBytes = 100
		configure(&cfg)
		var q Queue
		q.Init(cfg)
		var out Effects
		var held []Entry
		r := rand.New(rand.NewPCG(1, 0))
		for i := range 60 {
			a := message.Attributes{Expiration: -1, Priority: uint8(1 + r.IntN(9))}
			m := message.New(a, nil, nil, nil, 1+r.IntN(9))
			defer m.Release()
			q.Publish(m, false, 1, &out)
			if i%4 == 3 {
				e, _ := q.Get(1, &out)
				held = append(held, e)
			}
		}
		trial := q.NewTrial(1)
		for trial.Copy(&q) {
		}
		for _, e := range held {
			trial.Publish(nil, int(e.Size), Source{Lineage: 1, Place: e.Place(false)}, nil)
		}
		var predicted, dropped []uint64
		trial.Reconfigure(cfg, func(batch []Dead) {
			for _, d := range batch {
				predicted = append(predicted, trial.SourceOf(&d.Entry, 2).Place.Key)
			}
		})
		out.Reset()
		for _, e := range held {
			q.RequeueAs(nil, e, false, 1, &out)
		}
		q.Requeued(&out)
		for _, d := range out.Dead {
			dropped = append(dropped, d.Entry.Seq)
		}
		if len(dropped) == 0 || !slices.Equal(predicted, dropped) {
			t.Errorf("%s: the trial drops %v, and the queue %v", name, predicted, dropped)
		}
	}
}
