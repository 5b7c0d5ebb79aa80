package bucket_test

import (
	"context"
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/bucket"
	"github.com/firemq/firemq/internal/bucket/buckettest"
	"github.com/firemq/firemq/internal/must"
)

func persistent(t *testing.T) context.Context {
	return bucket.Persist(t.Context(), bucket.DefaultRetryTime, nil)
}

func TestPersistentRequests(t *testing.T) {
	for action, call := range operations {
		for _, fault := range []buckettest.Fault{buckettest.Hang, buckettest.Unavailable, buckettest.LostResponse} {
			run(t, fmt.Sprint(action, " with fault ", fault), func(t *testing.T, f *fixture) {
				c := f.open(t)
				must.Succeed(t, put(t.Context(), c))
				f.SetFault(fault)
				time.AfterFunc(2*time.Minute, func() { f.SetFault(buckettest.Healthy) })
				reports := 0
				must.Succeed(t, call(bucket.Persist(t.Context(), bucket.DefaultRetryTime, func(error) { reports++ }), c))

				f.SetFault(fault)
				begin := time.Now()
				err := call(persistent(t), c)
				if took := time.Since(begin); err == nil || took < 5*time.Minute || took > 7*time.Minute || reports == 0 {
					t.Errorf("%d reports of the outage; a lasting fault gave %v after %v on the fake clock", reports, err, took)
				}
			})
		}
		run(t, "slow "+action, func(t *testing.T, f *fixture) {
			f.Memory.Set("mq/data/a", content)
			f.SetSpeed(12*time.Second, 0)
			must.Succeed(t, call(persistent(t), f.open(t)))
			f.config.Timeout = 15 * time.Second
			must.Succeed(t, call(t.Context(), f.open(t)))
		})
	}
	run(t, "wrong address", func(t *testing.T, f *fixture) {
		f.config.Endpoint = "http://127.0.0.1:9002"
		c := f.open(t)
		wantFailure(t, put(persistent(t), c), "cannot reach")
		if got := c.Stats().Puts; got != 5 {
			t.Errorf("%d attempts, want 5", got)
		}
	})
}

func TestRetryAfter(t *testing.T) {
	for _, value := range []string{"4", "Sat, 01 Jan 2000 00:00:04 GMT"} {
		run(t, value, func(t *testing.T, f *fixture) {
			f.respond(503, "", "Retry-After", value)
			throttle, begin := f.handler, time.Now()
			f.handler = func(w http.ResponseWriter, r *http.Request) {
				if time.Since(begin) < 4*time.Second {
					throttle(w, r)
					return
				}
				f.ServeHTTP(w, r)
			}
			c := f.open(t)
			wantList(t, c, "")
			if got := c.Stats().Lists; got != 2 {
				t.Errorf("%d requests, want 2", got)
			}
		})
	}
}

func TestOnlyTheFailedPartIsRepeated(t *testing.T) {
	run(t, "download", func(t *testing.T, f *fixture) {
		f.Memory.Set("mq/data/a", content)
		f.FailNext(3, buckettest.ShortGet)
		must.Succeed(t, get(t.Context(), f.open(t), "data/a", 0, content))
		if got := f.Stats().Downloaded; got != int64(len(content)) {
			t.Errorf("downloaded %d of %d bytes", got, len(content))
		}
	})
	run(t, "listing", func(t *testing.T, f *fixture) {
		var want []bucket.Object
		for i := range 5500 {
			want = append(want, bucket.Object{Key: fmt.Sprintf("data/%04d +", i)})
			f.Memory.Set("mq/"+want[i].Key, nil)
		}
		f.config.SessionToken = "token"
		f.SetKeys(buckettest.AccessKey, buckettest.SecretKey, "token")
		var requests atomic.Int64
		f.handler = func(w http.ResponseWriter, r *http.Request) {
			n := requests.Add(1)
			switch query := r.URL.Query(); {
			case query.Has("start-after") && query.Has("continuation-token"): // as S3Proxy does
				w.WriteHeader(http.StatusBadRequest)
			case n%2 == 1:
				w.WriteHeader(http.StatusInternalServerError)
			default:
				f.ServeHTTP(w, r)
			}
		}
		wantList(t, f.open(t), want[9].Key, want[10:]...)
		if got := requests.Load(); got != 12 {
			t.Errorf("%d requests for 6 pages that fail once", got)
		}
	})
}

func TestOtherStores(t *testing.T) {
	run(t, "only a deletion succeeds with an empty 200", func(t *testing.T, f *fixture) {
		f.respond(200, "")
		for action, call := range operations {
			err := call(t.Context(), f.open(t))
			if action == "s3:DeleteObject" {
				must.Succeed(t, err)
			} else {
				wantFailure(t, err, "not from an S3 API")
			}
		}
	})
	run(t, "virtual-hosted addresses", func(t *testing.T, f *fixture) {
		f.config.Addressing = "virtual"
		wantFailure(t, f.config.Validate(), "needs a host name")
		f.config.Endpoint = "http://store.test:9000"
		for i := range 1001 {
			f.Memory.Set(fmt.Sprint("mq/data/", i), nil)
		}
		for _, call := range operations {
			f.Memory.Set("mq/data/a", content)
			must.Succeed(t, call(t.Context(), f.open(t)))
		}
	})
}
