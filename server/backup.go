package server

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/backup"
	"github.com/firemq/firemq/internal/cluster"
	"github.com/firemq/firemq/internal/iopace"
)

// erasureTimeout bounds how long a backup waits for the journal to drop removed stream messages.
const erasureTimeout = 10 * time.Second

// backup implements mgmt.Options.Backup.
func (s *Server) backup(b *broker.Broker) (archive io.ReadCloser, size int64, err error) {
	in := s.current.Load()
	switch {
	case in.broker != b:
		return nil, 0, cluster.ErrNotLeader
	case !in.backingUp.TryLock():
		return nil, 0, errors.New("another backup is running; retry when it has finished")
	}
	snapshot, err := in.snapshot()
	if err != nil {
		in.backingUp.Unlock()
		return nil, 0, err
	}
	r, w := io.Pipe()
	stream := &backupStream{PipeReader: r, s: s, alarmed: s.Resources().DiskAlarm, done: make(chan struct{})}
	go func() {
		defer close(stream.done)
		pacer := iopace.New(func() uint64 {
			stats, _ := b.JournalStats()
			return uint64(stats.Commits)
		}, nil)
		err := snapshot.Write(pacer.Writer(w))
		snapshot.Release()
		in.backingUp.Unlock()
		if w.CloseWithError(err); err != nil {
			s.log.Warn("backup failed", "error", err)
		} else {
			s.log.Info("backup finished", "bytes", snapshot.Size())
		}
	}()
	return stream, snapshot.Size(), nil
}

func (in *instance) snapshot() (*backup.Snapshot, error) {
	ctx, cancel := context.WithTimeout(context.Background(), erasureTimeout)
	defer cancel()
	in.broker.EraseRemoved(ctx)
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
	alarmed bool // at the start
	done    chan struct{}
}

func (b *backupStream) Read(p []byte) (int, error) {
	if !b.alarmed && b.s.Resources().DiskAlarm {
		b.CloseWithError(errors.New("a disk alarm began, and the broker needs the space that the backup holds"))
	}
	return b.PipeReader.Read(p)
}

func (b *backupStream) Close() error {
	b.CloseWithError(errors.New("the client disconnected or stopped reading"))
	<-b.done
	return nil
}
