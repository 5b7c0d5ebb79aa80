package points

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/backup"
	"github.com/firemq/firemq/internal/bucket"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/offload"
	"github.com/firemq/firemq/internal/vfs"
)

const (
	coldName = "7-1.seg"
	coldText = "old messages"
)

// indexedNode is a node that offloads the segments of stream 7 at once.
type indexedNode struct {
	*node
	tier *offload.Tier
}

func playIndexed(t *testing.T, test func(t *testing.T, n *indexedNode)) {
	play(t, func(t *testing.T, plain *node) {
		plain.writer.Stop()
		n := plain.startIndexed()
		n.addCold(coldName, coldText)
		test(t, n)
	})
}

func (n *node) startIndexed() *indexedNode {
	index := must.Get(offload.OpenIndex(n.disk, testDir, false))(n.t)
	x := &indexedNode{n, offload.NewTier(index, offload.Options{Store: n.link, URL: n.url})}
	n.t.Cleanup(x.tier.Close)
	n.offloading.Tier, n.offloading.Segments = x.tier, x
	n.offloading.Shortage = func() int64 { return 0 }
	n.start()
	return x
}

func (n *indexedNode) Due(int64) (b offload.Batch, _ error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for name := range n.files {
		if strings.HasPrefix(name, "streams/7-") {
			b.Names = append(b.Names, filepath.Base(name))
		}
	}
	return b, nil
}

// Offload also copies the index to the fakeDir.
func (n *indexedNode) Offload(files []offload.File) error {
	must.Succeed(n.t, n.tier.Index.Add(files))
	head, _ := n.tier.Index.Head()
	log := must.Get(vfs.ReadFile(n.disk, filepath.Join(testDir, segmentPath(head.Log)), head.Size))(n.t)
	n.change(func(c content) {
		c[backup.FormatFile], c[backup.IndexFile], c[segmentPath(head.Log)] = `{"format":11}`, string(head.Encode()), string(log)
		for _, f := range files {
			delete(c, segmentPath(f.Name))
		}
	})
	return nil
}

func (n *indexedNode) addCold(name, text string) {
	n.set(segmentPath(name), text)
	elapse(2 * testInterval)
	want(n.t, "the local file", n.content()[segmentPath(name)], "")
}

func (n *indexedNode) expire(name string) {
	n.tier.Index.Remove(name)
	n.Offload(nil)
}

func (n *indexedNode) lossesAfterSync() (causes string) {
	must.Succeed(n.t, n.writer.Sync(n.t.Context()))
	for _, l := range n.tier.Losses(10) {
		causes += string(l.Cause)
	}
	return causes
}

func (n *indexedNode) restoreTo(dir string, o RestoreOptions) error {
	h := n.history()
	p, err := h.Select(n.t.Context(), time.Time{}, "")
	if err != nil {
		return err
	}
	return h.Restore(n.t.Context(), p, dir, o)
}

func (n *indexedNode) wantDownloaded(text string) {
	n.t.Helper()
	dir := n.t.TempDir()
	must.Succeed(n.t, n.restoreTo(dir, RestoreOptions{Download: true}))
	read := func(name string) string { return string(must.Get(os.ReadFile(filepath.Join(dir, name)))(n.t)) }
	want(n.t, "segment", read(segmentPath(coldName)), text)
	want(n.t, "format", read(backup.FormatFile), "{\"format\":10}\n")
	want(n.t, "files of streams", len(must.Get(os.ReadDir(filepath.Join(dir, offload.Dir)))(n.t)), 1)
}

func TestOffloadedObjectsStayWhileAPointNeedsThem(t *testing.T) {
	for name, forget := range map[string]func(*indexedNode){
		"retention": func(n *indexedNode) { n.expire(coldName) },
		"take-over by a broker without them": func(n *indexedNode) {
			n.writer.Stop()
			must.Succeed(n.t, newNode(n.t, n.store).start().writer.TakeOver(n.t.Context(), Overrides{DiscardOffloaded: true}))
		},
	} {
		t.Run(name, func(t *testing.T) {
			playIndexed(t, func(t *testing.T, n *indexedNode) {
				elapse(5*time.Hour + 30*time.Minute)
				n.wantDownloaded(coldText)
				forget(n)
				for range 5 {
					elapse(time.Hour)
					want(t, "damage", fmt.Sprint(wantIntact(t, n.store).Offloaded), "[]")
				}
				want(t, "copies", len(n.keysWith(coldText)), 0)
			})
		})
	}
}

