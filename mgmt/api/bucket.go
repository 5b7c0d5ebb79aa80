package api

import "time"

// BucketStatus is the state of continuous backup, as GET /api/bucket returns it.
type BucketStatus struct {
	URL             string  `json:"url,omitempty"`
	State           string  `json:"state"`
	Writer          string  `json:"writer,omitempty"`       // the ID under which this broker writes
	OtherWriter     string  `json:"other_writer,omitempty"` // in the states guest and conflict
	IntervalSeconds float64 `json:"interval_seconds"`
	KeepSeconds     float64 `json:"keep_seconds"`
	// GuestMarker says that a guest has left a marker, which keeps the prefix's owner from deleting.
	GuestMarker bool `json:"guest_marker,omitempty"`

	Points      int       `json:"points"`
	OldestPoint time.Time `json:"oldest_point,omitzero"`
	NewestPoint time.Time `json:"newest_point,omitzero"`
	// AgeSeconds is the time since the bucket last had all of this broker's data. An idle broker
	// writes no points, but its age stays below the interval. It is an estimate just after a start.
	AgeSeconds   float64 `json:"age_seconds"`
	PendingBytes int64   `json:"pending_bytes"` // that the latest attempt has yet to upload
	StoredBytes  int64   `json:"stored_bytes"`

	Error          string `json:"error,omitempty"`         // of the last attempt to write a point
	CleanupError   string `json:"cleanup_error,omitempty"` // of the last removal of old points
	MissingObjects int    `json:"missing_objects"`         // that listed points need, at the last check
	// DamagedFiles has the first few local files in which an upload found a wrong checksum.
	DamagedFiles []string `json:"damaged_files,omitempty"`

	// Totals since the start of the process.
	Requests       map[string]int64 `json:"requests,omitempty"` // by operation: put, get, list and delete
	FailedRequests int64            `json:"failed_requests"`
	UploadedBytes  int64            `json:"uploaded_bytes"`

	// Offload is absent on a follower. Without a bucket, it is present if streams have offloaded segments.
	Offload *OffloadStatus `json:"offload,omitempty"`
}

// OffloadStatus is the state of tiered storage.
type OffloadStatus struct {
	Segments       int   `json:"segments"` // that are only in the bucket
	Bytes          int64 `json:"bytes"`
	CacheBytes     int64 `json:"cache_bytes"`
	CacheLimit     int64 `json:"cache_limit"`
	WaitingReaders int   `json:"waiting_readers"`

	// Totals since the broker's start or election. A request counts once with all its retries.
	ColdReadBytes   int64 `json:"cold_read_bytes"`
	DownloadedBytes int64 `json:"downloaded_bytes"`
	Requests        int64 `json:"requests"`
	FailedRequests  int64 `json:"failed_requests"`

	BucketError string `json:"bucket_error,omitempty"` // there is no bucket, or it lacks the segments
	Paused      string `json:"paused,omitempty"`       // why segments that are due stay on disk
	ReadError   string `json:"read_error,omitempty"`   // of the last download

	// Losses has up to 1,000 of the unacknowledged losses, and LostObjects is its length.
	LostObjects int           `json:"lost_objects"`
	Losses      []OffloadLoss `json:"losses,omitempty"`
}

// OffloadLoss is a missing or damaged object of an offloaded segment.
type OffloadLoss struct {
	Segment string `json:"segment"` // the file name, which begins with the stream's ID and a hyphen
	Object  string `json:"object"`  // the key below the bucket's prefix
	Cause   string `json:"cause"`
}

// The values of BucketStatus.State.
const (
	BucketOff      = "off"      // no bucket is configured
	BucketStandby  = "standby"  // this cluster node is not the leader
	BucketStarting = "starting" // the broker has not listed the bucket yet
	BucketWriter   = "writer"   // the broker writes points and removes old ones
	BucketGuest    = "guest"    // the prefix has another broker's points, so this one writes none
	BucketConflict = "conflict" // another broker uses the prefix too, so this one deletes nothing
)
