package server

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/definitions"
	"github.com/firemq/firemq/internal/vfs"
	"github.com/firemq/firemq/mgmt"
)

// open takes the data directory and recovers the broker.
func (s *Server) open() error {
	o := broker.Options{
		Node:          mgmt.NodeName(),
		NoSync:        s.opt.NoSync,
		LoopbackUsers: s.opt.LoopbackUsers,

		ConsumerTimeout: consumerTimeout(s.opt.ConsumerTimeout),
		Log:             s.part("broker"),
		OnFatal:         s.fail,
		OnReplay:        s.opt.OnReplay,
		Codecs:          codecs,
	}
	var file, diskDir string
	if !s.opt.Ephemeral {
		dir := s.opt.Data
		if err := s.claim(dir); err != nil {
			return err
		}
		diskDir = dir
		s.checkDisk(dir)
		file = filepath.Join(dir, "definitions.json")
		start, err := definitions.Load(vfs.OS{}, file)
		if err != nil {
			return fmt.Errorf("%w; restore it from a backup, or move it away to start without topology and users", err)
		}
		o.Start = start
		if o.FS = s.opt.fs; o.FS == nil {
			o.FS = vfs.OS{}
		}
		o.JournalDir = filepath.Join(dir, "journal")
	}
	fresh := len(o.Start.VHosts) == 0
	if fresh {
		o.Start.VHosts = []string{"/"}
		o.Start.VHostMeta = map[string]broker.VHostMeta{"/": {Description: "Default virtual host"}} // as RabbitMQ's
	}
	s.saver = newSaver(file, s.log)
	o.OnChange = s.saver.changed
	alarms := newAlarms(s.log, systemProbe(), s.opt.MemoryLimit, s.opt.DiskFreeLimit, diskDir)
	o.OnStall, o.OnGrowth = alarms.stalled, alarms.poke
	if s.trace(); s.spans != nil {
		o.Tracer = s.spans
	}
	b, rec, err := broker.Open(o)
	if err != nil {
		return fmt.Errorf("recover %s: %w", s.opt.Data, err)
	}
	s.broker = b
	s.alarms = alarms
	s.limitUnfinished()
	alarms.start(b.SetAlarm, func(g granted) {
		b.Allow(g.published)
		b.AllowLate(g.late, g.owing, g.each)
		b.AllowKept(g.kept, g.declared)
	})
	s.saver.start(b)
	s.recovery = Recovery{Queues: rec.Queues, Messages: rec.Messages, Damaged: len(rec.Damaged), Took: rec.Took}
	if err := s.importFile(); err != nil {
		return err
	}
	if len(b.Users().Users()) == 0 {
		if err := b.AddFirstUser(s.opt.DefaultUser, s.opt.DefaultPass); err != nil {
			return fmt.Errorf("create user '%s': %w", s.opt.DefaultUser, err)
		}
	}
	if fresh {
		if err := s.saver.now(); err != nil {
			return err
		}
	}
	return nil
}

// leastDisk is what the journal needs before it takes any messages, in bytes: a segment, and what is kept for when the
// disk is full.
const leastDisk = 64 << 20

// checkDisk warns, before the first start in dir has taken any of the disk, when that has no room for it.
func (s *Server) checkDisk(dir string) {
	if old, err := os.ReadDir(filepath.Join(dir, "journal")); err != nil || len(old) > 0 {
		return
	}
	free, err := systemProbe().diskFree(dir)
	if need := leastDisk + s.opt.DiskFreeLimit; err == nil && free < need {
		s.log.Warn("the disk is too small, publishers will be paused: give --data another one, make room, or lower --disk-free-limit",
			"directory", dir, "free", free, "needed", need)
	}
}

// claim makes the data directory and locks it for this process.
func (s *Server) claim(dir string) error {
	if err := os.MkdirAll(filepath.Join(dir, "journal"), 0o750); err != nil {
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
	if err := definitions.CheckFormat(vfs.OS{}, filepath.Join(dir, "node.json")); err != nil {
		return err
	}
	return definitions.WriteFormat(vfs.OS{}, filepath.Join(dir, "node.json"))
}

func dataError(dir string, err error) error {
	var p *fs.PathError
	if errors.As(err, &p) {
		err = p.Err
	}
	return fmt.Errorf("data directory %s cannot be used: %w; give this user access to it, or choose another with --data", dir, err)
}
