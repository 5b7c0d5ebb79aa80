package datadir

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"

	"github.com/cespare/xxhash/v2"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/definitions"
	"github.com/firemq/firemq/internal/vfs"
)

// The catalog is the journal's own copy of definitions.json: the same bytes, then a line with
// their SHA-256. Operators edit, replace and restore definitions.json, but not the catalog.
const (
	trailerFormat = "\n%x\n"
	trailerBytes  = 2*sha256.Size + 2
)

// Save writes definitions.json, then the catalog. In that order a crash never leaves a
// definitions.json that looks like an old backup. If ctx ends while they are being encoded, both
// files stay as they were. Calls must not overlap.
func (d *Dir) Save(ctx context.Context, s *broker.Snapshot) error {
	defer d.saves.Add(1)
	s.Directory = d.id
	return vfs.WriteFileFrom(d.FS, d.path(catalogFile), func(catalog io.Writer) error {
		sum, quick := sha256.New(), xxhash.New()
		err := vfs.WriteFileFrom(d.FS, d.path(definitionsFile), func(w io.Writer) error {
			return definitions.Encode(io.MultiWriter(untilDone{ctx}, w, catalog, sum, quick), s)
		})
		if err == nil {
			d.saved = checksum{[sha256.Size]byte(sum.Sum(nil)), quick.Sum64()}
			_, err = fmt.Fprintf(catalog, trailerFormat, d.saved.sha)
		}
		return err
	})
}

// untilDone discards what it is given, and fails once its context has ended.
type untilDone struct{ ctx context.Context }

func (w untilDone) Write(p []byte) (int, error) { return len(p), w.ctx.Err() }

// catalogDocument verifies a catalog and returns its document, or nil.
func catalogDocument(p []byte) ([]byte, checksum) {
	n := len(p) - trailerBytes
	if n <= 0 {
		return nil, checksum{}
	}
	sum := checksumOf(p[:n])
	if string(p[n:]) != fmt.Sprintf(trailerFormat, sum.sha) {
		return nil, checksum{}
	}
	return p[:n], sum
}

// source is the outcome of comparing definitions.json with the catalog.
type source struct {
	snapshot  broker.Snapshot
	sum       checksum // of the catalog's document
	current   bool     // both files are the same
	absent    bool     // neither file has definitions
	noCatalog bool     // the catalog is missing
	replaced  bool     // definitions.json exists but is not used
	notices   []string
}

// load chooses the definitions to start with. With skipFile it disregards definitions.json.
func (d *Dir) load(skipFile bool) (*source, error) {
	decoded := d.Decoded
	d.Decoded = nil
	if decoded != nil && d.holds(decoded.sum) {
		return &source{snapshot: decoded.Snapshot, sum: decoded.sum, current: true}, nil
	}
	document, fileErr := d.read(definitionsFile)
	stored, catalogErr := d.read(catalogFile)
	if err := errors.Join(fileErr, catalogErr); err != nil {
		return nil, err
	}
	copied, sum := catalogDocument(stored)
	src := &source{sum: sum, noCatalog: stored == nil}
	notice := func(text string) { src.notices = append(src.notices, text) }
	if copied == nil && stored != nil {
		notice(catalogFile + " is damaged and is not used")
	}
	var catalog, file broker.Snapshot
	var err error
	if copied != nil {
		catalog, err = decoded.decode(copied, sum, decodeSaved)
		if err != nil {
			return nil, fmt.Errorf("read %s: %w", d.path(catalogFile), err)
		}
	}
	src.snapshot, src.current = catalog, copied != nil && bytes.Equal(copied, document)
	if src.current {
		return src, nil
	}
	if document == nil || skipFile {
		src.absent, src.replaced = copied == nil, document != nil
		if src.replaced {
			notice(definitionsFile + " is invalid; it is kept as " + replacedFile)
		} else if !src.absent {
			notice(definitionsFile + " is missing; it is restored from " + catalogFile)
		}
		return src, nil
	}
	if copied == nil { // the deleted objects of the file count, so they need a full validation
		decoded = nil
	}
	file, err = decoded.decode(document, checksumOf(document), definitions.Decode)
	if err != nil {
		return nil, &InconsistentError{d.Path, fmt.Errorf("%s is damaged: %w", definitionsFile, err)}
	}
	own := file.Directory == catalog.Directory
	format1 := file.Directory == "" && file.Position > 0
	switch {
	case copied == nil:
		src.snapshot = file
	case (own || format1) && file.Position < catalog.Position:
		src.replaced = true
		notice(definitionsFile + " is older than the journal; it is restored from " + catalogFile +
			", and the older file is kept as " + replacedFile)
	case own && !file.Unverified && (file.Position > catalog.Position || file.NextQueueID > catalog.NextQueueID):
		src.snapshot = file // a save was interrupted, or the catalog is from a backup
	default:
		if !own {
			notice(definitionsFile + " was not written for this journal; queues are matched by name")
			file.Topics = append(catalog.Topics, file.Topics...) // clients rely on the partition numbers
			if len(file.ACLs) == 0 {
				file.ACLs = catalog.ACLs // RabbitMQ exports none, and a lost Deny would open its topic
			}
			if len(file.Users.Users) == 0 {
				file.Users = catalog.Users // or the start would create the default user
			}
		}
		rebase(&file, &catalog)
		src.snapshot = file
	}
	return src, nil
}

// rebase ties an edited or foreign document to the journal, using only the catalog's ids.
func rebase(file, catalog *broker.Snapshot) {
	type key struct{ vhost, name string }
	file.Directory, file.Position, file.NextQueueID = catalog.Directory, catalog.Position, catalog.NextQueueID
	file.Unverified, file.Omitted = false, nil
	file.Deleted = catalog.Deleted
	file.Trash = catalog.Trash
	file.Provenance = catalog.Provenance
	unmatched := make(map[key]uint64, len(catalog.Queues))
	for _, q := range catalog.Queues {
		unmatched[key{q.VHost, q.Name}] = q.ID
	}
	for i, q := range file.Queues {
		file.Queues[i].ID = unmatched[key{q.VHost, q.Name}]
		delete(unmatched, key{q.VHost, q.Name})
	}
	for _, q := range catalog.Queues {
		if unmatched[key{q.VHost, q.Name}] != 0 {
			file.Omitted = append(file.Omitted, q)
		}
	}
	for _, b := range catalog.Bindings {
		if !b.ToExchange && unmatched[key{b.VHost, b.Dest}] != 0 {
			file.Bindings = append(file.Bindings, b)
		}
	}
}
