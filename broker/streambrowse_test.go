package broker

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/vfs"
)

// browseStream returns a page of the stream "s" as offset:body pairs.
func (c *client) browseStream(a Browse) (string, Page) {
	c.t.Helper()
	a.Queue = "s"
	if a.From.Stage != StageStored {
		a.From = Before(StageStored)
	}
	var shown []string
	page, e := c.Browse(&a, func(m *Browsed) bool {
		shown = append(shown, fmt.Sprintf("%d:%.8s", m.Seq, m.Msg.Body()))
		return true
	})
	c.ok(e)
	return strings.Join(shown, " "), page
}

func TestBrowseStreamStarts(t *testing.T) {
	eachRestart(t, func(n *testNode, restart func()) {
		n.classic("s", streamType, segmentPerCommit)
		n.put("s", "a b c")
		later := uint64(n.clock.Add(7200_000))
		n.putEach("s", "d e")
		restart()
		for _, c := range []struct {
			start StreamStart
			want  string
			more  bool
		}{
			{StreamStart{Origin: FromFirst}, "0:a 1:b", true},
			{StreamStart{Origin: FromLast}, "3:d 4:e", false},
			{StreamStart{Origin: FromNext}, "", false},
			{StreamStart{Origin: FromOffset, Value: 2}, "2:c 3:d", true},
			{StreamStart{Origin: FromOffset, Value: 99}, "", false},
			{StreamStart{Origin: FromTime}, "0:a 1:b", true},
			{StreamStart{Origin: FromTime, Value: later}, "3:d 4:e", false},
			{StreamStart{Origin: FromTime, Value: later + 1}, "", false},
		} {
			got, page := n.browseStream(Browse{Start: &c.start, Limit: 2})
			if got != c.want || page.More != c.more || len(page.Stream.Gaps) > 0 {
				t.Errorf("from %+v: %q, more %t, %+v; want %q, more %t", c.start, got, page.More, page.Stream, c.want, c.more)
			}
		}
		_, end := n.browseStream(Browse{Limit: 10})
		n.put("s", "f")
		got, _ := n.browseStream(Browse{From: end.Next, Limit: 10})
		if got != "5:f" {
			t.Errorf("the cursor at the end continues with %q", got)
		}
		c := counts(n.b, "s")
		if c.Consumers != 0 || c.Stats.Delivered() != 0 {
			t.Errorf("browsing consumed: %+v", c)
		}
	})
}

func TestBrowseStreamReportsReadErrors(t *testing.T) {
	n := newTestNode(t)
	n.classic("s", streamType)
	n.put("s", "a")
	n.b.streams.FlushAll()
	n.failReads.Store(true)
	_, e := n.Browse(&Browse{Queue: "s", From: Before(StageStored), Limit: 1}, func(*Browsed) bool { return true })
	n.failReads.Store(false)
	if e == nil || e.Kind != ResourceError || !strings.Contains(e.Text, "firemq doctor") {
		t.Fatalf("got %v", e)
	}
}

// A page in the middle of a segment reads little of it, and a publish is confirmed during each read.
func TestBrowseStreamBisectsWithoutLocks(t *testing.T) {
	const messages, size = 400, 40_000
	var (
		browsing  atomic.Bool
		bytesRead int
		publisher *client
	)
	c := openOn(t, &vfs.Faults{FS: vfs.NewMem(), Check: func(op vfs.Op) error {
		if op.Kind == vfs.OpRead && strings.HasPrefix(op.Name, StreamDir) && browsing.Load() {
			bytesRead += op.Len
			publisher.flushAndConfirm(publisher.publishKey("s", "during", false))
		}
		return nil
	}})
	_, e := c.DeleteQueue("s", false, false)
	c.ok(e)
	c.declare(QueueDeclare{Name: "s", Durable: true, Args: table.Table{streamType}})
	for i := range messages {
		c.flushAndConfirm(c.publishKey("s", fmt.Sprintf("%-*d", size, i), false))
	}
	c.b.streams.FlushAll()
	publisher = connect(t, c.b)
	defer publisher.Close()
	publisher.ok(publisher.ch.Confirms())

	browsing.Store(true)
	got, _ := c.browseStream(Browse{Start: &StreamStart{Origin: FromOffset, Value: 333}, Limit: 1})
	browsing.Store(false)
	if strings.TrimSpace(got) != "333:333" || bytesRead == 0 || bytesRead > messages*size/10 {
		t.Fatalf("got %q after reading %d of %d bytes", got, bytesRead, messages*size)
	}
}
