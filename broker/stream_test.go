package broker

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/firemq/firemq/broker/internal/streams"
	"github.com/firemq/firemq/broker/internal/transcode"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/seeded"
	"github.com/firemq/firemq/internal/testuser"
	"github.com/firemq/firemq/internal/tier"
	"github.com/firemq/firemq/internal/vfs"
)

var (
	streamType       = word("x-queue-type", "stream")
	segmentPerCommit = number("x-stream-max-segment-size-bytes", 1)
	fromFirst        = word(transcode.OffsetHeader, "first")
)

// putEach commits each word separately.
func (n *testNode) putEach(queue, words string) {
	for body := range strings.FieldsSeq(words) {
		n.put(queue, body)
	}
}

// replay reads a stream to its end. It starts at the first message unless args say otherwise.
func (c *client) replay(queue string, args ...table.Field) string {
	k := c.consume(ConsumeArgs{Queue: queue, NoAck: true, Credited: true, Credit: 1 << 30, Args: append(table.Table{fromFirst}, args...)})
	must.Eventually(c.t, "the end of the stream", k.StreamCaughtUp)
	c.ch.Cancel(k.Tag)
	c.end()
	var bodies []string
	for _, d := range c.sink.take() {
		bodies = append(bodies, d.body)
	}
	return strings.Join(bodies, " ")
}

func (c *client) expectStream(queue, want string, args ...table.Field) {
	c.t.Helper()
	if got := c.replay(queue, args...); got != want {
		c.t.Fatalf("stream %s with %v has %.200q, want %.200q", queue, args, got, want)
	}
}

func TestStreamOffsets(t *testing.T) {
	eachRestart(t, func(n *testNode, restart func()) {
		n.classic("s", streamType)
		n.put("s", "a b")
		later := n.clock.Add(7200_000)
		n.putEach("s", "c d")
		n.ok(n.StoreOffset("s", "reader", 0))
		restart()
		for _, c := range []struct {
			start table.Value
			want  string
		}{
			{table.StringValue("first"), "a b c d"}, {table.StringValue("last"), "d"}, {table.StringValue("next"), ""},
			{table.IntValue(1), "b c d"}, {table.IntValue(99), ""}, {table.StringValue("1h"), "c d"},
			{table.TimeValue(later / 1000), "c d"}, {table.TableValue(table.Table{number("ts", later+1)}), ""},
		} {
			n.expectStream("s", c.want, table.Field{Name: transcode.OffsetHeader, Value: c.start})
		}
		n.expectStream("s", "b c d", word("x-stream-consumer-name", "reader"))
		n.expectStream("s", "a b c d", word("x-stream-consumer-name", "other"))
	})
}

func TestStreamFiltersInMemory(t *testing.T) {
	c := connect(t, memoryBroker(t, Options{Codecs: map[message.Encoding]message.Codec{message.AMQP: plainCodec{}}}))
	c.declare(QueueDeclare{Name: "s", Durable: true, Args: table.Table{streamType}})
	c.withHeaders("", "s", "a", table.Table{word(filterHeader, "red")}, false)
	c.publish("", "s", "b")
	c.withHeaders("", "s", "c", table.Table{word(filterHeader, "blue")}, false)
	c.expectStream("s", "c", word("x-stream-filter", "blue"))
	c.expectStream("s", "a b", word("x-stream-filter", "red"), enabled("x-stream-match-unfiltered"))
	_, e := c.ch.Consume(&ConsumeArgs{Queue: "s", Credited: true, Args: table.Table{word(transcode.OffsetHeader, "soon")}})
	if e == nil || e.Kind != PreconditionFailed {
		t.Fatalf("invalid offset: %v", e)
	}
}

