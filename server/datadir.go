package server

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/firemq/firemq/broker/datadir"
	"github.com/firemq/firemq/internal/backup"
	"github.com/firemq/firemq/internal/cluster"
	"github.com/firemq/firemq/internal/flow"
	"github.com/firemq/firemq/internal/shell"
	"github.com/firemq/firemq/internal/vfs"
	"github.com/firemq/firemq/mgmt"
)

// open locks the data directory, and recovers the broker or opens the cluster node.
func (s *Server) open(ctx context.Context) error {
	if err := s.opt.discoverPeers(); err != nil {
		return err
	}
	if err := s.opt.checkCluster(); err != nil {
		return err
	}
	if err := s.opt.Kafka.checkChoices(); err != nil {
		return err
	}
	bucket, err := openContinuousBackup(s)
	if err != nil {
		return err
	}
	s.bucket = bucket
	if !s.opt.Ephemeral && backup.WasInterrupted(s.opt.Data) {
		return fmt.Errorf("data directory %s has an unfinished restore; run firemq restore again", s.opt.Data)
	}
	if err := s.convertFirstPod(); err != nil {
		return err
	}
	var path string
	if !s.opt.Ephemeral {
		path = s.opt.Data
		if err := s.claim(path); err != nil {
			return err
		}
		s.checkDisk(path)
		s.checkVolume(path)
		s.warnOfRabbitMQData(path)
	}
	s.limits.Store(s.limitsOf(&s.opt))
	s.alarms = newAlarms(s.log, systemProbe(), s.opt.MemoryLimit, s.opt.DiskFreeLimit, path)
	s.trace()
	if !s.opt.Cluster.enabled() {
		return s.openStandalone(path)
	}
	err = s.openMember(ctx)
	if err == nil {
		s.alarms.start(func(g flow.Grant) { s.Broker().Apply(g) })
	}
	return err
}

func (s *Server) openStandalone(path string) error {
	o := s.brokerOptions()
	o.OnFatal, o.OnReplay = s.fail, s.opt.OnReplay
	var dir *datadir.Dir
	if !s.opt.Ephemeral {
		if err := refuseMember(path); err != nil {
			return err
		}
		dir, o.FS = &datadir.Dir{FS: vfs.OS{}, Path: path}, s.opt.fs
	}
	in, err := s.openInstance(dir, o)
	if err != nil {
		return err
	}
	s.activate(in)
	s.alarms.start(in.broker.Apply)
	return s.provision(in, true, s.fatal)
}

func refuseMember(path string) error {
	if !cluster.IsMember(path) {
		return nil
	}
	return fmt.Errorf("data directory %s belongs to a cluster node and was not changed; start it with its cluster settings, "+
		"or if the other nodes are lost for good, run: %s", path, shell.Join("firemq", "cluster", "recover", "--data", path))
}

// storage is what the health report shows of the data directory.
func (s *Server) storage() (st mgmt.Storage) {
	in := s.current.Load()
	dir := in.dir
	if dir == nil {
		if m := s.member; m != nil && m.Store() != nil && datadir.HasLosses(m.Store()) {
			st.Losses = []mgmt.Loss{{}} // for a follower's metrics; the leader reports the details
		}
		return st
	}
	if err := in.saver.failure.Load(); err != nil {
		st.SaveError = *err
	}
	st.Notices, st.NotPersistent = dir.Notices, s.notPersistent
	st.Acknowledge = func() (int, error) {
		losses, err := dir.AcknowledgeLosses()
		for _, l := range losses {
			s.log.Info("loss acknowledged", "found", l.Time, "file", l.File, "offset", l.Offset, "reason", l.Reason)
		}
		objects, offloadErr := dir.Tier.Acknowledge()
		return len(losses) + objects, errors.Join(err, offloadErr)
	}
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

const lockFile = "firemq.lock"

// claim makes the data directory and locks it for this process.
func (s *Server) claim(dir string) error {
	if err := (vfs.OS{}).MakeDir(filepath.Clean(dir)); err != nil {
		return dataError(dir, err)
	}
	lock, err := vfs.Lock(filepath.Join(dir, lockFile))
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
