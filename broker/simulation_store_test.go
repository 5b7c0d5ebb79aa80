package broker_test

import (
	"context"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/datadir"
	"github.com/firemq/firemq/internal/vfs"
)

// Package datadir imports broker, so only an external test package can hand it to the simulation.
func init() {
	broker.NewSimStore = func(fs vfs.FS, path string, trash bool) broker.SimStore {
		dir := &datadir.Dir{FS: fs, Path: path}
		if trash {
			dir.Trash = datadir.TrashOn
		}
		return simStore{dir}
	}
}

type simStore struct{ *datadir.Dir }

func (s simStore) Save(snapshot *broker.Snapshot) error {
	return s.Dir.Save(context.Background(), snapshot)
}

func (s simStore) NeedsSave() bool { return s.Unsaved }

func (s simStore) ReportsLoss() bool { return len(s.Losses()) > 0 }

func (s simStore) RepairAll(o broker.Options) error {
	_, err := s.Repair(o, datadir.RepairOptions{})
	return err
}
