package bucket_test

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/bucket"
	"github.com/firemq/firemq/internal/bucket/buckettest"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/testca"
)

func TestRetries(t *testing.T) {
	for fault := buckettest.Hang; fault <= buckettest.IgnoredRange; fault++ {
		for action, call := range operations {
			run(t, fmt.Sprint(action, " with fault ", fault), func(t *testing.T, f *fixture) {
				f.Memory.Set("mq/data/a", content)
				f.FailNext(2, fault)
				must.Succeed(t, call(t.Context(), f.open(t)))
			})
		}
	}
	run(t, "lasting faults", func(t *testing.T, f *fixture) {
		c := f.open(t)
		must.Succeed(t, put(t.Context(), c))
		f.SetFault(buckettest.CorruptGet)
		wantIs(t, get(t.Context(), c, "data/a", 0, content[:10]), bucket.ErrCorrupt)
		want := bucket.Stats{Puts: 1, Gets: 3, Failures: 3, Uploaded: int64(len(content)), Downloaded: 30}
		if c.Stats() != want || f.Stats() != want {
			t.Errorf("the client counts %+v and the server %+v, want %+v", c.Stats(), f.Stats(), want)
		}
		body := bucket.Bytes(content)
		body.MD5[0]++
		wantFailure(t, c.Put(t.Context(), "data/b", body), "does not match its MD5")
		f.SetFault(buckettest.ShortGet)
		err := c.Get(t.Context(), "data/a", 0, 10, func(r io.Reader) error {
			io.Copy(io.Discard, r)
			return bucket.ErrCorrupt // as a checksum of half the bytes suggests
		})
		wantFailure(t, err, "ended early")
		f.respond(206, "12", "Content-Range", "bytes 1-2/9", "Last-Modified", time.Now().UTC().Format(http.TimeFormat))
		wantFailure(t, get(t.Context(), c, "data/a", 0, content[:2]), "wrong range")
	})
}

func TestDeadlines(t *testing.T) {
	for action, call := range operations {
		run(t, "hung "+action, func(t *testing.T, f *fixture) {
			c := f.open(t)
			f.SetFault(buckettest.Hang)
			begin := time.Now()
			wantFailure(t, call(t.Context(), c), "no progress for 10s")
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			wantIs(t, call(ctx, c), context.DeadlineExceeded)
			time.AfterFunc(time.Second, c.Close)
			wantFailure(t, call(t.Context(), c), "closed")
			if took := time.Since(begin); took > 36*time.Second {
				t.Errorf("the calls took %v on the fake clock", took)
			}
		})
		run(t, "many slow "+action, func(t *testing.T, f *fixture) {
			c := f.open(t)
			f.Memory.Set("mq/data/a", content)
			f.SetSpeed(2*time.Second, 16<<10)
			var calls sync.WaitGroup
			for range 25 {
				calls.Go(func() { wantIs(t, call(t.Context(), c), nil) })
			}
			calls.Wait()
			limit := int64(10)
			if action == "s3:GetObject" {
				limit = 16
			}
			if c.Stats().Failures > 0 || f.dials.Load() > limit {
				t.Errorf("%d failures and %d connections", c.Stats().Failures, f.dials.Load())
			}
		})
	}
	run(t, "download that stops", func(t *testing.T, f *fixture) {
		f.Memory.Set("mq/data/a", content)
		f.SetSpeed(0, 100) // minutes between chunks
		wantFailure(t, get(t.Context(), f.open(t), "data/a", 0, content), "no progress")
	})
}

