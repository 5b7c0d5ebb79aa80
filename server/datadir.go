package server

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/datadir"
	"github.com/firemq/firemq/internal/vfs"
	"github.com/firemq/firemq/mgmt"
)

// open takes the data directory and recovers the broker.
func (s *Server) open() error {
	o := broker.Options{
		Node:          mgmt.NodeName(),
		NoSync:        s.opt.NoSync,
		NoExtensions:  s.opt.NoExtensions,
		Product:       s.opt.Product,
		LoopbackUsers: s.opt.LoopbackUsers,

		ConsumerTimeout: consumerTimeout(s.opt.ConsumerTimeout),
		Log:             s.part("broker"),
		OnFatal:         s.fail,
		OnReplay:        s.opt.OnReplay,
		Codecs:          codecs,
	}
	var dir *datadir.Dir
	var diskDir string
	open := broker.Open
	if s.opt.Ephemeral {
		datadir.AddDefaultVHost(&o.Start)
	} else {
		diskDir = s.opt.Data
		if err := s.claim(diskDir); err != nil {
			return err
		}
		s.checkDisk(diskDir)
		s.warnOfRabbitMQData(diskDir)
		dir = &datadir.Dir{FS: vfs.OS{}, Path: diskDir}
		o.FS, open = s.opt.fs, dir.Open
	}
	s.saver = newSaver(dir, s.log)
	o.OnChange = s.saver.changed
	alarms := newAlarms(s.log, systemProbe(), s.opt.MemoryLimit, s.opt.DiskFreeLimit, diskDir)
	o.OnStall, o.OnGrowth = alarms.stalled, alarms.poke
	if s.trace(); s.spans != nil {
		o.Tracer = s.spans
	}
	b, rec, err := open(o)
	if err != nil {
		return err
	}
	s.broker = b
	s.alarms = alarms
	alarms.start(b.Apply)
	s.saver.start(b)
	s.recovery = Recovery{Queues: rec.Queues, Messages: rec.Messages, Damaged: len(rec.Damaged), Took: rec.Took}
	if (dir == nil || dir.New) && rec.Queues == 0 && len(b.Users().Users()) == 0 {
		if err := s.createDefaultVHost(); err != nil {
			return err
		}
	}
	if err := s.importFile(); err != nil {
		return err
	}
	if len(b.Users().Users()) == 0 {
		if dir != nil && rec.Queues > 0 {
			const notice = "the definitions have no user, so the default user was created"
			s.log.Warn(notice, "user", s.opt.DefaultUser)
			dir.Notices = append(dir.Notices, notice)
		}
		if err := s.createDefaultUser(); err != nil {
			return fmt.Errorf("create user '%s': %w", s.opt.DefaultUser, err)
		}
	}
	if dir == nil || !dir.Unsaved {
		return nil
	}
	if err = s.saver.now(); err != nil && !dir.New {
		s.saver.changed() // logs the error and retries; consumers must be able to drain a full disk
		return nil
	}
	return err
}

// storage is what the health report shows of the data directory.
func (s *Server) storage() (st mgmt.Storage) {
	dir := s.saver.dir
	if dir == nil {
		return st
	}
	if err := s.saver.failure.Load(); err != nil {
		st.SaveError = *err
	}
	st.Notices = dir.Notices
	for _, l := range dir.Losses() {
		st.Losses = append(st.Losses, mgmt.Loss{Time: l.Time, File: l.File, Reason: l.Reason})
	}
	return st
}

// leastDisk is what the journal needs before it takes any messages, in bytes: a segment, and what is kept for when the
// disk is full.
const leastDisk = 64 << 20

// checkDisk warns, before the first start in dir has taken any of the disk, when that has no room for it.
func (s *Server) checkDisk(dir string) {
	if old, _ := os.ReadDir(filepath.Join(dir, "journal")); len(old) > 0 {
		return
	}
	free, err := systemProbe().diskFree(dir)
	if need := leastDisk + s.opt.DiskFreeLimit; err == nil && free < need {
		s.log.Warn("insufficient disk space; publishers will be blocked: free some space, change --data, or lower --disk-free-limit",
			"directory", dir, "free", free, "needed", need)
	}
}

// claim makes the data directory and locks it for this process.
func (s *Server) claim(dir string) error {
	if err := (vfs.OS{}).MakeDir(filepath.Clean(dir)); err != nil {
		return dataError(dir, err)
	}
	lock, err := vfs.Lock(filepath.Join(dir, "firemq.lock"))
	if err != nil {
		if errors.Is(err, vfs.ErrInUse) {
			return fmt.Errorf("data directory %s is in use by another broker: stop it, or choose another directory with --data", dir)
		}
		return dataError(dir, err)
	}
	s.lock = lock
	return nil
}

func dataError(dir string, err error) error {
	var p *fs.PathError
	if errors.As(err, &p) {
		err = p.Err
	}
	return fmt.Errorf("data directory %s cannot be used: %w; check its permissions, or choose another with --data", dir, err)
}
