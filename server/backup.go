package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/backup"
	"github.com/firemq/firemq/internal/bucket"
	"github.com/firemq/firemq/internal/cluster"
	"github.com/firemq/firemq/internal/iopace"
	"github.com/firemq/firemq/internal/offload"
)

// erasureTimeout bounds how long a backup waits for the journal to drop removed stream messages.
const erasureTimeout = 10 * time.Second

// backup implements mgmt.Options.Archive.
func (s *Server) backup(ctx context.Context, b *broker.Broker, localOnly bool) (archive io.ReadCloser, size int64, err error) {
	in := s.current.Load()
	switch {
	case in.broker != b:
		return nil, 0, cluster.ErrNotLeader
	case !in.backingUp.TryLock():
		return nil, 0, errors.New("another backup is running; retry when it has finished")
	}
	ctx, cancel := context.WithCancel(ctx)
	snapshot, err := in.archive(ctx, localOnly, s.opt.Bucket.retryTime())
	if err != nil {
		cancel()
		in.backingUp.Unlock()
		return nil, 0, err
	}
	r, w := io.Pipe()
	pinned, endPinned := context.WithCancel(context.Background())
	stream := &backupStream{PipeReader: r, s: s, alarmed: s.Resources().DiskAlarm, pinned: pinned, cancel: cancel, done: make(chan struct{})}
	release, size := snapshot.Release, snapshot.Size()
	snapshot.Release = func() {
		release()
		endPinned()
	}
	go func() {
		defer close(stream.done)
		pacer := iopace.New(func() uint64 {
			stats, _ := b.JournalStats()
			return uint64(stats.Commits)
		}, pinned.Done())
		err := snapshot.Write(pacer.Writer(w))
		if failed, ok := errors.AsType[*backup.SegmentError](err); ok {
			in.dir.Tier.ReportError(failed.File, failed.Extent, err)
		}
		snapshot.Release()
		in.backingUp.Unlock()
		if w.CloseWithError(err); err != nil {
			s.log.Warn("backup failed", "error", err)
		} else {
			s.log.Info("backup finished", "bytes", size)
		}
	}()
	return stream, size, nil
}

func (in *instance) archive(ctx context.Context, localOnly bool, retryTime time.Duration) (*backup.Snapshot, error) {
	if localOnly {
		return in.snapshot()
	}
	if err := in.checkOffloaded(ctx); err != nil {
		return nil, fmt.Errorf("%w; to omit offloaded stream segments, use --local-only", err)
	}
	snapshot, err := in.snapshot()
	if err != nil {
		return nil, err
	}
	if err := snapshot.IncludeOffloaded(bucket.Persist(ctx, retryTime, nil), in.dir.Bucket.Store); err != nil {
		snapshot.Release()
		return nil, err
	}
	return snapshot, nil
}

// checkOffloaded finds most failures of the bucket while the response can still explain them.
func (in *instance) checkOffloaded(ctx context.Context) error {
	tier := in.dir.Tier
	last, found := tier.Index.Listing().Last()
	if err := tier.Status().BucketError; err != nil || !found || !tier.HasBucket() {
		return err
	}
	if len(tier.Losses(1)) > 0 {
		return offload.ErrLosses
	}
	e := last.Extents[0]
	if e.Lost {
		return nil
	}
	return in.dir.Bucket.Store.Get(ctx, e.Object, e.Offset, 1, func(io.Reader) error { return nil })
}

func (in *instance) snapshot() (*backup.Snapshot, error) {
	ctx, cancel := context.WithTimeout(context.Background(), erasureTimeout)
	defer cancel()
	in.broker.EraseRemoved(ctx)
	// An earlier release cannot replay the record of a policy key that it lacks, even if the policy
	// has been deleted since. Current definitions spare it the replay.
	in.saver.flush(ctx)
	if in.term != nil {
		if err := in.dir.UpgradeFormat(); err != nil {
			return nil, err
		}
		files, send, release, err := in.term.FS.Snapshot()
		return &backup.Snapshot{Files: files, Send: send, Release: release}, err
	}
	in.saver.writing.Lock()
	defer in.saver.writing.Unlock()
	return in.dir.Snapshot(in.broker)
}

// backupStream ends a backup when a disk alarm begins, because a backup keeps consumed segments.
type backupStream struct {
	*io.PipeReader
	s       *Server
	alarmed bool               // at the start
	pinned  context.Context    // ends when the backup no longer uses the disk
	cancel  context.CancelFunc // ends the downloads
	done    chan struct{}
}

func (b *backupStream) Read(p []byte) (int, error) {
	if !b.alarmed && b.pinned.Err() == nil && b.s.Resources().DiskAlarm {
		b.CloseWithError(errors.New("a disk alarm began, and the broker needs the space that the backup holds"))
	}
	return b.PipeReader.Read(p)
}

func (b *backupStream) Close() error {
	b.CloseWithError(errors.New("the client disconnected or stopped reading"))
	b.cancel()
	<-b.done
	return nil
}
