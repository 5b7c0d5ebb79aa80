package points

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/must"
)

func TestEachPointRestoresItsMoment(t *testing.T) {
	play(t, func(t *testing.T, n *node) {
		states := map[time.Time]content{}
		for i := range 40 {
			n.append(segment, fmt.Sprint(i, " "))
			n.set("definitions.json", fmt.Sprint(i/3%10))
			n.remove(fmt.Sprint("journal/extent-", i-1))
			n.set(fmt.Sprint("journal/extent-", i), "")
			before := n.puts.Load()
			elapse(testInterval)
			want(t, "PUTs of a small point", n.puts.Load()-before, 2)
			states[time.Now()] = n.content()
		}
		for at, state := range states {
			wantContent(t, n.restore(at, ""), state)
			wantContent(t, n.restore(at.Add(testInterval-time.Millisecond), ""), state)
		}
		want(t, "points", n.status().Points, 41)
		_, err := n.history().Select(t.Context(), time.Now().Add(-time.Hour), "")
		wantError(t, err, "the oldest is from 2000-01-01T00:00:00.000Z")
	})
}

func TestRequestsOfAnIdleHour(t *testing.T) {
	play(t, func(t *testing.T, n *node) {
		elapse(5*time.Hour + 30*time.Minute)
		requests, puts := n.requests.Load(), n.puts.Load()
		elapse(time.Hour)
		want(t, "PUTs", n.puts.Load()-puts, 1)
		want(t, "requests: 63 LISTs, a GET for each base, a PUT and a DELETE", n.requests.Load()-requests, 68)
		want(t, "the age is within the interval", n.status().Age <= testInterval, true)
	})
}

func TestLargeFileIsSplitAndSentOnce(t *testing.T) {
	play(t, func(t *testing.T, n *node) {
		large := strings.Repeat("0123456789abcdefg", maxObjectBytes/16)
		n.set(openStream, large)
		elapse(2 * time.Hour)
		n.restart()
		want(t, "objects", len(n.keysWith("abcdefg")), 2)
		want(t, "further bytes are few", n.dataBytes.Load()-int64(len(large)) < 100, true)
		n.wantCurrent()
	})
}

func TestNoPointHasUncommittedBytes(t *testing.T) {
	play(t, func(t *testing.T, n *node) {
		committed := n.content()
		n.change(func(content) { n.stalled = true })
		n.append(openStream, "uncommitted")
		elapse(time.Minute)
		want(t, "uploads of the tail", len(n.keysWith("uncommitted")), 1)
		want(t, "pinned segments", n.pinnedSegments(), 0)
		wantContent(t, n.restore(time.Time{}, ""), committed)
	})
}

func TestRestartUploadsReplacedBytes(t *testing.T) {
	body := strings.Repeat("m", 10_000)
	for name, recovered := range map[string]string{
		"same size":        body + "old" + body[1:] + "x",
		"shorter":          body + "new",
		"longer, same end": body + "new" + body + "more",
		"another epoch":    "x" + body[1:] + "old" + body,
	} {
		t.Run(name, func(t *testing.T) {
			play(t, func(t *testing.T, n *node) {
				for _, text := range []string{body, "old" + body} {
					n.append(openStream, text)
					elapse(testInterval)
				}
				n.writer.Stop()
				n.set(openStream, recovered)
				before := n.dataBytes.Load()
				n.start()
				n.wantCurrent()
				want(t, "the unchanged extent is reused", n.dataBytes.Load()-before < 11_000, true)
				wantIntact(t, n.store)
			})
		})
	}
}

// slowPuts delays each upload of data, which then ends with err.
func (n *node) slowPuts(delay time.Duration, err error) {
	n.intercept(func(c call) error {
		if c.op != "put" || !strings.HasPrefix(c.key, dataDir) {
			return c.apply(n.store)
		}
		select {
		case <-c.ctx.Done():
			return c.ctx.Err()
		case <-time.After(delay):
		}
		if err != nil {
			return err
		}
		return c.apply(n.store)
	})
}

func TestFileRemovedDuringAnUpload(t *testing.T) {
	for _, delay := range []time.Duration{pinLimit / 3, 2 * pinLimit} {
		play(t, func(t *testing.T, n *node) {
			n.slowPuts(delay, nil)
			body := strings.Repeat("m", packBelow)
			for i := range uploadWorkers + 1 {
				n.set(fmt.Sprintf("streams/%d.seg", i), body)
			}
			captured := n.content()
			elapse(testInterval)
			at := time.Now()
			want(t, "pinned segments", n.pinnedSegments(), uploadWorkers+1)
			n.remove("streams/0.seg") // the last to be sent
			elapse(3 * delay)
			want(t, "error", n.status().Error, "")
			n.wantCurrent()
			if delay < pinLimit {
				wantContent(t, n.restore(at, ""), captured)
			} else {
				want(t, "objects after a second attempt", len(n.keysWith("mmm")), uploadWorkers)
			}
		})
	}
}