func TestLostPointsDoNotFreeWhatLaterIndexesNeed(t *testing.T) {
	playIndexed(t, func(t *testing.T, n *indexedNode) {
		points := n.history().Points
		elapse(cleanupInterval + time.Minute)
		n.expire(coldName)
		must.Succeed(t, n.store.Delete(t.Context(), points[len(points)-2].key())) // it has the segment as a file
		elapse(cleanupInterval)
		want(t, "copies", len(n.keysWith(coldText)), 1)
	})
}

func TestUnreadableIndexKeepsAllObjects(t *testing.T) {
	playIndexed(t, func(t *testing.T, n *indexedNode) {
		n.tier.Index.Remove(coldName)
		n.set(backup.IndexFile, "{}")
		elapse(6 * time.Hour)
		want(t, "the cleanup reports it", strings.Contains(n.status().CleanupError, "index"), true)
		want(t, "copies", len(n.keysWith(coldText)), 1)
		report := must.Get(n.history().Verify(t.Context(), VerifyOptions{Quick: true}))(t)
		want(t, "verify reports it", len(report.Broken) > 0, true)
	})
}

func TestListingReportsAndWithdrawsLosses(t *testing.T) {
	playIndexed(t, func(t *testing.T, n *indexedNode) {
		key := n.keysWith(coldText)[0]
		must.Succeed(t, n.store.Delete(t.Context(), key))
		elapse(cleanupInterval)
		want(t, "losses", len(n.tier.Losses(10)), 1)
		for _, step := range [][2]string{{coldText, ""}, {"short", "damaged"}, {strings.ToUpper(coldText), "damaged"}, {coldText, ""}} {
			n.store.Set(key, []byte(step[0]))
			want(t, "losses with "+step[0], n.lossesAfterSync(), step[1])
		}
	})
}

func TestListedObjectStaysLostUntilItIsReadable(t *testing.T) {
	playIndexed(t, func(t *testing.T, n *indexedNode) {
		key := n.keysWith(coldText)[0]
		n.intercept(func(c call) error {
			if c.op == "get" && c.key == key {
				return bucket.ErrNotFound
			}
			return c.apply(n.store)
		})
		n.tier.Report(coldName, 0, offload.Missing) // as a consumer does
		want(t, "losses while it is archived", n.lossesAfterSync(), string(offload.Missing))
		n.hook.Store(nil)
		want(t, "losses afterwards", n.lossesAfterSync(), "")
	})
}

func TestAcknowledgedLossBlocksNothing(t *testing.T) {
	playIndexed(t, func(t *testing.T, n *indexedNode) {
		elapse(4 * time.Hour)
		key := n.keysWith(coldText)[0]
		must.Succeed(t, n.store.Delete(t.Context(), key))
		want(t, "losses", n.lossesAfterSync(), string(offload.Missing))
		want(t, "damaged segments", len(wantIntact(t, n.store).Offloaded), 1)
		wantError(t, n.restoreTo(t.TempDir(), RestoreOptions{Download: true}), "without --download")
		must.Succeed(t, n.restoreTo(t.TempDir(), RestoreOptions{}))

		must.Get(n.tier.Acknowledge())(t)
		n.Offload(nil)
		elapse(cleanupInterval)
		want(t, "losses", n.lossesAfterSync(), "")
		want(t, "missing objects", n.status().MissingObjects, 0)
		report := wantIntact(t, n.store)
		want(t, "damaged and acknowledged", fmt.Sprint(report.Offloaded, report.Acknowledged), "[] 1")
		n.wantDownloaded(string(make([]byte, len(coldText))))
		n.store.Set(key, []byte("OLD messages"))
		n.wantDownloaded("OLD messages")
	})
}