func TestStreamSettlementsOnlyGrantCredit(t *testing.T) {
	n := newTestNode(t)
	n.classic("s", streamType)
	n.put("s", "a b c "+repeated("x", 5000))
	n.ok(n.ch.Qos(1, false))
	k := n.consume(ConsumeArgs{Queue: "s", Args: table.Table{fromFirst}})
	n.ok(n.ch.Nack(n.receive(1)[0].tag, false, true))
	n.ok(n.ch.Ack(n.receive(1)[0].tag, false))
	got, c := n.receive(1), counts(n.b, "s")
	if len(got) != 1 || got[0].body != "c" || c.Ready != 5003 || c.Stream.MaxLag != 5000 || c.Stats.Deliver != 3 {
		t.Fatalf("got %v, counts %+v, %+v", got, c, c.Stream)
	}
	if buffered := k.q.Counts().Ready; buffered > 2*streams.BatchMessages {
		t.Errorf("%d messages are in memory", buffered)
	}
	n.save()
	_, _, err := n.b.store.Checkpoint(false)
	n.must(err)
	_, e := n.DeleteQueue("s", false, false)
	n.ok(e)
	n.ok(n.ch.Ack(got[0].tag, false))
	if len(n.sink.cancelled) != 1 {
		t.Error("the consumer was not cancelled")
	}
	n.classic("s", streamType)
	n.crash()
	n.b.streams.Sweep()
	if files, _ := n.disk.List(StreamDir); len(files) > 0 || n.replay("s") != "" {
		t.Errorf("the deleted stream left %v", files)
	}
}

func TestStreamPolicyAndTransaction(t *testing.T) {
	n := newTestNode(t)
	n.classic("s", streamType, segmentPerCommit)
	n.putEach("s", "a b")
	n.ok(n.ch.TxSelect())
	n.put("s", "undone")
	n.ok(n.ch.TxRollback())
	n.put("s", "c")
	n.ok(n.ch.TxCommit())
	n.crash()
	n.expectStream("s", "a b c")
	n.ok(n.b.PutPolicy(policyOf(t, "p", "", "streams", 0, false, table.Table{number("max-length-bytes", 1)})))
	n.b.streams.Sweep()
	n.expectStream("s", "c", number(transcode.OffsetHeader, 0))
}

func TestStreamReadErrorIsRetried(t *testing.T) {
	tier.System(t)
	n := newTestNode(t)
	n.classic("s", streamType)
	n.put("s", "a")
	n.b.streams.FlushAll()
	n.failReads.Store(true)
	n.consume(ConsumeArgs{Queue: "s", Credited: true, Credit: 1, Args: table.Table{fromFirst}})
	must.Eventually(t, "the error", func() bool { return n.b.counters.ReadErrors.Load() > 0 })
	n.failReads.Store(false)
	if got := n.receive(1); got[0].body != "a" {
		t.Fatal(got)
	}
}

func TestStreamMissingFromDefinitionsIsRestored(t *testing.T) {
	for name, edit := range map[string]func(*Snapshot){
		"omitted":    func(s *Snapshot) { s.Omitted, s.Queues = s.Queues, nil },
		"unverified": func(s *Snapshot) { s.Queues, s.Unverified = nil, true },
		"unnumbered": func(s *Snapshot) { s.Queues[0].ID, s.Unverified = 0, true },
	} {
		t.Run(name, func(t *testing.T) {
			n := newTestNode(t)
			n.classic("s", streamType)
			n.put("s", "a b")
			n.stop()
			edit(&n.saved)
			n.start()
			n.restart()
			n.expectStream("s", "a b")
		})
	}
}

func (c *client) flushAndConfirm(seq uint64) {
	c.end()
	c.confirmed(seq)
}