func TestListing(t *testing.T) {
	run(t, "slow pages, one of which fails", func(t *testing.T, f *fixture) {
		var want []bucket.Object
		for i := range 2001 {
			want = append(want, bucket.Object{Key: fmt.Sprintf("data/%04d", i)})
			f.Memory.Set("mq/"+want[i].Key, nil)
		}
		f.SetSpeed(8*time.Second, 0)
		time.AfterFunc(time.Second, func() { f.FailNext(1, buckettest.Unavailable) })
		c := f.open(t)
		wantList(t, c, "", want...)
		wantList(t, c, "data/1999", want[2000])
		if c.Stats() != f.Stats() {
			t.Errorf("the client counts %+v and the server %+v", c.Stats(), f.Stats())
		}
		ctx, cancel := context.WithTimeout(t.Context(), 8*time.Second) // between two pages
		defer cancel()
		wantIs(t, c.List(ctx, "data/", "", nil), context.DeadlineExceeded)
	})
	run(t, "a slow visitor gets objects before the last page", func(t *testing.T, f *fixture) {
		const total = 4001
		for i := range total {
			f.Memory.Set(fmt.Sprint("mq/data/", i), nil)
		}
		c, seen := f.open(t), map[string]bool{}
		must.Succeed(t, c.List(t.Context(), "data/", "", func(o bucket.Object) error {
			if len(seen) == 0 {
				time.Sleep(time.Minute) // the clock is fake
				f.FailNext(1, buckettest.Unavailable)
			}
			seen[o.Key] = true
			return nil
		}))
		if len(seen) != total || c.Stats().Failures != 1 {
			t.Errorf("listed %d objects with %d failures", len(seen), c.Stats().Failures)
		}
	})
	const begin, end, truncated = "<ListBucketResult>", "</ListBucketResult>", "<IsTruncated>true</IsTruncated>"
	entry := func(key, class string) string {
		return "<Contents><Key>" + key + "</Key><StorageClass>" + class + "</StorageClass></Contents>"
	}
	run(t, "archived objects and folders", func(t *testing.T, f *fixture) {
		c := f.open(t)
		f.respond(200, begin+entry("mq/data/", "")+entry("mq/data/a", "GLACIER")+entry("mq/data/b", "GLACIER_IR")+
			entry("mq/data/b", "")+"<CommonPrefixes><Prefix>mq/data/c/</Prefix></CommonPrefixes>"+end)
		wantList(t, c, "", bucket.Object{Key: "data/a", Archived: true}, bucket.Object{Key: "data/b"})
		f.respond(403, s3Error("InvalidObjectState", ""))
		wantIs(t, get(t.Context(), c, "data/a", 0, content), bucket.ErrNotFound)
	})
	for name, body := range map[string]string{
		"unfinished":   begin + entry("mq/data/a", ""),
		"no token":     begin + truncated + end,
		"endless":      begin + truncated + "<NextContinuationToken>a</NextContinuationToken>" + end,
		"other prefix": begin + entry("other", "") + end,
	} {
		run(t, name, func(t *testing.T, f *fixture) {
			f.respond(200, body)
			wantFailure(t, f.open(t).List(t.Context(), "data/", "", nil), "the listing is invalid")
		})
	}
}

func s3Error(code, message string) string {
	return `<?xml version="1.0"?><Error><Code>` + code + "</Code><Message>" + message + "</Message><Token-0>hunter2</Token-0></Error>"
}

