package mgmt_test

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/mgmt"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/server"
)

type fakeBucket struct {
	status  api.BucketStatus
	err     error
	waiting chan struct{} // if set, an operation sends on it and waits for its context
}

func (b fakeBucket) Status() api.BucketStatus           { return b.status }
func (b fakeBucket) TakeOver(ctx context.Context) error { return b.Sync(ctx) }

func (b fakeBucket) Sync(ctx context.Context) error {
	if b.waiting == nil {
		return b.err
	}
	b.waiting <- struct{}{}
	<-ctx.Done()
	return ctx.Err()
}

// withBucket serves c's broker again, as the node "n" with that bucket.
func withBucket(c *client, b fakeBucket) *member {
	s, err := mgmt.Listen("127.0.0.1:0", mgmt.Options{Broker: c.s.Broker(), Node: "n", Bucket: b})
	must.Succeed(c.t, err)
	c.t.Cleanup(s.Close)
	m := &member{client: c.as("guest", "guest"), server: s}
	m.base = "http://" + s.Addr().String()
	return m
}

func TestBucketOperations(t *testing.T) {
	t.Parallel()
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	must.Succeed(t, err)
	t.Cleanup(func() { log.Close() })
	c := startWith(t, server.Options{HTTP: "127.0.0.1:0", Ephemeral: true, Log: slog.New(slog.NewTextHandler(log, nil))})
	c.responds("GET /bucket", nil, 200, `"state":"off"`)
	c.responds("POST /bucket/sync", nil, 400, "--bucket")

	follower := startMember(t, "b")
	lead := func(b fakeBucket) *member {
		leader := withBucket(c, b)
		follower.change(func() { follower.leader = leader })
		return leader
	}
	writer := api.BucketStatus{State: api.BucketWriter, PendingBytes: 3 << 20, NewestPoint: time.Unix(60, 0).UTC()}
	lead(fakeBucket{status: writer})
	for _, request := range []string{"GET /bucket", "POST /bucket/sync", "POST /bucket/take-over"} {
		follower.responds(request, nil, 200, `"state":"writer"`, `"points":0,"newest_point":"1970-01-01T00:01:00Z"`)
	}
	follower.responds("POST /bucket/sync?timeout=0", nil, 400)
	lead(fakeBucket{status: writer, err: errors.New("access denied")})
	follower.responds("POST /bucket/sync", nil, 502, "access denied")
	lead(fakeBucket{status: api.BucketStatus{State: api.BucketGuest}, err: errors.New("a guest")})
	follower.responds("POST /bucket/sync", nil, 409, "a guest")
	lead(fakeBucket{status: api.BucketStatus{State: api.BucketStandby}, err: errors.New("not the leader")})
	follower.responds("POST /bucket/sync", nil, 503)

	hung := fakeBucket{status: writer, waiting: make(chan struct{}, 1)}
	leader := lead(hung)
	follower.responds("POST /bucket/take-over?timeout=1", nil, 504, "still_running", "3.0 MiB left")
	<-hung.waiting
	for _, end := range []func(){func() { leader.server.SetBroker(c.s.Broker(), true) }, leader.server.Close} {
		go func() {
			<-hung.waiting
			end()
		}()
		follower.responds("POST /bucket/sync?timeout=86400", nil, 503)
	}

	text, err := os.ReadFile(log.Name())
	must.Succeed(t, err)
	for _, line := range []string{`"POST /bucket/sync"`, `"POST /bucket/take-over"`, `"POST /bucket/take-over" completed=false`} {
		if !strings.Contains(string(text), "action="+line+"\n") {
			t.Errorf("no audit line for %s in:\n%s", line, text)
		}
	}
}

func TestBucketFindings(t *testing.T) {
	c := start(t)
	c.want(201, "PUT", "/users/tenant", object{"password": "p", "tags": "management"})
	for _, row := range []struct {
		code   string
		status api.BucketStatus
	}{
		{"", api.BucketStatus{State: api.BucketWriter, IntervalSeconds: 3600, AgeSeconds: 3700}},
		{"", api.BucketStatus{State: api.BucketStandby, AgeSeconds: 900}},
		{"bucket-guest", api.BucketStatus{State: api.BucketGuest, OtherWriter: "b", AgeSeconds: 900}},
		{"bucket-conflict", api.BucketStatus{State: api.BucketConflict, Writer: "a", OtherWriter: "b"}},
		{"bucket-failing", api.BucketStatus{State: api.BucketStarting, Error: "denied", AgeSeconds: 900}},
		{"bucket-stale", api.BucketStatus{State: api.BucketWriter, IntervalSeconds: 10, AgeSeconds: 81}},
		{"bucket-cleanup-failing", api.BucketStatus{State: api.BucketWriter, CleanupError: "denied"}},
		{"bucket-objects-missing", api.BucketStatus{State: api.BucketWriter, MissingObjects: 2}},
		{"bucket-local-damage", api.BucketStatus{State: api.BucketWriter, DamagedFiles: []string{"a", "b"}}},
	} {
		row.status.URL = "s3://acme/mq"
		node := withBucket(c, fakeBucket{status: row.status}).client
		report := get[api.Report](node, "/health/report")
		if len(report.Findings) != len(strings.Fields(row.code)) {
			t.Errorf("want only %q: %+v", row.code, report)
		}
		if row.code != "" {
			mgmt.CheckFinding(t, report, row.code, "n")
		}
		node.as("tenant", "p").responds("GET /health/report", nil, 200, `"findings":[]`)
		for _, probe := range []string{"//healthz?ready", "/health/checks/alarms", "/health/checks/node-is-quorum-critical"} {
			node.responds("GET "+probe, nil, 200)
		}
		node.responds("POST /cluster/await-stop", nil, 204)
	}
}

func TestBucketMetrics(t *testing.T) {
	c := start(t)
	status := api.BucketStatus{
		State: api.BucketWriter, AgeSeconds: 1.5, IntervalSeconds: 0.1, NewestPoint: time.Unix(60, 0), Points: 2, PendingBytes: 3,
		StoredBytes: 4, MissingObjects: 5, Requests: map[string]int64{"put": 6}, FailedRequests: 7, UploadedBytes: 8,
		CleanupError: "denied", DamagedFiles: []string{"a"},
	}
	leader, _ := scrape(t, withBucket(c, fakeBucket{status: status}).client, "/metrics")
	status.State = api.BucketStandby
	follower, _ := scrape(t, withBucket(c, fakeBucket{status: status}).client, "/metrics")
	off, _ := scrape(t, c, "/metrics")
	for name, want := range map[string][3]string{
		`state{state="writer",url_hash="00000000"}`: {"1", "0"}, `requests_total{operation="put"}`: {"6", "6"},
		"request_failures_total": {"7", "7"}, "uploaded_bytes_total": {"8", "8"},
		"age_seconds": {"1.5"}, "interval_seconds": {"0.1"}, "newest_point_timestamp_seconds": {"60"}, "points": {"2"},
		"pending_bytes": {"3"}, "stored_bytes": {"4"}, "missing_objects": {"5"}, "cleanup_failing": {"1"}, "local_damage": {"1"},
	} {
		name = "firemq_bucket_" + name
		if got := [3]string{leader[name], follower[name], off[name]}; got != want {
			t.Errorf("%s on the leader, on a follower and without a bucket: %q, want %q", name, got, want)
		}
	}
}
