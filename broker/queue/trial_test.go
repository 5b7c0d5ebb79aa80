package queue

import (
	"math"
	"testing"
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
