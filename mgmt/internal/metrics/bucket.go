package metrics

import (
	"fmt"
	"hash/crc32"
	"strings"

	"github.com/firemq/firemq/mgmt/api"
)

func (s *Source) writeBucket(e *exposition) {
	const p = "firemq_bucket_"
	b := &s.Bucket
	if b.State == api.BucketOff {
		return
	}
	// The hash lets an alert compare the nodes' settings, but shows no URL to anonymous scrapers.
	hash := fmt.Sprintf("%08x", crc32.ChecksumIEEE([]byte(strings.TrimSuffix(b.URL, "/"))))
	e.family(p+"state", "gauge", "1 for the current state of continuous backup")
	for _, state := range []string{api.BucketStandby, api.BucketStarting, api.BucketWriter, api.BucketGuest, api.BucketConflict} {
		e.int(p+"state", labels("state", state, "url_hash", hash), bit(b.State == state))
	}
	e.family(p+"requests_total", "counter", "Requests to the object store")
	for _, operation := range []string{"put", "get", "list", "delete"} {
		e.int(p+"requests_total", labels("operation", operation), b.Requests[operation])
	}
	e.one(p+"request_failures_total", "counter", "Failed requests to the object store", b.FailedRequests)
	e.one(p+"uploaded_bytes_total", "counter", "Bytes uploaded to the object store", b.UploadedBytes)
	if b.State == api.BucketStandby {
		return // a follower does not know the bucket's content, and must raise no alert about it
	}
	e.family(p+"age_seconds", "gauge", "Time since the bucket last had all of this broker's data")
	e.float(p+"age_seconds", nil, b.AgeSeconds)
	e.family(p+"interval_seconds", "gauge", "Configured time between restore points")
	e.float(p+"interval_seconds", nil, b.IntervalSeconds)
	if !b.NewestPoint.IsZero() {
		e.one(p+"newest_point_timestamp_seconds", "gauge", "Unix time of the newest restore point", b.NewestPoint.Unix())
	}
	e.one(p+"points", "gauge", "Restore points in the bucket", int64(b.Points))
	e.one(p+"pending_bytes", "gauge", "Bytes that the latest attempt has yet to upload", b.PendingBytes)
	e.one(p+"stored_bytes", "gauge", "Size of the backup's objects", b.StoredBytes)
	e.one(p+"cleanup_failing", "gauge", "1 if the last removal of old restore points failed", bit(b.CleanupError != ""))
	e.one(p+"missing_objects", "gauge", "Missing or archived objects that restore points need", int64(b.MissingObjects))
	e.one(p+"local_damage", "gauge", "1 if an upload found a damaged file on the broker's disk", bit(len(b.DamagedFiles) > 0))
}
