package server

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/firemq/firemq/internal/backup"
	"github.com/firemq/firemq/internal/bucket"
	"github.com/firemq/firemq/internal/cluster"
	"github.com/firemq/firemq/internal/offload"
	"github.com/firemq/firemq/internal/points"
	"github.com/firemq/firemq/mgmt/api"
)

const (
	// lowDiskMargin is the free space above the disk alarm that uploads need to keep their pins for long.
	lowDiskMargin = 1 << 30
	// cacheShare limits the cache for cold reads to this part of the memory limit.
	cacheShare = 16
)

// continuousBackup connects the instances of a Server to its bucket, and implements mgmt.Bucket. It
// is nil without a bucket.
type continuousBackup struct {
	s              *Server
	client         *bucket.Client
	interval, keep time.Duration

	accessError atomic.Value  // a string, which only watchAccess changes
	reloaded    chan struct{} // holds one token
}

// openContinuousBackup makes no request.
func openContinuousBackup(s *Server) (*continuousBackup, error) {
	o := s.opt.Bucket
	if err := s.opt.checkBucket(); err != nil || o.URL == "" {
		return nil, err
	}
	client, err := bucket.Open(o.Store())
	if err != nil {
		return nil, err
	}
	return &continuousBackup{
		s: s, client: client, interval: cmp.Or(o.Interval, 10*time.Second), keep: cmp.Or(o.Keep, 24*time.Hour),
		reloaded: make(chan struct{}, 1),
	}, nil
}

// start writes the restore points of an instance until that is closed.
func (c *continuousBackup) start(in *instance, now func() time.Time) {
	if c == nil {
		return
	}
	in.points.Store(points.Start(points.Options{
		Store: c.client, URL: c.s.opt.Bucket.URL, Source: in.dir.BackupSource(in.broker, &in.saver.writing),
		FS: in.dir.FS, OwnerFile: filepath.Join(in.dir.Path, backup.OwnerFile),
		Interval: c.interval, Keep: c.keep, RetryTime: c.s.opt.Bucket.retryTime(), NoSync: c.s.opt.NoSync,
		Lenient: c.s.opt.Bucket.LenientOwnership, DiskLow: c.diskLow, Now: now, Log: c.s.part("bucket"),
		Offloading: points.Offloading{
			Tier: in.dir.Tier, Segments: in.broker.StoredFiles().Streams(), Shortage: c.diskShortage,
			ProbeOnly: c.s.opt.Bucket.TrustUploads,
		},
	}))
}

// coldReads returns the settings with which an instance reads offloaded segments. c may be nil.
func (c *continuousBackup) coldReads(log *slog.Logger) offload.Options {
	if c == nil {
		return offload.Options{Log: log}
	}
	return offload.Options{Store: c.client, URL: c.s.opt.Bucket.URL, CacheBytes: c.cacheBytes, Log: log}
}

func (c *continuousBackup) cacheBytes() int64 {
	size := cmp.Or(c.s.opt.Bucket.Cache, offload.DefaultCacheBytes)
	if limit := c.s.Resources().MemoryLimit; limit > 0 {
		return min(size, limit/cacheShare)
	}
	return size
}

// diskShortage considers the fullest node of a cluster, because that one blocks publishers.
func (c *continuousBackup) diskShortage() int64 {
	r := c.s.Resources()
	shortage := r.DiskFreeLimit + offload.DiskMargin - c.s.diskSpace()
	if r.DiskAlarm { // also for a lack of inodes
		return max(shortage, offload.DiskMargin)
	}
	return max(shortage, 0)
}

func (c *continuousBackup) diskLow() bool {
	r := c.s.Resources()
	return r.DiskAlarm || r.DiskFree < r.DiskFreeLimit+lowDiskMargin
}

func (c *continuousBackup) writer() *points.Writer { return c.s.current.Load().points.Load() }

func (c *continuousBackup) Status() api.BucketStatus {
	own := points.Status{State: points.Starting}
	if w := c.writer(); w != nil {
		own = w.Status()
	} else if c.s.member != nil {
		own.State = api.BucketStandby
	}
	stats := c.client.Stats()
	return api.BucketStatus{
		URL: c.s.opt.Bucket.URL, IntervalSeconds: c.interval.Seconds(), KeepSeconds: c.keep.Seconds(),
		State: string(own.State), Writer: own.Writer, OtherWriter: own.OtherWriter, GuestMarker: own.Marked,
		Points: own.Points, OldestPoint: own.OldestPoint, NewestPoint: own.NewestPoint,
		AgeSeconds: own.Age.Round(time.Millisecond).Seconds(), PendingBytes: own.PendingBytes, StoredBytes: own.StoredBytes,
		Error: own.Error, CleanupError: own.CleanupError, MissingObjects: own.MissingObjects, DamagedFiles: own.DamagedFiles,
		Requests:       map[string]int64{"put": stats.Puts, "get": stats.Gets, "list": stats.Lists, "delete": stats.Deletes},
		FailedRequests: stats.Failures, UploadedBytes: stats.Uploaded,
	}
}

func (c *continuousBackup) Sync(ctx context.Context) error { return c.call(ctx, (*points.Writer).Sync) }

func (c *continuousBackup) TakeOver(ctx context.Context) error {
	return c.TakeOverWith(ctx, points.Overrides{})
}

func (c *continuousBackup) TakeOverWith(ctx context.Context, overrides points.Overrides) error {
	return c.call(ctx, func(w *points.Writer, ctx context.Context) error { return w.TakeOver(ctx, overrides) })
}

func (c *continuousBackup) call(ctx context.Context, method func(*points.Writer, context.Context) error) error {
	w := c.writer()
	switch {
	case w != nil:
		return method(w, ctx)
	case c.s.member != nil:
		return cluster.ErrNotLeader
	}
	return errors.New("the broker is starting; retry")
}