func TestErrors(t *testing.T) {
	type setup func(*testing.T, *fixture)
	response := func(status int, body string, header ...string) setup {
		return func(_ *testing.T, f *fixture) { f.respond(status, body, header...) }
	}
	endpoint := func(url string) setup {
		return func(_ *testing.T, f *fixture) { f.config.Endpoint = url }
	}
	for _, test := range []struct {
		want    string
		retried bool
		setup   setup
	}{
		{"check --bucket-access-key", false, func(_ *testing.T, f *fixture) { f.config.AccessKey = "other" }},
		{"check --bucket-secret-key", false, func(_ *testing.T, f *fixture) { f.config.SecretKey = "other" }},
		{"token is expired", false, func(_ *testing.T, f *fixture) { f.config.SessionToken = "other" }},
		{"bucket does not exist", false, func(_ *testing.T, f *fixture) { f.config.URL = "s3://other" }},
		{"use --bucket-region eu-west-1", false, func(_ *testing.T, f *fixture) { f.config.Region = "" }},
		{"use --bucket-region sa-east-1", false, response(301, s3Error("PermanentRedirect", ""), "X-Amz-Bucket-Region", "sa-east-1")},
		{"redirects", false, response(307, "", "Location", "/elsewhere")},
		{"allow ACTION", false, response(403, s3Error("AccessDenied", "hunter2\n"+buckettest.AccessKey+buckettest.SecretKey))},
		{"kms:GenerateDataKey", false, response(400, s3Error("KMS.DisabledException", ""))},
		{"store's by 2h0m", false, response(403, s3Error("RequestTimeTooSkewed", ""), "Date", "Sat, 01 Jan 2000 02:00:00 GMT")},
		{"throttling", true, response(503, s3Error("SlowDown", ""))},
		{"throttling", true, response(429, "")},
		{"store failed", true, response(502, "<html>hunter2</html>")},
		{"store failed", true, response(200, s3Error("InternalError", ""))},
		{"too slow", true, response(400, s3Error("RequestTimeout", ""))},
		{"size limit", false, response(413, "")},
		{"AccountProblem: Call us", false, response(403, s3Error("AccountProblem", "Call us"))},
		{"not from an S3 API", false, response(200, "<html></html>", "ETag", "a")},
		{"not from an S3 API", false, response(200, "<ListAllMyBucketsResult/>")},
		{"not from an S3 API", false, response(200, "ok")},
		{"use --bucket-addressing virtual", false, response(403, s3Error("PathStyleDomainForbidden", ""))},
		{"not from an S3 API", false, response(404, "no such page")},
		{"cannot reach 127.0.0.1:9002", true, endpoint("http://127.0.0.1:9002")},
		{"use http://", false, endpoint("https://127.0.0.1:9000")},
		{"use https://", false, response(400, "Client sent an HTTP request to an HTTPS server.")},
		{"set --bucket-ca-file", false, func(t *testing.T, f *fixture) {
			f.useTLS(t)
			f.config.CAFile = testca.New(t, "other").CertFile
		}},
		{"for another host", false, func(t *testing.T, f *fixture) { f.useTLS(t, testca.Hosts("other")) }},
		{"renew it", false, func(t *testing.T, f *fixture) { f.useTLS(t, testca.ValidFor(-time.Minute)) }},
	} {
		run(t, test.want, func(t *testing.T, f *fixture) {
			f.config.SessionToken = "hunter2"
			f.SetKeys(buckettest.AccessKey, buckettest.SecretKey, "hunter2")
			test.setup(t, f)
			for action, call := range operations {
				c := f.open(t)
				err := call(t.Context(), c)
				wantFailure(t, err, strings.ReplaceAll(test.want, "ACTION", action))
				wantFailure(t, err, " "+f.config.URL+"/data/")
				if failures := c.Stats().Failures; test.retried != (failures > 1) {
					t.Errorf("%s made %d attempts", action, failures)
				}
			}
		})
	}
}

func (f *fixture) useTLS(t *testing.T, options ...testca.Option) {
	ca := testca.New(t, "ca")
	f.tls = &tls.Config{Certificates: []tls.Certificate{ca.Issue(t, "store", options...).Certificate}}
	f.config.Endpoint = "https://127.0.0.1:9000"
	f.config.CAFile = ca.CertFile
}

func TestPutIsOneRequestWithoutSHA256(t *testing.T) {
	for _, scheme := range []string{"http", "https"} {
		run(t, scheme, func(t *testing.T, f *fixture) {
			if scheme == "https" {
				f.useTLS(t)
			}
			f.config.KMSKey = "alias/mq"
			var requests atomic.Int64
			f.handler = func(w http.ResponseWriter, r *http.Request) {
				got := fmt.Sprintln(requests.Add(1), r.RequestURI, r.Header.Get("X-Amz-Content-Sha256"),
					r.Header.Get("X-Amz-Server-Side-Encryption"), r.Header.Get("X-Amz-Server-Side-Encryption-Aws-Kms-Key-Id"))
				if got != "1 /backups/mq/data/a UNSIGNED-PAYLOAD aws:kms alias/mq\n" {
					t.Errorf("got the request %s", got)
				}
				f.ServeHTTP(w, r)
			}
			c := f.open(t)
			must.Succeed(t, put(t.Context(), c))
			wantFailure(t, c.Put(t.Context(), "data/a", bucket.Body{Size: 5<<30 + 1}), "at most 5 GiB")
		})
	}
}
