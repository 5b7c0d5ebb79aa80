package streams

import (
	"fmt"
	"log/slog"
	"math"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/firemq/firemq/broker/internal/stream"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/frames/amqp"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/frames/kafka"
	"github.com/firemq/firemq/internal/frames/kafka/kafkatest"
	"github.com/firemq/firemq/internal/leak"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/seeded"
)

func TestMain(m *testing.M) { os.Exit(leak.Main(m.Run)) }

// fields parses "key=value key=value".
func fields(text, prefix string) (t table.Table) {
	for pair := range strings.FieldsSeq(text) {
		key, value, _ := strings.Cut(pair, "=")
		t.Set(prefix+key, ParseArgument(key, value).Value)
	}
	return t
}

func declaration(t *testing.T, arguments, user, operator string) Declaration {
	d := Declaration{Args: fields(arguments+" queue-type=stream", "x-")}
	own, invalid := policy.Parse(d.Args, policy.Properties{Durable: true}, "s")
	if invalid != nil {
		t.Fatal(invalid)
	}
	d.Own = &own
	if text, imported := strings.CutPrefix(user, "imported"); text != "" {
		d.User = must.Get(policy.Restore("p", "", fields(text, ""), 0, "streams", false, imported))(t)
	}
	if operator != "" {
		d.Operator = must.Get(policy.Make("o", "", fields(operator, ""), 0, "streams", true))(t)
	}
	return d
}