func openOn(t *testing.T, fs vfs.FS) *client {
	b, found, err := Open(Options{
		FS: fs, JournalDir: testDir, Start: Snapshot{VHosts: []string{"/"}}, tuning: tuning{segmentBytes: 64 << 10},
		Codecs: map[message.Encoding]message.Codec{message.AMQP: plainCodec{}},
	})
	if err == nil && len(b.Users().Users()) == 0 {
		err = testuser.AddGuest(b)
	}
	if err != nil || len(found.Damaged) > 0 {
		t.Fatal(err, found.Damaged)
	}
	t.Cleanup(func() { b.Close() })
	c := connect(t, b)
	t.Cleanup(c.Close)
	c.ok(c.ch.Confirms())
	c.declare(QueueDeclare{Name: "s", Durable: true, Args: table.Table{streamType, number("x-stream-max-segment-size-bytes", 300)}})
	return c
}

func TestStreamOnAFullDisk(t *testing.T) {
	var full atomic.Bool
	c := openOn(t, &vfs.Faults{FS: vfs.NewMem(), Check: func(op vfs.Op) error {
		if full.Load() && op.Kind == vfs.OpWrite && strings.HasPrefix(op.Name, StreamDir) {
			return &vfs.Short{N: op.Len / 2, Err: syscall.ENOSPC}
		}
		return nil
	}})
	large := strings.Repeat("x", 100_000)
	c.flushAndConfirm(c.publishKey("s", "a", false))
	c.b.streams.FlushAll()
	full.Store(true)
	seq := c.publishKey("s", large, false) // written directly
	c.end()
	must.Eventually(t, "the stall", func() bool { s, _ := c.b.JournalStats(); return s.Stalled })
	if c.expectStream("s", "a"); c.b.Channels()[0].Unconfirmed != 1 {
		t.Fatal("an unwritten message was confirmed")
	}
	full.Store(false)
	c.flushAndConfirm(seq)

	// A deferred write that fails holds up nothing, and later writes of any size use the journal.
	full.Store(true)
	c.flushAndConfirm(c.publishKey("s", "b", false))
	c.b.streams.FlushAll()
	c.flushAndConfirm(c.publishKey("s", large, false))
	c.expectStream("s", "a "+large+" b "+large)
	if n := c.b.store.Unwritten(); n < int64(len(large)) {
		t.Errorf("%d bytes are unwritten", n)
	}
	_, e := c.DeleteQueue("s", false, false)
	c.ok(e)
	must.Eventually(t, "the removal", func() bool { c.b.streams.Sweep(); return c.b.store.Unwritten() == 0 })
}

// The power fails at a random disk operation while messages reach a stream directly and as dead
// letters. Every confirmed message must be in the stream or still in its queue.
func TestSimulationOfStreams(t *testing.T) {
	seeded.Each(t, 15, 60, func(t *testing.T, seed uint64) {
		var mu sync.Mutex
		var image atomic.Pointer[vfs.Mem]
		rng, disk := rand.New(rand.NewPCG(seed, 1)), vfs.NewMem()
		countdown := rng.IntN(120)
		c := openOn(t, &vfs.Faults{FS: disk, Check: func(vfs.Op) error {
			mu.Lock()
			defer mu.Unlock()
			if countdown--; countdown == -1 {
				image.Store(disk.Crash(seed))
			}
			return nil
		}})
		source := QueueDeclare{Name: "q", Durable: true, Args: deadLetterTo("s")}
		c.declare(source)
		confirmed := 0
		for ; ; confirmed++ {
			queue := []string{"s", "q"}[rng.IntN(2)]
			c.ok(c.StoreOffset("s", "reader", uint64(confirmed+1)))
			if c.flushAndConfirm(c.publishKey(queue, fmt.Sprint(confirmed), true)); image.Load() != nil {
				break
			}
			if queue == "q" {
				_, tag, _ := c.fetch("q")
				c.ok(c.ch.Reject(tag, false))
			}
		}
		c = openOn(t, image.Load())
		c.declare(source)
		stored, _ := c.drain("q")
		stored = append(stored, strings.Fields(c.replay("s"))...)
		for i := range confirmed {
			if !slices.Contains(stored, fmt.Sprint(i)) {
				t.Fatalf("message %d is lost: %v", i, stored)
			}
		}
		if offset, _, _ := c.StoredOffset("s", "reader"); offset < uint64(confirmed) {
			t.Fatalf("stored offset %d, want at least %d", offset, confirmed)
		}
	})
}

