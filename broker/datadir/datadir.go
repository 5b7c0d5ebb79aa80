// Package datadir keeps the files of a data directory consistent with each other. It decides which
// definitions a broker starts with, saves them, records losses, and repairs a directory that a
// broker refuses. spec/storage.md describes the rules.
//
// Programs use it through package server. It is not internal to server, because the simulations of
// broker and internal/cluster run on it.
package datadir

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/definitions"
	"github.com/firemq/firemq/internal/backup"
	"github.com/firemq/firemq/internal/dataformat"
	"github.com/firemq/firemq/internal/offload"
	"github.com/firemq/firemq/internal/private"
	"github.com/firemq/firemq/internal/shell"
	"github.com/firemq/firemq/internal/vfs"
	"github.com/firemq/firemq/journal"
)

const (
	nodeFile        = "node.json"
	definitionsFile = "definitions.json"
	replacedFile    = "definitions.json.replaced"
	lossFile        = "losses.json"
	seenFile        = "losses.seen"
	journalDir      = "journal"
	catalogFile     = "journal/catalog"
	checkpointFile  = "journal/checkpoint"

	maxFileBytes = 4 << 30
)

// Dir is a data directory. The caller holds its lock.
type Dir struct {
	has[Dir, dirView]

	FS   vfs.FS
	Path string
	// Decoded is optional. Open takes it over and sets the field to nil.
	Decoded *Decoded
	// Bucket has the offloaded stream segments. Its type is internal to FireMQ, like that of Tier.
	Bucket offload.Options
	Trash  TrashMode

	// Set by Open.
	Tier    *offload.Tier
	New     bool     // the directory had no definitions
	Unsaved bool     // the files must be rewritten even if no definition changes
	Notices []string // corrections to files; they name no vhost or queue

	id    string   // tells this directory's definitions from those of another
	saved checksum // of the document that Open found or Save wrote

	rebuilt *offload.Index // in memory; it stands in for the stored one during a Repair

	saves atomic.Uint64 // calls of Save

	upgrading  sync.Mutex        // held by raiseFormat
	marker     dataformat.Marker // in node.json; guarded by upgrading
	wantsTrash bool              // set by Open

	mu         sync.Mutex
	unrecorded []Loss // losses that could not be written; guarded by mu
}

func (d *Dir) path(name string) string { return filepath.Join(d.Path, filepath.FromSlash(name)) }

// read returns nil for a missing file. Any other error says nothing about the file's content.
func (d *Dir) read(name string) ([]byte, error) {
	p, err := vfs.ReadFile(d.FS, d.path(name), maxFileBytes)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read %s: %w", d.path(name), err)
	}
	return p, nil
}

// RestoredAt returns when the directory was restored from a backup, in Unix ms. It is 0 if the
// directory has another origin, or if the time is unreadable, which must not keep a broker from starting.
func (d *Dir) RestoredAt() int64 {
	at, _ := d.readTime(backup.RestoredFile)
	return at
}

// readTime returns 0 for a missing file.
func (d *Dir) readTime(name string) (int64, error) {
	text, err := d.read(name)
	if text == nil {
		return 0, err
	}
	return strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64)
}

// InconsistentError reports a directory that a broker cannot open without risking data.
type InconsistentError struct {
	Path  string
	Cause error
}

func (e *InconsistentError) Error() string {
	return fmt.Sprintf("data directory %s is inconsistent and was not changed: %v; "+
		"restore %s from a current backup, or run: %s",
		e.Path, e.Cause, definitionsFile, shell.Join("firemq", "repair", "--data", e.Path))
}

func (e *InconsistentError) Unwrap() error { return e.Cause }

var errNoDefinitions = errors.New(definitionsFile +
	" is missing, and the journal no longer has all users, queues and bindings")

