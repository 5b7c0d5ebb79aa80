package points

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/offload"
	"github.com/firemq/firemq/internal/vfs"
)

// takeOvers are the two commands, on a directory with the newest point.
var takeOvers = map[string]func(n *node, o Overrides) error{
	"restore": func(n *node, o Overrides) error {
		_, err := n.restored(time.Time{}, "", RestoreOptions{TakeOver: true, Overrides: o})
		return err
	},
	"running broker": func(n *node, o Overrides) error {
		return must.Get(n.restored(time.Time{}, "", RestoreOptions{}))(n.t).start().writer.TakeOver(n.t.Context(), o)
	},
}

func TestTakeOverIsRefusedBesideAnIdleWriter(t *testing.T) {
	for name, takeOver := range takeOvers {
		t.Run(name, func(t *testing.T) {
			play(t, func(t *testing.T, n *node) {
				elapse(50 * time.Minute)
				wantError(t, takeOver(n, Overrides{DiscardOffloaded: true}), "another broker is running")
				elapse(noticeDelay)
				want(t, "state after the refusal", n.status().State, Owning)
				want(t, "markers", len(n.history().markers), 0)

				must.Succeed(t, takeOver(n, Overrides{Force: true}))
				n.restart()
				n.work(time.Minute)
				want(t, "state after a forced take-over", n.status().State, Conflict)
				n.wantCurrent()
			})
		})
	}
}

func TestNewCloneCannotTakeOverBeforeItsOriginalResponds(t *testing.T) {
	play(t, func(t *testing.T, n *node) {
		clone := n.clone().start()
		want(t, "first state of the clone", clone.status().State, Owning)
		wantError(t, clone.writer.TakeOver(t.Context(), Overrides{}), "another broker is running")
	})
}

func TestRestoreRecordsTheURLOfAMovedBucket(t *testing.T) {
	playIndexed(t, func(t *testing.T, n *indexedNode) {
		dir := t.TempDir()
		must.Succeed(t, n.restoreTo(dir, RestoreOptions{URL: "s3://moved/mq"}))
		want(t, "URL of the segments", must.Get(offload.OpenIndex(vfs.OS{}, dir, true))(t).Bucket(), "s3://moved/mq")
	})
}

func TestTakeOverWaitsOnlyAfterARecentCrash(t *testing.T) {
	for _, c := range []struct {
		clean          bool
		downtime, wait time.Duration
	}{{clean: true}, {wait: 75 * time.Second}, {downtime: 3 * time.Hour}} {
		for _, takeOver := range takeOvers {
			play(t, func(t *testing.T, n *node) {
				n.restart() // the first writer has a successor, so its crash does not count
				if c.clean {
					must.Succeed(t, n.writer.Finish(t.Context()))
				}
				n.writer.Stop()
				elapse(c.downtime)
				began := time.Now()
				must.Succeed(t, takeOver(n, Overrides{}))
				want(t, "wait", time.Since(began), c.wait)
			})
		}
	}
}

func TestTakeOverContinuesAfterItsCallerHasLeft(t *testing.T) {
	play(t, func(t *testing.T, n *node) {
		n.writer.Stop()
		other := newNode(t, n.store).start()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		want(t, "error", other.writer.TakeOver(ctx, Overrides{}), context.DeadlineExceeded)
		elapse(noticeDelay)
		want(t, "state", other.status().State, Owning)
	})
}

func TestTakeOverNamesTheStreamsAtRisk(t *testing.T) {
	playIndexed(t, func(t *testing.T, n *indexedNode) {
		const stream = `stream "events" in vhost "shop" (2.0 MiB)`
		earlier := time.Now()
		n.set(definitionsFile, `{"firemq":{"queues":[{"id":7,"vhost":"shop","name":"events"}]}}`)
		n.addCold("7-2.seg", strings.Repeat("m", 2<<20))
		n.writer.Stop()
		before := len(n.store.Objects())
		wantError(t, newNode(t, n.store).start().writer.TakeOver(t.Context(), Overrides{Force: true}), stream)
		rollback := RestoreOptions{TakeOver: true}
		_, err := n.restored(earlier, "", rollback)
		wantError(t, err, stream)
		want(t, "objects", len(n.store.Objects()), before)

		var notes string
		rollback.DiscardOffloaded = true
		rollback.Notify = func(text string) { notes += text }
		must.Get(n.restored(earlier, "", rollback))(t)
		want(t, "the restore names the stream", strings.Contains(notes, stream), true)
	})
}

func TestGuestKeepsItsSegmentsIfItCanWrite(t *testing.T) {
	for _, c := range []struct{ readOnly, lenient, kept bool }{{kept: true}, {readOnly: true}, {lenient: true}} {
		playIndexed(t, func(t *testing.T, n *indexedNode) {
			drill := must.Get(n.restored(time.Time{}, "", RestoreOptions{}))(t)
			drill.lenient = c.lenient
			drill.intercept(func(request call) error {
				if c.readOnly && request.op == "put" {
					return errors.New("permission denied")
				}
				return request.apply(n.store)
			})
			drill.startIndexed()
			n.expire(coldName)
			elapse(5 * time.Hour)
			want(t, "the drill's error", drill.status().Error, "")
			want(t, "the drill reports its marker", drill.status().Marked, c.kept)
			want(t, "the owner reports a conflict", n.status().State == Conflict, c.kept)
			want(t, "the segment exists", len(n.keysWith(coldText)) > 0, c.kept)
			want(t, "a take-over is refused", errors.Is(n.writer.TakeOver(t.Context(), Overrides{}), ErrRefused), c.kept)

			drill.writer.Stop()
			must.Succeed(t, n.writer.Finish(t.Context()))
			n.restart()
			must.Succeed(t, n.writer.TakeOver(t.Context(), Overrides{}))
			elapse(3 * time.Hour)
			want(t, "copies", len(n.keysWith(coldText)), 0)
			want(t, "markers", len(n.history().markers)+len(must.Get(listStopped(t.Context(), n.store))(t)), 0)
		})
	}
}

func TestReturningWriterOffloadsOnlyAfterItsRivalHasNoticedIt(t *testing.T) {
	playIndexed(t, func(t *testing.T, n *indexedNode) {
		n.intercept(func(call) error { return errUnavailable })
		must.Get(n.restored(time.Time{}, "", RestoreOptions{TakeOver: true}))(t).startIndexed()
		n.set(segmentPath("7-2.seg"), "newer")
		elapse(time.Hour)
		n.hook.Store(nil)
		elapse(noticeDelay - pollInterval)
		want(t, "cause of the pause", n.tier.Status().Paused, errConflict)
		elapse(2 * pollInterval)
		want(t, "offloaded segments", n.tier.Status().Segments, 2)
	})
}