// A shutdown has a timeout, so its fsyncs must not grow with the number of streams.
func TestStopWithManyStreamsNeedsFewSyncs(t *testing.T) {
	const streams = 1000
	n := newTestNode(t)
	restartQuickly := func() {
		t.Helper()
		var changes atomic.Int64
		count := func() { changes.Add(1) }
		n.onChange.Store(&count)
		n.stop()
		if changes.Load() >= streams {
			t.Errorf("the stop changed the disk %d times", changes.Load())
		}
		n.start()
		if !n.b.stoppedCleanly {
			t.Error("the stop was not clean")
		}
	}
	for i := range streams {
		n.classic(strconv.Itoa(i), streamType)
		n.publishKey(strconv.Itoa(i), "a", true)
	}
	n.commit()
	restartQuickly()
	for i := range streams {
		n.consume(ConsumeArgs{Queue: strconv.Itoa(i), NoAck: true, Credited: true, Credit: 1, Args: table.Table{fromFirst}})
	}
	n.receive(streams)

	n.b.streams.FlushAll()
	_, release := n.b.streams.Pin() // leaves all removals to the stop
	for i := range streams {
		_, e := n.DeleteQueue(strconv.Itoa(i), false, false)
		n.ok(e)
	}
	n.commit()
	release()
	restartQuickly()
	n.b.streams.Sweep()
	files, _ := n.disk.List(StreamDir)
	if queues := n.b.queuesByID(); len(files) > 0 || len(queues) > 0 {
		t.Errorf("the deleted streams left %d files and %d queues", len(files), len(queues))
	}
}

func TestStopThatIsOutOfTimeLeavesStreamsToTheJournal(t *testing.T) {
	const streams = 100
	n := newTestNode(t)
	n.b.streams.Stop() // so that no deferred write is counted; the limit of files starts here
	for i := range streams {
		n.classic(strconv.Itoa(i), streamType)
		n.publishKey(strconv.Itoa(i), "a", true)
	}
	n.commit()
	ctx, cancel := context.WithTimeout(t.Context(), 0)
	defer cancel()
	n.b.Stop(ctx, ErrShutdown)
	n.stop()
	if files, _ := n.disk.List(StreamDir); len(files) != 8 {
		t.Errorf("the stop wrote %d files, want one for each of the 8 writers", len(files))
	}
	n.start()
	for i := range streams {
		n.consume(ConsumeArgs{Queue: strconv.Itoa(i), NoAck: true, Credited: true, Credit: 1, Args: table.Table{fromFirst}})
	}
	n.receive(streams)
}

func TestTornCommitLeavesNoMessageOnlyInAQueue(t *testing.T) {
	n := newTestNode(t)
	n.classic("q")
	n.classic("s", streamType)
	for _, name := range []string{"q", "s"} {
		n.ok(n.BindQueue(name, "amq.fanout", "", nil))
	}
	const body = "torn-body"
	n.withHeaders("amq.fanout", "", body, nil, false)
	n.commit()
	image := n.disk.Synced()
	// The queue's record and the stream's both have the body. Only the last record with it is damaged.
	for _, name := range slices.Backward(slices.Sorted(slices.Values(must.Get(image.List(testDir))(t)))) {
		if !strings.HasSuffix(name, ".seg") {
			continue
		}
		segment, content := must.Get(image.OpenWrite(testDir+"/"+name))(t), make([]byte, 64<<10)
		segment.ReadAt(content, 0)
		if at := bytes.LastIndex(content, []byte(body)); at >= 0 {
			must.Get(segment.WriteAt([]byte{0}, int64(at)))(t)
			break
		}
	}
	n.restartOn(image)
	if got := n.replay("s"); got != body {
		t.Errorf("the stream has %q, and the queue %q", got, n.takeAll("q"))
	}
}
