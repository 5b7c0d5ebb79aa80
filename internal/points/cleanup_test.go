package points

import (
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/firemq/firemq/internal/backup"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/seeded"
)

func TestBucketStaysBounded(t *testing.T) {
	for name, between := range map[string]func(*node){"running": func(*node) {}, "restarting": (*node).restart} {
		t.Run(name, func(t *testing.T) {
			play(t, func(t *testing.T, n *node) {
				unrelated := []string{dataDir + "notes.txt", pointsDir + "notes.txt", objectID{1, newWriterID(), 0}.key()}
				for _, key := range unrelated {
					n.store.Set(key, []byte("unrelated"))
				}
				states := map[time.Time]content{}
				for range 36 {
					n.work(20 * time.Minute)
					states[time.Now()] = n.content()
					between(n)
					want(t, "few objects remain", len(n.store.Objects()) < 100, true)
					for at, state := range states {
						if time.Since(at) <= testKeep {
							wantContent(t, n.restore(at, ""), state)
						}
					}
				}
				want(t, "points in the status", n.status().Points, wantIntact(t, n.store).Points)
				for _, key := range unrelated {
					want(t, key, string(n.store.Objects()[key]), "unrelated")
				}
			})
		})
	}
}

func TestRemovedBytesLeaveTheBucket(t *testing.T) {
	for _, phase := range []time.Duration{time.Minute, 59 * time.Minute, time.Hour} {
		play(t, func(t *testing.T, n *node) {
			elapse(phase)
			n.append(openStream, "shares its pack and stays")
			n.set("journal/2.seg", "secret")
			elapse(testInterval)
			n.remove("journal/2.seg")
			elapse(testKeep)
			want(t, "there is a copy", len(n.keysWith("secret")) > 0, true)
			elapse(4 * time.Hour)
			want(t, "copies", len(n.keysWith("secret")), 0)
			n.wantCurrent()
		})
	}
}

func TestNeitherDowntimeNorTheClockExpiresPoints(t *testing.T) {
	for _, skew := range []time.Duration{10_000 * time.Hour, -10_000 * time.Hour} {
		play(t, func(t *testing.T, n *node) {
			n.work(3*time.Hour + 50*time.Minute)
			at, state := time.Now(), n.content()
			n.writer.Stop()
			elapse(1000 * time.Hour)
			n.skew.Store(int64(skew))
			before := n.deletes.Load()
			n.start()
			n.work(50 * time.Minute)
			want(t, "a cleanup has run", n.deletes.Load() > before, true)
			wantContent(t, n.restore(time.Time{}, ""), n.content())
			wantContent(t, n.restore(at, ""), state)
		})
	}
}

func TestLostObjectIsUploadedAgain(t *testing.T) {
	play(t, func(t *testing.T, n *node) {
		must.Succeed(t, n.store.Delete(t.Context(), n.keysWith("first")[0]))
		elapse(cleanupInterval + testInterval)
		want(t, "missing objects", n.status().MissingObjects, 1)
		n.wantCurrent()
		elapse(4 * time.Hour)
		want(t, "missing objects", n.status().MissingObjects, 0)
		wantIntact(t, n.store)
	})
}

func TestSyncReplacesWhatTheBucketHasLost(t *testing.T) {
	for lost, missing := range map[string]int{dataDir: 1, pointsDir: 0, "": 0} {
		play(t, func(t *testing.T, n *node) {
			for key := range n.store.Objects() {
				if strings.HasPrefix(key, lost) {
					must.Succeed(t, n.store.Delete(t.Context(), key))
				}
			}
			for range 2 {
				must.Succeed(t, n.writer.Sync(t.Context()))
				n.wantCurrent()
				want(t, "missing objects", n.status().MissingObjects, missing)
			}
		})
	}
}