func TestPinsEndWhileTheStoreHangs(t *testing.T) {
	for _, limit := range []time.Duration{pinLimit, shortPinLimit} {
		play(t, func(t *testing.T, n *node) {
			n.diskLow.Store(limit == shortPinLimit)
			n.slowPuts(time.Minute, errUnavailable)
			n.append(segment, "second")
			elapse(testInterval)
			want(t, "pinned segments", n.pinnedSegments(), 1)
			elapse(limit)
			for range 600 {
				want(t, "pinned segments", n.pinnedSegments(), 0)
				elapse(time.Second)
			}
			status := n.status()
			want(t, "error", status.Error, errUnavailable.Error())
			want(t, "pending bytes", status.PendingBytes, 6)
			want(t, "the age grows", status.Age > 10*time.Minute, true)
			before := time.Now()
			n.restart()
			want(t, "time for a restart", time.Since(before), 0)
			want(t, "the age continues", n.status().Age >= status.Age, true)
			n.hook.Store(nil)
			elapse(time.Minute + maxRetryPause)
			want(t, "error", n.status().Error, "")
			n.wantCurrent()
		})
	}
}

func TestRemovedFileDoesNotHideATimeout(t *testing.T) {
	play(t, func(t *testing.T, n *node) {
		n.firstTimeout.Store(int64(2 * pinLimit))
		n.append(segment, "second")
		elapse(testInterval)
		n.remove(segment)
		n.set("journal/2.seg", "third")
		elapse(2*pinLimit + minRetryPause)
		want(t, "the timeout is reported", strings.Contains(n.status().Error, "timed out"), true)
		want(t, "pinned segments", n.pinnedSegments(), 0)
	})
}

func TestIdleWriterReportsExpiredCredentials(t *testing.T) {
	play(t, func(t *testing.T, n *node) {
		n.intercept(func(call) error { return errUnavailable })
		elapse(pollInterval)
		want(t, "error", n.status().Error, errUnavailable.Error())
		wantError(t, n.writer.Sync(t.Context()), "503")
		first := n.content()
		n.work(3 * testKeep)
		outage := time.Now()
		n.hook.Store(nil)
		elapse(testKeep)
		want(t, "errors", n.status().Error+n.status().CleanupError, "")
		n.wantCurrent()
		wantContent(t, n.restore(outage, ""), first)
	})
}

func TestErrorLastsUntilARequestSucceeds(t *testing.T) {
	play(t, func(t *testing.T, n *node) {
		n.intercept(func(call) error { return errUnavailable })
		wantError(t, n.writer.Sync(t.Context()), "503")
		elapse(pollInterval / 2)
		want(t, "error", n.status().Error, errUnavailable.Error())
	})
}

func TestLostResponseToAPoint(t *testing.T) {
	play(t, func(t *testing.T, n *node) {
		n.intercept(func(c call) error {
			err := c.apply(n.store)
			if c.op == "put" && strings.HasPrefix(c.key, pointsDir) {
				return errUnavailable
			}
			return err
		})
		n.append(segment, "second")
		wantError(t, n.writer.Sync(t.Context()), "503")
		n.hook.Store(nil)
		n.append(segment, "third")
		must.Succeed(t, n.writer.Sync(t.Context()))
		n.wantCurrent()
		want(t, "points", wantIntact(t, n.store).Points, 3)
		elapse(pollInterval)
		want(t, "state", n.status().State, Owning)
	})
}

func TestLocalDamage(t *testing.T) {
	t.Run("before the upload", func(t *testing.T) {
		play(t, func(t *testing.T, n *node) {
			n.append(segment, damagedByte+" intact")
			elapse(testInterval)
			want(t, "damaged files", fmt.Sprint(n.status().DamagedFiles), "["+segment+"]")
			n.wantCurrent()
			n.remove(segment)
			elapse(testInterval)
			want(t, "damaged files", len(n.status().DamagedFiles), 0)
		})
	})
	t.Run("after a failed upload", func(t *testing.T) {
		play(t, func(t *testing.T, n *node) {
			n.slowPuts(0, errUnavailable)
			n.append(segment, "second")
			wantError(t, n.writer.Sync(t.Context()), "503")
			n.set(segment, "first s"+damagedByte+"cond")
			n.hook.Store(nil)
			must.Succeed(t, n.writer.Sync(t.Context()))
			want(t, "damaged files", fmt.Sprint(n.status().DamagedFiles), "["+segment+"]")
		})
	})
	for _, appended := range []string{"", "second"} {
		for name, notice := range map[string]func(*node){"merge": func(*node) { elapse(5 * time.Hour) }, "restart": (*node).restart} {
			t.Run("before a "+name, func(t *testing.T) {
				play(t, func(t *testing.T, n *node) {
					n.set(segment, "f"+damagedByte+"rst "+appended)
					notice(n)
					want(t, "damaged files", fmt.Sprint(n.status().DamagedFiles), "["+segment+"]")
					want(t, "restored", n.restore(time.Time{}, "")[segment], "first "+appended)
				})
			})
		}
	}
}