func TestInvalidIndexLeavesNothing(t *testing.T) {
	add := func(name string, extents ...offload.Extent) func(*indexedNode, string) {
		return func(n *indexedNode, _ string) { n.Offload([]offload.File{{Name: name, Extents: extents}}) }
	}
	valid := offload.Extent{Object: sampleObject, Length: maxObjectBytes}
	for name, damage := range map[string]func(n *indexedNode, log string){
		"no head":     func(n *indexedNode, _ string) { n.remove(backup.IndexFile) },
		"no log":      func(n *indexedNode, log string) { n.remove(log) },
		"parent":      func(n *indexedNode, _ string) { n.set(backup.IndexFile, `{"log":"../a.offloaded"}`) },
		"changed log": func(n *indexedNode, log string) { n.set(log, strings.Replace(n.content()[log], "7-1", "7-2", 1)) },
		"name":        add("A B.seg", valid),
		"key":         add("8-1.seg", offload.Extent{Object: "other/key", Length: 1}),
		"huge extent": add("8-1.seg", offload.Extent{Object: sampleObject, Length: 1 << 30}),
	} {
		t.Run(name, func(t *testing.T) {
			playIndexed(t, func(t *testing.T, n *indexedNode) {
				head, _ := n.tier.Index.Head()
				damage(n, segmentPath(head.Log))
				elapse(testInterval)
				parent := t.TempDir()
				for _, download := range []bool{false, true} {
					wantError(t, n.restoreTo(filepath.Join(parent, "data"), RestoreOptions{Download: download}), "the point is invalid")
				}
				want(t, "files", len(must.Get(os.ReadDir(parent))(t)), 0)
			})
		})
	}
}

func TestLargeIndexDelaysTheListingAndNotTheFirstPoint(t *testing.T) {
	playIndexed(t, func(t *testing.T, n *indexedNode) {
		f, _ := n.tier.Index.Lookup(coldName)
		files := slices.Repeat([]offload.File{f}, 2100)
		for i := range files {
			files[i].Name = fmt.Sprintf("8-%d.seg", i)
		}
		n.writer.Stop()
		n.Offload(files)
		for _, text := range []string{"first", coldText} {
			must.Succeed(t, n.store.Delete(t.Context(), n.keysWith(text)[0]))
		}
		n.start().wantCurrent()
		want(t, "losses before a listing", len(n.tier.Losses(1)), 0)
		elapse(cleanupDelay)
		want(t, "losses", len(n.tier.Losses(1)), 1)
	})
}

func TestStalledJournalDoesNotKeepOffloadingFromFreeingTheDisk(t *testing.T) {
	playIndexed(t, func(t *testing.T, n *indexedNode) {
		padding := strings.Repeat("m", 5000) // hides the change from a fingerprint
		n.change(func(content) { n.stalled = true })
		n.append(segment, padding+"uncommitted"+padding)
		elapse(time.Minute)
		n.addCold("7-2.seg", "newer")
		n.writer.Stop()
		n.change(func(c content) {
			n.stalled = false
			c[segment] = strings.Replace(c[segment], "uncommitted", "replacement", 1)
		})
		n.start().wantCurrent()
	})
}

func TestRepairTakesOnlyTheDirectorysOwnNewestPoint(t *testing.T) {
	playIndexed(t, func(t *testing.T, n *indexedNode) {
		segments := func(of *node, at time.Time) (names string, _ error) {
			files, err := n.history().Segments(t.Context(), of.disk, testOwnerFile, at)
			for _, f := range files {
				names += f.Name + " "
			}
			return names, err
		}
		older := len(n.history().Points)
		for _, name := range []string{"8-1.seg", "8-2.seg", "80-1.seg"} {
			n.set(segmentPath(name), name)
			elapse(testInterval)
		}
		want(t, "segments", must.Get(segments(n.node, time.Time{}))(t), "7-1.seg 8-1.seg ")
		_, err := segments(newNode(t, n.store), time.Time{})
		wantError(t, err, "another data directory")
		for _, id := range n.history().Points[older:] {
			must.Succeed(t, n.store.Delete(t.Context(), id.key()))
		}
		_, err = segments(n.node, time.Time{})
		wantError(t, err, "newest restore points")
		want(t, "older segments", must.Get(segments(n.node, time.Now()))(t), "7-1.seg ")
	})
}
