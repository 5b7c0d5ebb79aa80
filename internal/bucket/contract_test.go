package bucket_test

import (
	"context"
	"errors"
	"io"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/firemq/firemq/internal/bucket"
	"github.com/firemq/firemq/internal/bucket/buckettest"
	"github.com/firemq/firemq/internal/must"
)

func TestContract(t *testing.T) {
	for name, test := range map[string]func(*testing.T, bucket.Store){
		"ranges": testRanges, "listing": testListing, "failed put": testFailedPut, "callbacks": testCallbacks,
	} {
		run(t, name+" in memory", func(t *testing.T, _ *fixture) { test(t, &buckettest.Memory{}) })
		run(t, name+" in a directory", func(t *testing.T, _ *fixture) { test(t, openDirectory(t, t.TempDir())) })
		run(t, name+" in S3", func(t *testing.T, f *fixture) { test(t, f.open(t)) })
	}
}

func testRanges(t *testing.T, s bucket.Store) {
	ctx, size := t.Context(), int64(len(content))
	must.Succeed(t, put(ctx, s))
	for _, r := range [][2]int64{{0, size}, {0, 1}, {0, 0}, {7, 100_000}, {size - 1, size}, {size, size}} {
		must.Succeed(t, get(ctx, s, "data/a", r[0], content[r[0]:r[1]]))
	}
	must.Succeed(t, s.Get(ctx, "data/a", 3, 99, func(r io.Reader) error { return iotest.TestReader(r, content[3:102]) }))
	// The nil callbacks must not run.
	wantIs(t, s.Get(ctx, "data/a", 1, size, nil), bucket.ErrCorrupt)
	wantIs(t, s.Get(ctx, "data/a", size, 1, nil), bucket.ErrCorrupt)
	must.Succeed(t, s.Delete(ctx, "data/a"))
	must.Succeed(t, s.Delete(ctx, "data/a"))
	wantIs(t, s.Get(ctx, "data/a", 0, 1, nil), bucket.ErrNotFound)
	wantIs(t, s.Get(ctx, "data/a", 0, 0, nil), bucket.ErrNotFound)
}

func testListing(t *testing.T, s bucket.Store) {
	wantList(t, s, "")
	for size, key := range []string{"data/a", "data/b +%&é", "data/below/c", "database/d"} {
		must.Succeed(t, s.Put(t.Context(), key, bucket.Bytes(content[:size])))
		must.Succeed(t, get(t.Context(), s, key, 0, content[:size]))
	}
	a, b := bucket.Object{Key: "data/a"}, bucket.Object{Key: "data/b +%&é", Size: 1}
	wantList(t, s, "", a, b)
	wantList(t, s, a.Key, b)
	wantList(t, s, "points/")
}

var errCallback = errors.New("the callback failed")

func testFailedPut(t *testing.T, s bucket.Store) {
	for _, size := range []int{0, 1, len(content)} {
		body := bucket.Bytes(content[:size])
		body.Write = func(w io.Writer) error {
			w.Write(content[:size])
			synctest.Wait()
			return errCallback
		}
		wantIs(t, s.Put(t.Context(), "data/a", body), errCallback)
	}
	for _, written := range [][]byte{content[:9], content[:11]} {
		body := bucket.Bytes(content[:10])
		body.Write = bucket.Bytes(written).Write
		wantFailure(t, s.Put(t.Context(), "data/a", body), "does not match")
	}
	synctest.Wait()
	wantList(t, s, "")
}

func testCallbacks(t *testing.T, s bucket.Store) {
	ctx, cancel := context.WithCancel(t.Context())
	body := bucket.Bytes(content)
	body.Write = func(w io.Writer) error {
		w.Write(content[:9])
		time.Sleep(time.Minute) // a slow callback is no timeout
		_, err := w.Write(content[9:])
		return err
	}
	must.Succeed(t, s.Put(ctx, "data/a", body))
	must.Succeed(t, s.Get(ctx, "data/a", 0, body.Size, func(r io.Reader) error {
		time.Sleep(time.Minute) // nor is a slow reader
		_, err := io.Copy(io.Discard, r)
		return err
	}))
	must.Succeed(t, s.Get(ctx, "data/a", 0, body.Size, func(io.Reader) error { return nil }))
	wantIs(t, s.Get(ctx, "data/a", 0, body.Size, func(io.Reader) error { return errCallback }), errCallback)
	wantIs(t, s.List(ctx, "data/", "", func(bucket.Object) error { return errCallback }), errCallback)
	cancel()
	for _, call := range operations {
		wantIs(t, call(ctx, s), context.Canceled)
	}
}
