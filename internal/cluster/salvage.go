package cluster

import (
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"regexp"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/firemq/firemq/internal/cluster/replica"
	"github.com/firemq/firemq/internal/cluster/wal"
	"github.com/firemq/firemq/internal/offload"
	"github.com/firemq/firemq/internal/shell"
	"github.com/firemq/firemq/internal/vfs"
)

// This file decides what a damaged log still gives to a node that has no peers to copy from.

func (d *disk) salvageOptions() wal.Options {
	o := d.walOptions()
	o.Restore = d.store.RestoreEntry
	o.KeepSuspects = true
	return o
}

// passDamage reads a damaged log if that loses nothing: the files have the damaged bytes too, or a
// committed entry removes their file. cleared is the last such entry. Otherwise log is nil.
func (d *disk) passDamage() (log *wal.Content, cleared uint64) {
	log, err := wal.Read(d.salvageOptions(), d.durable.base())
	if err != nil {
		return nil, 0
	}
	preview := d.store.Preview(operations(log.Found()))
	if preview.Harmful > 0 {
		return nil, 0
	}
	if preview.Cleared <= log.Hard.GetCommit() {
		return log, preview.Cleared
	}
	// The stored commit index lags by a batch, but a sole member commits all that it has synced.
	isChange := func(e *pb.Entry) bool { return e.GetType() == pb.EntryConfChange }
	if len(d.durable.Membership.Members) > 1 || slices.ContainsFunc(log.Entries, isChange) {
		return nil, 0
	}
	log.Hard.Commit = &preview.Cleared
	return log, preview.Cleared
}

func operations(log []wal.Found) (entries []replica.Entry) {
	for _, e := range log {
		if hasOperation(e.Entry) {
			entries = append(entries, replica.Entry{Index: e.GetIndex(), Data: e.Data, Suspect: e.Suspect})
		}
	}
	return entries
}

// salvage brings the store to the latest files that the directory has. log and damage are the results
// of read. Without a warning, the store has all that the directory holds.
func (d *disk) salvage(log *wal.Content, damage error) (warnings []string, err error) {
	if errors.Is(damage, wal.ErrDamaged) {
		if whole, _ := d.passDamage(); whole != nil {
			log, damage = whole, nil
		}
	}
	readable := log.Found()
	usable := log.Entries
	if damage != nil {
		scanned, err := d.scanLog()
		if err != nil {
			return nil, err
		}
		if prefix := d.usablePrefix(scanned); len(prefix) >= len(usable) { // Scan omits a legacy log
			readable, usable = scanned, prefix
		}
	}
	stored, err := d.store.Stored()
	if err != nil {
		return nil, err
	}
	reached := d.durable.Index + uint64(len(usable))
	if reached < d.discarded.Load() {
		needed := without(d.durable.Files, d.removedBy(usable))
		if err := d.refill(needed); err != nil {
			return nil, err
		}
		deleted := without(needed, stored)
		if slices.ContainsFunc(deleted, func(f replica.File) bool { return d.store.Verify(f) != nil }) {
			return d.bridge(readable, without(needed, deleted), reached, damage)
		}
	}
	for _, e := range operations(readable[:len(usable)]) {
		err := d.store.Apply(e.Index, e.Data)
		if err != nil && !errors.Is(err, replica.ErrRejected) {
			return nil, err
		}
	}
	warnings = verifyAll(d.store)
	if damage != nil {
		extended, err := d.extend(readable[len(usable):], reached)
		cause := fmt.Sprintf("%v; the last usable entry is %d", damage, reached)
		return slices.Concat([]string{cause}, extended, warnings), err
	}
	if exceeds(stored, d.store.Files(), reached) {
		warnings = append(warnings, "the node was copying newer data from the cluster, and that incomplete copy is skipped")
	}
	return warnings, nil
}

// scanLog returns the readable entries after the durable state, in ascending order. Some may be missing.
func (d *disk) scanLog() (log []wal.Found, err error) {
	err = wal.Scan(d.salvageOptions(), func(e wal.Found) error {
		for len(log) > 0 && log[len(log)-1].GetIndex() >= e.GetIndex() {
			log = log[:len(log)-1]
		}
		if e.GetIndex() > d.durable.Index && e.GetTerm() >= d.durable.Term {
			log = append(log, e)
		}
		return nil
	})
	return log, err
}

