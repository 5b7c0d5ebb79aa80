package server

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/datadir"
	"github.com/firemq/firemq/internal/vfs"
)

// Inspection is what Inspect found.
type Inspection = broker.Inspection

// Inspect reads a data directory that no broker uses and verifies every checksum in it. It changes
// nothing but the lock file.
func Inspect(dir string) (Inspection, error) {
	r, err := Diagnose(dir)
	return r.Inspection, err
}

// Diagnosis is an Inspection together with the state of the other files in the directory.
type Diagnosis = datadir.Report

// Diagnose is Inspect, and also reports earlier losses and whether a broker would refuse to start.
func Diagnose(dir string) (Diagnosis, error) {
	d, lock, err := lockStopped(dir)
	if err != nil {
		return Diagnosis{}, err
	}
	defer lock.Close()
	return d.Inspect(broker.Options{Codecs: codecs})
}

type (
	// RepairOptions control Repair. With the zero value it keeps every message.
	RepairOptions = datadir.RepairOptions
	// QueueName is a value of RepairOptions.Assign.
	QueueName = datadir.QueueName
	// Damage is the argument of RepairOptions.OnDamage.
	Damage = datadir.Damage
)

// Repair makes the data directory of a stopped broker consistent, and describes each step.
func Repair(dir string, o RepairOptions) (steps []string, err error) {
	d, lock, err := lockStopped(dir)
	if err != nil {
		return nil, err
	}
	defer lock.Close()
	return d.Repair(broker.Options{Codecs: codecs}, o)
}

// lockStopped locks an existing data directory.
func lockStopped(dir string) (*datadir.Dir, io.Closer, error) {
	if err := refuseMember(dir); err != nil {
		return nil, nil, err
	}
	_, err := os.Stat(filepath.Join(dir, "node.json"))
	if errors.Is(err, fs.ErrNotExist) {
		if segments, _ := fs.Glob(os.DirFS(dir), "journal/*.seg"); len(segments) == 0 {
			return nil, nil, fmt.Errorf("%s is not a FireMQ data directory: node.json is missing", dir)
		}
	} else if err != nil {
		return nil, nil, dataError(dir, err)
	}
	lock, err := vfs.Lock(filepath.Join(dir, "firemq.lock"))
	if err != nil {
		if errors.Is(err, vfs.ErrInUse) {
			return nil, nil, fmt.Errorf("data directory %s is in use by a broker: stop it first", dir)
		}
		return nil, nil, dataError(dir, err)
	}
	return &datadir.Dir{FS: vfs.OS{}, Path: dir}, lock, nil
}