func TestEmptiedPrefixIsFilledAgain(t *testing.T) {
	play(t, func(t *testing.T, n *node) {
		for key := range n.store.Objects() {
			must.Succeed(t, n.store.Delete(t.Context(), key))
		}
		elapse(pollInterval)
		n.wantCurrent()
		want(t, "points", n.status().Points, 1)
	})
}

func TestUnreadableBaseKeepsAllObjects(t *testing.T) {
	play(t, func(t *testing.T, n *node) {
		n.work(3*time.Hour + 10*time.Minute)
		h := n.history()
		base := h.chains[h.Points[len(h.Points)-1].chain()][0]
		n.store.Set(base.key(), []byte("damaged"))
		before := n.keysWith("")
		elapse(cleanupInterval)
		want(t, "the cleanup reports it", strings.Contains(n.status().CleanupError, "unreadable"), true)
		for _, key := range before {
			want(t, key+" exists", n.store.Objects()[key] != nil, true)
		}
		elapse(3 * time.Hour)
		want(t, "error", n.status().CleanupError, "")
		wantIntact(t, n.store)
	})
}

func TestMergesKeepExtentsFew(t *testing.T) {
	seeded.Check(t, func(t *rapid.T) {
		var extents []extent
		var size int64
		largest := rapid.Int64Range(1, packBelow-1).Draw(t, "largest")
		for range 100 {
			for _, length := range rapid.SliceOfN(rapid.Int64Range(1, largest), 1, 12).Draw(t, "lengths") {
				extents = append(extents, extent{At: size, Length: length, Packed: true})
				size += length
			}
			u := newUploaded(fileSet{"": {Size: size, Extents: extents}})
			merges := planMerges(backup.File{}, extents)
			for i, m := range merges {
				at := m.inputs[0].At
				merges[i].result = extent{At: at, Length: m.inputs[len(m.inputs)-1].end() - at, Object: "merged"}
			}
			u.replace(merges, true)
			files, _ := u.complete()
			extents = files[""].Extents
			for _, e := range extents {
				if e.Packed || e.Length > maxObjectBytes {
					t.Fatalf("%+v remains", e)
				}
			}
			if files == nil || int64(len(extents)) > 40*(1+size/packBelow) {
				t.Fatalf("%d bytes have %d extents", size, len(extents))
			}
		}
	})
}

func TestWriterWithoutAPointRemovesOnlyItsOwnUploads(t *testing.T) {
	play(t, func(t *testing.T, n *node) {
		n.work(3 * time.Hour)
		n.writer.Stop()
		before := n.store.Objects()
		n.intercept(func(c call) error {
			if c.op == "put" && strings.HasPrefix(c.key, pointsDir) {
				return errUnavailable
			}
			return c.apply(n.store)
		})
		n.set("journal/2.seg", "orphan")
		n.start().remove("journal/2.seg")
		want(t, "orphans", len(n.keysWith("orphan")), 1)
		n.set("journal/3.seg", strings.Repeat("m", packBelow))
		elapse(time.Minute)
		needed := n.keysWith("mmm")[0]
		elapse(3 * time.Hour)
		want(t, "orphans", len(n.keysWith("orphan")), 0)
		want(t, "the upload of a local file exists", n.store.Objects()[needed] != nil, true)
		for key := range before {
			want(t, key+" exists", n.store.Objects()[key] != nil, true)
		}
	})
}

func TestCleanupDeletesWhatABucketLockAllows(t *testing.T) {
	play(t, func(t *testing.T, n *node) {
		var created sync.Map
		n.intercept(func(c call) error {
			at, _ := created.LoadOrStore(c.key, time.Now())
			if c.op == "delete" && time.Since(at.(time.Time)) < 5*testKeep {
				return errors.New("the object is locked")
			}
			return c.apply(n.store)
		})
		n.set("journal/2.seg", "secret")
		elapse(testInterval)
		n.remove("journal/2.seg")
		n.work(12 * time.Hour)
		want(t, "copies", len(n.keysWith("secret")), 0)
		wantIntact(t, n.store)
		n.wantCurrent()
	})
}
