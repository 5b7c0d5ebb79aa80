package datadir

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/vfs"
	"github.com/firemq/firemq/journal"
)

// maxLosses bounds losses.json. The log has every report.
const maxLosses = 1000

// Loss is damage that a start or a read found. It stays in losses.json until an operator acknowledges it or
// deletes that file, so a restart does not hide it.
type Loss struct {
	Time   time.Time `json:"time"`
	File   string    `json:"file,omitempty"` // without directory; empty if Reason names a queue
	Offset int64     `json:"offset,omitempty"`
	Reason string    `json:"reason"`
}

// Losses returns the losses that have not been acknowledged. It is safe for concurrent use.
func (d *Dir) Losses() []Loss {
	d.mu.Lock()
	defer d.mu.Unlock()
	losses, err := d.readLosses()
	if err != nil {
		losses = []Loss{{Time: time.Now(), File: lossFile, Reason: "cannot be read: " + err.Error()}}
	}
	return append(losses, d.unrecorded...)
}

func (d *Dir) readLosses() (losses []Loss, err error) {
	p, err := d.read(lossFile)
	if p != nil {
		err = json.Unmarshal(p, &losses)
	}
	return losses, err
}

// recordLosses adds damage to losses.json. A full disk must not keep the broker from starting, so
// after an error the losses are reported from memory.
func (d *Dir) recordLosses(damage []journal.Damage, identity func(*journal.Damage) string, log *slog.Logger) {
	if len(damage) == 0 {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	losses, err := d.readLosses()
	known := len(losses)
	seen := d.readSeen()
	seenBefore := len(seen)
	for _, found := range damage {
		if key := identity(&found); key != "" {
			if seen[key] {
				continue
			}
			seen[key] = true
		}
		l := Loss{Time: time.Now().UTC().Truncate(time.Second), Offset: found.Offset, Reason: found.Reason}
		if found.File != "" {
			l.File = filepath.Base(found.File)
		}
		same := func(o Loss) bool { return o.File == l.File && o.Offset == l.Offset && o.Reason == l.Reason }
		if len(losses) < maxLosses && !slices.ContainsFunc(losses, same) {
			losses = append(losses, l)
		}
	}
	if err == nil && len(losses) > known {
		var p []byte
		if p, err = json.MarshalIndent(losses, "", " "); err == nil {
			err = vfs.WriteFile(d.FS, d.path(lossFile), p)
		}
	}
	if d.unrecorded = nil; err != nil {
		d.unrecorded = losses[known:]
		log.Error("cannot record journal damage", "file", d.path(lossFile), "error", err)
		return
	}
	// Written after losses.json, so that a crash can repeat a report but cannot hide it.
	if len(seen) > seenBefore {
		p := strings.Join(slices.Sorted(maps.Keys(seen)), "\n") + "\n"
		if err := vfs.WriteFile(d.FS, d.path(seenFile), []byte(p)); err != nil {
			log.Warn("cannot mark journal damage as reported", "file", d.path(seenFile), "error", err)
		}
	}
}

// RecordCorrupt adds to Losses that the running broker has met a damaged record. The next start may
// not read that record again. One unacknowledged loss is enough to keep the health finding.
func (d *Dir) RecordCorrupt(log *slog.Logger) {
	if len(d.Losses()) == 0 {
		d.recordLosses([]journal.Damage{{Reason: "messages failed their checksums when they were read; the log names them"}}, identity, log)
	}
}

// identity returns the entry of losses.seen for damage. It is empty if the same report may be a
// new loss.
func identity(d *journal.Damage) string {
	switch {
	case d.Pos != 0:
		return fmt.Sprintf("%d+%d", d.Pos, d.Bytes)
	case filepath.Base(filepath.Dir(d.File)) == broker.StreamDir && filepath.Ext(d.File) == ".seg":
		return fmt.Sprintf("%s@%d+%d", filepath.Base(d.File), d.Offset, d.Bytes)
	}
	return ""
}

// AcknowledgeLosses forgets the recorded losses and returns them. It needs no free disk space.
func (d *Dir) AcknowledgeLosses() ([]Loss, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	losses, err := d.readLosses() // an unreadable file is removed too
	if err != nil || losses != nil {
		err = d.FS.Remove(d.path(lossFile))
	}
	if err == nil || errors.Is(err, fs.ErrNotExist) { // an operator may delete the file at any time
		err = d.FS.SyncDir(d.Path)
	}
	if err != nil {
		return nil, fmt.Errorf("remove %s: %w", d.path(lossFile), err)
	}
	losses, d.unrecorded = append(losses, d.unrecorded...), nil
	return losses, nil
}

// readSeen returns the identities of the damage that was already recorded. A start can find such
// damage again until its segment is freed.
func (d *Dir) readSeen() map[string]bool {
	p, _ := d.read(seenFile) // after an error, the damage is reported again
	seen := map[string]bool{}
	for key := range strings.FieldsSeq(string(p)) {
		seen[key] = true
	}
	return seen
}
