package main

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/firemq/firemq/mgmt/api"
)

func TestCtlBucket(t *testing.T) {
	var posted atomic.Value
	guest := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == "POST" {
			posted.Store(r.RequestURI)
		}
		json.NewEncoder(w).Encode(api.BucketStatus{URL: "s3://acme/mq", State: api.BucketGuest, KeepSeconds: 7200, Error: "denied\x1b[2J"})
	}))
	defer guest.Close()
	stranded := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		json.NewEncoder(w).Encode(api.BucketStatus{State: api.BucketOff, Offload: &api.OffloadStatus{Segments: 2, LostObjects: 1, BucketError: "set --bucket"}})
	}))
	defer stranded.Close()
	older := httptest.NewServer(http.NotFoundHandler())
	defer older.Close()
	off := brokerEnv(t)["FIREMQ_HTTP_URL"]
	for _, c := range []struct {
		url, command, in string
		status           int
		want, posted     string
	}{
		{guest.URL, "status", "", 0, "guest (NOT backed up", ""},
		{guest.URL, "status --json", "", 0, `"state":"guest"`, ""},
		{guest.URL, "sync --timeout 1h", "", 0, "s3://acme/mq", "/api/bucket/sync?timeout=3600"},
		{guest.URL, "sync --timeout 0", "", 2, "between 1s and 24h", ""},
		{guest.URL, "take-over", "", 1, "use --yes", ""},
		{guest.URL, "take-over", "y\n", 0, "expire\nafter 2h,", "/api/bucket/take-over?timeout=600"},
		{guest.URL, "take-over --yes", "", 0, "s3://acme/mq", "/api/bucket/take-over?timeout=600"},
		{guest.URL, "take-over --yes --force --discard-offloaded", "", 0, "", "/api/bucket/take-over?discard_offloaded=true&force=true&timeout=600"},
		{guest.URL, "take-over", "n\n", 1, "its offloaded stream segments", ""},
		{stranded.URL, "status", "", 0, "Wrong bucket  set --bucket", ""},
		{stranded.URL, "sync", "", 1, "lacks offloaded messages", ""},
		{older.URL, "status", "", 1, "upgrade it", ""},
		{off, "status", "", 0, "with --bucket", ""},
		{off, "sync", "", 1, "with --bucket", ""},
		{off, "take-over", "", 1, "with --bucket", ""},
	} {
		posted.Store("")
		r := runWith(t.Context(), map[string]string{"FIREMQ_HTTP_URL": c.url}, c.in, strings.Fields("ctl bucket "+c.command)...)
		if r.status != c.status || !strings.Contains(r.out+r.err, c.want) || posted.Load() != c.posted || strings.Contains(r.out, "\x1b") {
			t.Errorf("%+v: %+v, posted %q", c, r, posted.Load())
		}
	}
}