// Open recovers a broker from the directory. It sets o.JournalDir and o.Start, and o.FS if that is
// nil. No file gets other content until the directory has been accepted.
func (d *Dir) Open(o broker.Options) (*broker.Broker, broker.Recovery, error) {
	log := cmp.Or(o.Log, slog.New(slog.DiscardHandler))
	marker, err := definitions.ReadMarker(d.FS, d.path(nodeFile))
	if err != nil {
		return nil, broker.Recovery{}, err
	}
	src, err := d.load(false)
	if err != nil {
		return nil, broker.Recovery{}, err
	}
	if err := d.configure(&o, src, marker); err != nil {
		return nil, broker.Recovery{}, err
	}
	o.Trash.Enabled = d.trashSwitch(marker.Format == 0 && src.absent, log)
	o.RewoundAt, err = d.readTime(backup.RewoundFile)
	if err != nil {
		log.Error("cannot read the time of the restore, so streams may reuse offsets; write the current Unix time in ms to the file and restart",
			"file", d.path(backup.RewoundFile), "error", err)
	}
	d.saved = src.sum
	// A save adds the directory's ID and the checksum of the queue IDs if the files lack them.
	incomplete := o.Start.Directory == "" || o.Start.Unverified
	src.snapshot = broker.Snapshot{} // the broker keeps OnReplayed, and with it src
	accept := o.OnReplayed
	o.OnReplayed = func(complete bool, damage []journal.Damage) error {
		if src.absent && !complete {
			return errNoDefinitions
		}
		if accept != nil {
			if err := accept(complete, damage); err != nil {
				return err
			}
		}
		// An earlier process may have replaced the definitions without syncing that. The journal is about
		// to free the records that the previous ones need.
		if err := d.FS.SyncDir(d.Path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if err := d.UpgradeFormat(); err != nil {
			return err
		}
		// Recovery is about to remove the evidence.
		d.recordLosses(damage, identity, log)
		return d.keepReplaced(src)
	}
	b, rec, err := broker.Open(o)
	if unknown, ok := errors.AsType[*broker.UnknownQueuesError](err); ok {
		return nil, rec, &InconsistentError{d.Path, unknown}
	}
	switch {
	case errors.Is(err, errNoDefinitions):
		return nil, rec, &InconsistentError{d.Path, errNoDefinitions}
	case errors.Is(err, broker.ErrDefinitions):
		return nil, rec, &InconsistentError{d.Path, err}
	case err != nil:
		return nil, rec, fmt.Errorf("recover %s: %w", d.Path, err)
	}
	d.recordLosses(rec.Damaged, identity, log)
	if err := markRecoveredACLs(b, marker); err != nil {
		log.Error("cannot raise the data format; an earlier release would ignore the Kafka ACLs", "error", err)
	}
	if marker.Format < dataformat.Trash && b.Trash().Stats().Entries > 0 { // node.json was lost
		if err := d.enableFormat(dataformat.Trash); err != nil {
			log.Error("cannot raise the data format; an earlier release cannot read the trash", "error", err)
		}
	}
	if format := private.Of(b.Usage()).Format(); marker.Format < format { // likewise, or definitions.json was edited
		if err := d.enableFormat(format); err != nil {
			log.Error("cannot raise the data format; an earlier release would ignore the limits of vhosts and users", "error", err)
		}
	}
	if err := b.EnableStoredGroups(); err != nil {
		log.Error("cannot raise the data format; an earlier release could not read the message groups", "error", err)
	}
	if marker.Format >= dataformat.Catalog && src.noCatalog && !src.absent {
		src.notices = append(src.notices, catalogFile+" is missing; "+definitionsFile+" is used instead")
	}
	if src.absent && rec.Queues > 0 {
		src.notices = append(src.notices, definitionsFile+" is missing; it is rebuilt from the journal")
	}
	if err := d.Tier.Status().BucketError; err != nil {
		log.Error("consumers of offloaded messages wait", "error", err)
	}
	d.New, d.Notices = src.absent, src.notices
	d.Unsaved = !src.current || incomplete || len(rec.Notices) > 0
	for _, notice := range append(rec.Notices[:len(rec.Notices):len(rec.Notices)], src.notices...) {
		log.Warn("data directory corrected", "directory", d.Path, "reason", notice)
	}
	if n := len(rec.Notices); n > 0 {
		d.Notices = append(d.Notices, fmt.Sprintf("queues were restored or renamed (%d); the log names them", n))
	}
	return b, rec, nil
}

func (d *Dir) configure(o *broker.Options, src *source, marker dataformat.Marker) error {
	d.marker = marker
	o.EnableACLs = d.enableACLs
	o.EnableQuotas = d.enableQuotas
	private.Of(o).SetEnableConsumerLimit(d.enableConsumerLimit)
	o.EnableWorkQueues = d.enableWorkQueues
	private.Of(o).SetEnableEarlyDelivery(d.enableEarlyDelivery)
	private.Of(o).SetEnableRequiredGroupKey(d.enableRequiredGroupKey)
	// A later format needs no call from the broker: Open and backups raise it, and the cluster version
	// keeps older releases out in between.
	if marker.Format < dataformat.StreamRecords {
		o.UpgradeFormat = d.UpgradeFormat
	}
	if o.FS == nil {
		o.FS = d.FS
	}
	o.JournalDir, o.Start = d.path(journalDir), src.snapshot
	AddDefaultVHost(&o.Start)
	d.id = cmp.Or(o.Start.Directory, rand.Text())
	o.Login.SaltKey = d.id // random, lasting and never shown to clients
	return d.openTier(o)
}

// AddDefaultVHost adds RabbitMQ's default vhost to definitions that have no vhost.
func AddDefaultVHost(s *broker.Snapshot) {
	if len(s.VHosts) == 0 {
		s.VHosts = []string{"/"}
		s.VHostMeta = map[string]broker.VHostMeta{"/": {Description: "Default virtual host"}}
	}
}

// keepReplaced keeps a definitions.json that is not used, because the next save overwrites it.
func (d *Dir) keepReplaced(src *source) error {
	if !src.replaced {
		return nil
	}
	return d.FS.Rename(d.path(definitionsFile), d.path(replacedFile))
}
