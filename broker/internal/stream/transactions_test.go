package stream

import (
	"fmt"
	"testing"

	"github.com/firemq/firemq/internal/frames/kafka"
	"github.com/firemq/firemq/internal/frames/kafka/kafkatest"
	"github.com/firemq/firemq/internal/vfs"
)

func transactionalBatch(producer int64, sequence int32) *kafka.Checked {
	unsealed := kafkatest.Unsealed(0, kafkatest.Values("v")...)
	unsealed.Attributes, unsealed.ProducerID, unsealed.ProducerEpoch, unsealed.FirstSequence = 1<<4, producer, 0, sequence
	b, _ := kafka.Check(kafkatest.Encode(unsealed))
	return &b
}

// outcomes describes what a committed reader gets.
func outcomes(t *testing.T, l *rig) (list []string) {
	r := l.NewCommittedReader(Start{Origin: FromFirst}, func() {})
	defer r.Close()
	r.WaitForBucket(nil)
	for {
		c, err := r.Next()
		must(t, err)
		if c == nil {
			return list
		}
		for b, rest := kafka.CutBatch(c.Data); b != nil; b, rest = kafka.CutBatch(rest) {
			_, aborted := l.Aborted(b)
			if !b.Control() {
				list = append(list, fmt.Sprint(b.Offset(), ":", !aborted))
			}
		}
	}
}

func TestTransactionsAreRecovered(t *testing.T) {
	disk, config := vfs.NewMem(), Config{SegmentBytes: 1, MaxBytes: -1}
	l := open(t, disk, config)
	for _, step := range []func(){
		func() { l.AppendKafka(transactionalBatch(1, 0), 0) },
		func() { l.AppendKafka(transactionalBatch(2, 0), 0) },
		func() { l.AppendMarker(Marker{Producer: 1}, 0) },
		func() { l.AppendKafka(transactionalBatch(1, 1), 0) },
		func() { l.AppendMarker(Marker{Producer: 2, Commit: true}, 0) },
		func() { l.AppendMarker(Marker{Producer: 1, Commit: true}, 0) },
		func() { l.AppendKafka(transactionalBatch(3, 0), 0) },
		func() { l.AppendKafka(transactionalBatch(2, 1), 0) },
		func() { l.AppendMarker(Marker{Producer: 2, Commit: true}, 0) },
	} {
		step()
		must(t, l.Commit())
	}
	changes := len(l.records)
	l.set.FlushAll()
	l.set.DescribeAll()
	must(t, l.Commit())
	for name, records := range map[string][][]byte{"changes": l.records[:changes], "description": l.records[changes:], "files": nil} {
		image := disk.Crash(1)
		r := open(t, image, config, records...)
		if got := fmt.Sprint(r.Stats().Stable, outcomes(t, r)); got != "6 [0:false 1:true 3:true]" {
			t.Errorf("from the %s: %s", name, got)
		}
		r.AppendMarker(Marker{Producer: 3}, 0)
		must(t, r.Commit())
		if got := fmt.Sprint(outcomes(t, r)); got != "[0:false 1:true 3:true 6:false 7:true]" {
			t.Errorf("from the %s, after the last marker: %s", name, got)
		}
	}
}

func TestRetentionWaitsForOpenTransactions(t *testing.T) {
	l := open(t, vfs.NewMem(), Config{SegmentBytes: 1, MaxBytes: 0, MaxAge: 1, Retention: 1})
	l.publishAt(t, 1)
	l.AppendKafka(transactionalBatch(1, 0), 1)
	must(t, l.Commit())
	l.publishAt(t, 1, 1)
	if first := l.sweepUntilIdle(t, today); first != 1 {
		t.Errorf("the start offset is %d during the transaction", first)
	}
	l.AppendMarker(Marker{Producer: 1}, 1)
	must(t, l.Commit())
	l.sweepUntilIdle(t, today)
	if s := l.Stats(); s.First != 5 || s.Aborted != 0 {
		t.Errorf("after the transaction: %+v", s)
	}
}

func TestBlockedReaderDoesNotReadAgain(t *testing.T) {
	fs, ops := countOps(vfs.NewMem())
	l := open(t, fs, unlimited)
	l.publishAt(t, 0)
	l.AppendKafka(transactionalBatch(1, 0), 0)
	must(t, l.Commit())
	l.set.FlushAll()
	wakes := 0
	r := l.NewCommittedReader(Start{Origin: FromNext}, func() { wakes++ })
	defer r.Close()
	r.Next()
	reads := ops[vfs.OpRead].Load()
	l.publishAt(t, 0)
	if c, err := r.Next(); c != nil || err != nil || r.Reached != 1 || ops[vfs.OpRead].Load() != reads {
		t.Fatalf("during the transaction: %v, %v, reached %d, %d more reads", c, err, r.Reached, ops[vfs.OpRead].Load()-reads)
	}
	l.AppendMarker(Marker{Producer: 1, Commit: true}, 0)
	must(t, l.Commit())
	if c, _ := r.Next(); wakes != 2 || c == nil || c.First != 1 {
		t.Errorf("after the commit: %d wake-ups, chunk %+v", wakes, c)
	}
}
