package points

import (
	"bytes"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/vfs"
)

func TestGuestChangesNothing(t *testing.T) {
	for name, guestOf := range map[string]func(*node) *node{
		"empty broker": func(n *node) *node { return newNode(n.t, n.store) },
		"drill": func(n *node) *node {
			drill := newNode(n.t, n.store)
			drill.files = n.restore(time.Time{}, "")
			return drill
		},
		"copy whose points have expired": func(n *node) *node {
			defer n.work(4 * testKeep)
			return n.clone()
		},
		"older copy with lenient ownership": func(n *node) *node {
			defer n.work(time.Minute)
			c := n.clone()
			c.lenient = true
			return c
		},
		"damaged owner file": func(n *node) *node {
			c := n.clone()
			record := must.Get(vfs.ReadFile(c.disk, testOwnerFile, 1<<20))(n.t)
			record = bytes.Replace(record, []byte(`"sequence":`), []byte(`"sequence":9`), 1)
			must.Succeed(n.t, vfs.WriteFile(c.disk, testOwnerFile, record))
			return c
		},
	} {
		t.Run(name, func(t *testing.T) {
			play(t, func(t *testing.T, n *node) {
				n.work(2 * time.Hour)
				guest := guestOf(n)
				n.writer.Stop()
				guest.start().work(4 * time.Hour)
				want(t, "state", guest.status().State, Guest)
				want(t, "other writer", guest.status().OtherWriter, n.status().Writer)
				want(t, "sync is refused", errors.Is(guest.writer.Sync(t.Context()), ErrGuest), true)
				want(t, "changes", guest.puts.Load()+guest.deletes.Load(), 0)

				must.Succeed(t, guest.writer.TakeOver(t.Context(), Overrides{}))
				wantContent(t, guest.restore(time.Time{}, ""), guest.content())
				elapse(testKeep)
				n.wantCurrent()
				want(t, "state of the original", n.start().status().State, Conflict)
			})
		})
	}
}

func TestCloneOfAnIdleBrokerDeletesNothing(t *testing.T) {
	for _, interval := range []time.Duration{testInterval, time.Hour} {
		play(t, func(t *testing.T, n *node) {
			n.work(3*time.Hour + 50*time.Minute)
			n.interval = interval
			n.restart()
			clone := n.clone().start()
			want(t, "first state of the clone", clone.status().State, Owning)
			before := n.deletes.Load()
			elapse(2 * pollInterval)
			want(t, "states", n.status().State+clone.status().State, Conflict+Conflict)
			clone.work(4 * time.Hour)
			want(t, "deletions", n.deletes.Load()+clone.deletes.Load(), before)
			_, err := n.history().Select(t.Context(), time.Time{}, "")
			wantError(t, err, "choose one with --writer")
			n.wantCurrent()
			clone.wantCurrent()

			clone.writer.Stop()
			must.Succeed(t, n.writer.TakeOver(t.Context(), Overrides{}))
			wantContent(t, n.restore(time.Time{}, ""), n.content())
			elapse(2 * time.Hour)
			want(t, "deletions resume", n.deletes.Load() > before, true)
			wantIntact(t, n.store)
		})
	}
}

func TestTakeOverComparesAllBytes(t *testing.T) {
	play(t, func(t *testing.T, n *node) {
		body := strings.Repeat("m", 10_000)
		n.set(openStream, body+"original"+body)
		elapse(testInterval)
		other := newNode(t, n.store)
		other.set(openStream, body+"diverged"+body)
		// The first attempt records the take-over, but writes no point.
		other.slowPuts(0, errUnavailable)
		wantError(t, other.start().writer.TakeOver(t.Context(), Overrides{Force: true}), "503")
		other.hook.Store(nil)
		other.restart()
		other.wantCurrent()
	})
}

func TestOriginalReturnsAfterATakeOver(t *testing.T) {
	play(t, func(t *testing.T, n *node) {
		earlier := time.Now()
		n.work(30 * time.Minute)
		n.intercept(func(call) error { return errUnavailable })
		restored := must.Get(n.restored(earlier, "", RestoreOptions{TakeOver: true}))(t)
		want(t, "state", restored.start().status().State, Owning)
		want(t, "uploads of the restored segment", len(n.keysWith("first")), 1)
		elapse(6 * time.Hour)
		want(t, "objects of the abandoned history", len(n.keysWith("record")), 0)

		n.hook.Store(nil)
		elapse(3 * pollInterval)
		n.wantCurrent()
		before := restored.deletes.Load()
		elapse(4 * time.Hour)
		want(t, "states", n.status().State+restored.status().State, Conflict+Conflict)
		want(t, "deletions", n.deletes.Load()+restored.deletes.Load(), before)
		restored.wantCurrent()
		wantIntact(t, n.store)
	})
}

func TestDeposedLeaderResumesHoursLater(t *testing.T) {
	for _, request := range []string{"put data/", "put points/", "delete data/", "delete points/", "list data/"} {
		t.Run(request, func(t *testing.T) {
			play(t, func(t *testing.T, n *node) {
				n.work(4 * time.Hour)
				resumed := make(chan struct{})
				resume := sync.OnceFunc(func() { close(resumed) })
				defer resume()
				n.intercept(func(c call) error {
					if strings.HasPrefix(c.op+" "+c.key, request) || n.deposed.Load() {
						n.deposed.Store(true)
						<-resumed
					}
					return c.apply(n.store)
				})
				n.work(time.Hour)
				want(t, "the request hangs", n.deposed.Load(), true)
				leader := n.clone().start()
				leader.work(5 * time.Hour)
				resume()
				for range 3 {
					n.append(segment, "stale")
					elapse(time.Hour)
					want(t, "state", leader.status().State, Owning)
					wantContent(t, leader.restore(time.Time{}, ""), leader.content())
					wantIntact(t, n.store)
				}
			})
		})
	}
}
