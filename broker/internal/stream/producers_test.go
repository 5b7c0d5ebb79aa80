package stream

import (
	"math"
	"reflect"
	"testing"

	"github.com/firemq/firemq/internal/frames/kafka"
	"github.com/firemq/firemq/internal/frames/kafka/kafkatest"
)

func appendSequenced(l *Log, id int64, sequence int32, now int64) (duplicate bool, e *kafka.Error) {
	b, _ := kafka.Check(kafkatest.Sequenced(id, 0, sequence, kafkatest.Values("a", "b")...))
	_, duplicate, e = l.AppendKafka(&b, now)
	return duplicate, e
}

func memoryLog(t *testing.T) *Log {
	s := NewSet(Options{MemoryLimit: func() int64 { return 1 << 30 }})
	t.Cleanup(func() { s.Close(false) })
	return s.Log(1)
}

func TestSequenceNumbersWrap(t *testing.T) {
	l := memoryLog(t)
	for _, sequence := range []int32{math.MaxInt32 - 2, math.MaxInt32, 1, 3} {
		if duplicate, e := appendSequenced(l, 1, sequence, 0); duplicate || e != nil {
			t.Errorf("sequence %d: duplicate is %t, error %v", sequence, duplicate, e)
		}
	}
}

func TestAppendTimesSurviveInAStateChunk(t *testing.T) {
	l := memoryLog(t)
	appendSequenced(l, 1, 0, 100)
	appendSequenced(l, 1, 2, 200)
	restored := newTracking()
	restored.applyTrailer(l.appendTracking(nil))
	l.tracking = restored
	b, _ := kafka.Check(kafkatest.Sequenced(1, 0, 0, kafkatest.Values("a", "b")...))
	b.AppendTime = 300
	if _, duplicate, _ := l.AppendKafka(&b, 300); !duplicate || b.AppendTime != 100 {
		t.Errorf("duplicate is %t, with the append time %d", duplicate, b.AppendTime)
	}
}

func TestProducersAreBounded(t *testing.T) {
	l := memoryLog(t)
	const active = math.MaxInt64
	for id := range int64(3 * maxProducers) {
		appendSequenced(l, id, 0, id)
		appendSequenced(l, active, int32(2*id), id)
	}
	duplicate, _ := appendSequenced(l, active, 2*(3*maxProducers-recentBatches), 0)
	if n := len(l.producers); n > maxProducers || n < maxProducers/2 || !duplicate {
		t.Errorf("%d producers are known; the active one's retry is a duplicate: %t", n, duplicate)
	}
	restored := newTracking()
	restored.applyTrailer(l.appendTracking(nil))
	restored.applyTrailer(l.appendTracking(nil)) // recovery may see a field twice
	if !reflect.DeepEqual(restored, l.tracking) {
		t.Error("the producers change in a trailer")
	}
	l.expireProducers(3*maxProducers - 1 + producerExpiry)
	if n := len(l.producers); n != 2 {
		t.Errorf("%d producers are left, want the last two", n)
	}
}
