package datadir

import (
	"fmt"
	"io"
	"log/slog"
	"path"
	"slices"
	"strings"

	"github.com/firemq/firemq/broker/internal/stream"
	"github.com/firemq/firemq/internal/cluster/replica"
	"github.com/firemq/firemq/journal"
)

// FindIntact lets a cluster repair the files of a data directory by record; see replica.FindIntact.
func FindIntact(name string, content *io.SectionReader, intact func(from, to int64)) {
	// The names of the two kinds of segments differ, so at most one of these reads the file.
	journal.FindIntact(path.Base(name), content, intact)
	stream.FindIntact(path.Base(name), content, intact)
}

// SetAsideAmended precedes Open in a cluster. amended has the files that were damaged on every node.
// Damage in definitions.json would pass for an edit, so an intact catalog has to replace that file.
func (d *Dir) SetAsideAmended(amended []replica.File) error {
	damaged := func(name string) bool {
		return slices.ContainsFunc(amended, func(f replica.File) bool { return f.Name == name })
	}
	if !damaged(definitionsFile) || damaged(catalogFile) {
		return nil
	}
	return d.FS.Rename(d.path(definitionsFile), d.path(replacedFile))
}

// RecordAmended adds to Losses that a file was damaged on every node of a cluster. It does so once.
func (d *Dir) RecordAmended(f replica.File, log *slog.Logger) {
	key := fmt.Sprintf("%s#%d", f.Stored, f.Amendments)
	if f.Lost == 0 || d.readSeen()[key] {
		return
	}
	log.Error("no node has an intact copy of some records, so they are skipped; check the disks", "file", f.Name, "bytes", f.Lost)
	damage := journal.Damage{File: f.Name, Reason: fmt.Sprintf("up to %d bytes were damaged on every node", f.Lost)}
	d.recordLosses([]journal.Damage{damage}, func(*journal.Damage) string { return key }, log)
}

// RecordRecovery adds the warnings of a cluster's recovery to Losses.
func (d *Dir) RecordRecovery(warnings []string, log *slog.Logger) {
	damage := journal.Damage{File: "raft", Reason: "firemq cluster recover reported: " + strings.Join(warnings, "; ")}
	d.recordLosses([]journal.Damage{damage}, identity, log)
}

// HasLosses reports whether a cluster has unacknowledged Losses. It works on a follower.
func HasLosses(store *replica.Store) bool {
	_, exists := store.Lookup(lossFile)
	return exists
}