// usablePrefix returns the entries before the first one that is missing or has harmful damage.
func (d *disk) usablePrefix(log []wal.Found) (entries []*pb.Entry) {
	for i, e := range log {
		// The first entry of a term is empty. Otherwise lost entries have replaced the earlier ones.
		replaced := i > 0 && e.GetTerm() != log[i-1].GetTerm() && len(e.Data) > 0
		if replaced || e.GetIndex() != d.durable.Index+uint64(i)+1 {
			break
		}
		entries = append(entries, e.Entry)
	}
	if harmful := d.store.Preview(operations(log[:len(entries)])).Harmful; harmful > 0 {
		return entries[:harmful-d.durable.Index-1]
	}
	return entries
}

// exceeds reports whether the stored files have bytes that are newer than those listed at index.
func exceeds(stored, listed []replica.File, index uint64) bool {
	sizes := make(map[uint64]int64, len(listed))
	for _, f := range listed {
		sizes[f.ID] = f.Size
	}
	return slices.ContainsFunc(stored, func(f replica.File) bool {
		size, isListed := sizes[f.ID]
		return (isListed || f.ID > index) && f.Size > size
	})
}

// bridge continues from the files that exist, because the log ends before the removal of deleted ones.
// older has the files of the durable state that exist, and that the entries up to reached do not remove.
func (d *disk) bridge(readable []wal.Found, older []replica.File, reached uint64, damage error) (warnings []string, err error) {
	if damage != nil {
		warnings = append(warnings, damage.Error())
	}
	warnings = append(warnings, fmt.Sprintf("the Raft log is usable up to entry %d, but the node has deleted files up to entry %d; "+
		"the result has the files that exist, and older messages may be missing too; check it with %s",
		reached, d.discarded.Load(), shell.Join("firemq", "doctor", "--data", d.dir)))
	missing, err := d.store.Bridge(d.durable.Index, operations(readable), d.guessName)
	if err != nil {
		return nil, err
	}
	// The lost entries may have had the copies of a removed segment's messages. The segment therefore
	// stays, and the broker replays it because there is no checkpoint.
	files := slices.DeleteFunc(d.store.Files(), func(f replica.File) bool { return f.Name == "journal/checkpoint" })
	for _, f := range without(older, files) {
		if _, taken := d.store.Lookup(f.Name); !taken && path.Dir(f.Name) == "journal" && path.Ext(f.Name) == ".seg" {
			files = append(files, f)
		}
	}
	d.store.Reset(files)
	return append(warnings, d.describeMissing(missing)...), nil
}

// The names in a standalone directory; see spec/storage.md.
var (
	journalFile      = regexp.MustCompile(`^(\d+\.seg|catalog)$`)
	streamSegment    = regexp.MustCompile(`^([^-]*-){4}.*\.seg$`)
	streamCompaction = regexp.MustCompile(`^\d+-[0-9a-f]+\.seg$`)
)

// guessName names a stored file without the log's help. It omits files that a broker can do without.
func (d *disk) guessName(f replica.File) string {
	switch {
	case journalFile.MatchString(f.Name):
		return "journal/" + f.Name
	case streamSegment.MatchString(f.Name) || path.Ext(f.Name) == offload.LogSuffix:
		return "streams/" + f.Name
	case streamCompaction.MatchString(f.Name): // only its rename has the final name
		return "streams/" + f.Name + ".tmp"
	case f.Name == offload.HeadFile && d.isJSON(f):
		return "streams/" + f.Name
	case (f.Name == "definitions.json" || f.Name == formatFile) && d.isJSON(f):
		return f.Name
	}
	return ""
}

// isJSON is false for an incomplete document, which a broker refuses.
func (d *disk) isJSON(f replica.File) bool {
	content, err := vfs.ReadFile(d.fs, d.store.Path(f), f.Size)
	return err == nil && json.Valid(content)
}