func TestTopicSettingsReplaceAPolicy(t *testing.T) {
	const ages, size = "max-age=2s retention-ms=3000 segment-ms=7", "max-length-bytes=10"
	const ownSize = "max-length-bytes=99 kafka-config-retention.bytes=99"
	for _, c := range []struct{ arguments, user, operator, want string }{
		// The result has max-age, retention-ms, segment-ms, max-length-bytes and the capped settings.
		{"", ages, "", "2000 3000 7 -1 []"},
		{"", "max-age=2s", "", "2000 0 0 -1 []"},
		{"", "imported " + ages, "", "2000 0 0 -1 []"},
		{"kafka-config-retention.ms=-1", ages, "", "-1 0 7 -1 []"},
		{"retention-ms=9000 segment-ms=8", ages, "", "-1 9000 8 -1 []"},
		{"max-age=9s kafka-config-retention.ms=8500", ages, "", "9000 0 7 -1 []"},
		{"max-age=9s", ages, "", "2000 0 7 -1 [retention.ms]"},
		{"", size, "", "-1 0 0 10 []"},
		{"max-length-bytes=99", size, "", "-1 0 0 10 [retention.bytes]"},
		{ownSize, size, "", "-1 0 0 99 []"},
		{ownSize, size, "max-length-bytes=50", "-1 0 0 50 [retention.bytes]"},
		{"kafka-config-retention.bytes=-1", size, "", "-1 0 0 -1 []"},
		{"kafka-config-retention.bytes=-1", "", size, "-1 0 0 10 [retention.bytes]"},
		{"kafka-config-retention.bytes=99", size, "", "-1 0 0 10 []"},
	} {
		s := declaration(t, c.arguments, c.user, c.operator).Resolve()
		exact, segment := s.exactRetention()
		if got := fmt.Sprint(s.Limits()[maxAge].Value, exact, segment, s.maxBytes(), s.Capped()); got != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

// openInMemory returns a stream without a journal.
func openInMemory(t *testing.T) *Stream {
	h := &Host{
		Codecs: &[256]message.Codec{message.AMQP: amqp.PropertyCodec{}}, Logger: slog.New(slog.DiscardHandler),
		Now: func() int64 { return 1 }, Format: func() int { return math.MaxInt },
	}
	h.Logs = stream.NewSet(stream.Options{Now: h.Now, Log: h.Logger, OnFlush: func() {}, MemoryLimit: func() int64 { return math.MaxInt64 }})
	t.Cleanup(func() { h.Logs.Close(false) })
	s := h.Open(Options{ID: 1, Name: "s"})
	s.Configure(declaration(t, "", "", ""), nil)
	return s
}

// transact appends a transaction of n records, and returns their offsets if it commits.
func transact(t *testing.T, s *Stream, n int, commit bool) (offsets []uint64) {
	_, next := s.Range()
	b := kafkatest.Unsealed(0, kafkatest.Values(make([]string, n)...)...)
	b.Attributes, b.ProducerID, b.ProducerEpoch, b.FirstSequence = kafkatest.Transactional, int64(next), 0, 0
	checked, _ := kafka.Check(kafkatest.Encode(b))
	if _, _, e := s.Produce(&checked, 1); e != nil {
		t.Fatal(e)
	}
	s.Log.CommitInMemory()
	s.Log.AppendMarker(stream.Marker{Producer: b.ProducerID, Commit: commit}, 1)
	s.Log.CommitInMemory()
	for i := 0; commit && i < n; i++ {
		offsets = append(offsets, next+uint64(i))
	}
	return offsets
}

func TestLastPageHasTheNewestCommittedMessages(t *testing.T) {
	rng, s := seeded.Rand(t), openInMemory(t)
	var committed []uint64
	for range 100 {
		committed = append(committed, transact(t, s, 1+rng.IntN(50), rng.IntN(3) == 0)...)
		var got []uint64
		n := 1 + rng.IntN(80)
		_, _, err := s.Browse(stream.Start{Origin: stream.FromLast, Value: uint64(n)}, func() bool { return true },
			func(_ *message.Message, offset uint64, _ int64) bool {
				got = append(got, offset)
				return true
			})
		if want := committed[max(len(committed)-n, 0):]; err != nil || fmt.Sprint(got) != fmt.Sprint(want) {
			t.Fatalf("got %v and %v, want %v", got, err, want)
		}
	}
}

// consumer is a Sink that takes batches until it has its limit of messages.
type consumer struct {
	*Feed
	limit           atomic.Int64
	staged, flushed []uint64
}

func (c *consumer) Push(batch []*message.Message, _ int) bool {
	for _, m := range batch {
		c.staged = append(c.staged, m.Position())
		m.Release()
	}
	c.Advance()
	return c.Ready()
}

func (c *consumer) SendChunk(*stream.Chunk) { panic("the selection has no chunks") }
func (c *consumer) Ready() bool             { return int64(len(c.staged)) < c.limit.Load() }
func (c *consumer) Flush()                  { c.flushed = c.staged }

// consume returns when the feed waits.
func consume(t *testing.T, s *Stream, origin stream.Origin, limit int64) *consumer {
	c := new(consumer)
	c.limit.Store(limit)
	c.Feed = s.NewFeed(Selection{Start: stream.Start{Origin: origin}}, c)
	go c.Run()
	t.Cleanup(func() {
		c.Stop()
		synctest.Wait()
	})
	<-time.After(subscribeDelay)
	synctest.Wait()
	return c
}

func TestFeedFlushesBeforeItWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openInMemory(t)
		all := transact(t, s, 3*BatchMessages+1, true)
		c := consume(t, s, stream.FromFirst, 1)
		if len(c.flushed) != BatchMessages || c.Position() != BatchMessages {
			t.Fatalf("a blocked consumer has %d messages and the position %d", len(c.flushed), c.Position())
		}
		c.limit.Store(math.MaxInt64)
		c.Resume()
		synctest.Wait()
		if _, end := s.Range(); fmt.Sprint(c.flushed) != fmt.Sprint(all) || c.Position() != end {
			t.Errorf("at the end, it has %v and the position %d", c.flushed, c.Position())
		}
	})
}

func TestLastSkipsAbortedTransactions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openInMemory(t)
		transact(t, s, 2, true)
		transact(t, s, 50, false)
		if c := consume(t, s, stream.FromLast, 100); fmt.Sprint(c.flushed) != "[1]" || c.StartOffset() != nil {
			t.Errorf("after an abort: got %v", c.flushed)
		}
		want := transact(t, s, 3, true)
		if c := consume(t, s, stream.FromLast, 100); fmt.Sprint(c.flushed) != fmt.Sprint(want) {
			t.Errorf("after a commit: got %v, want the whole chunk %v", c.flushed, want)
		}
	})
}
