package cluster

import (
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"strings"

	"go.etcd.io/etcd/client/pkg/v3/fileutil"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// etcdLog is the durableLog on etcd's write-ahead log.
type etcdLog struct {
	*wal.WAL
	dir string
}

func createWAL(dir string) error {
	if err := os.RemoveAll(dir); err != nil { // left by an interrupted attempt
		return err
	}
	w, err := wal.Create(nil, dir, nil)
	if err != nil {
		return err
	}
	return w.Close()
}

// openWAL returns the log for appending, and its content after the durable state.
func openWAL(dir string, durable *state) (*etcdLog, *walContent, error) {
	content, err := readWAL(dir, durable)
	if errors.Is(err, io.ErrUnexpectedEOF) && wal.Repair(nil, dir) { // a write torn by a crash
		content, err = readWAL(dir, durable)
	}
	if err != nil {
		return nil, nil, err
	}
	// Starting past every index keeps ReadAll from loading the entries a second time.
	w, err := wal.Open(nil, dir, &walpb.Snapshot{Index: new(uint64(math.MaxUint64))})
	if err != nil {
		return nil, nil, err
	}
	// ReadAll positions the log at its end. It finds no snapshot record with that index.
	if _, _, _, err = w.ReadAll(); err == nil || errors.Is(err, wal.ErrSnapshotNotFound) {
		// Saving tells the WAL which state to carry into its next file. Syncing covers entries that
		// a killed process wrote but did not sync.
		err = errors.Join(w.Save(content.hard, nil), w.Sync())
	}
	if err != nil {
		w.Close()
		return nil, nil, err
	}
	return &etcdLog{w, dir}, content, nil
}

func (l *etcdLog) Reset(s *pb.SnapshotMetadata) error {
	return l.SaveSnapshot(&walpb.Snapshot{Index: s.Index, Term: s.Term, ConfState: s.ConfState})
}

func (l *etcdLog) Release(index uint64) error {
	files, err := listWAL(l.dir)
	if err = errors.Join(err, l.ReleaseLockTo(index)); err != nil {
		return err
	}
	for ; len(files) > 1 && files[1].first < index; files = files[1:] {
		os.Remove(files[0].path + ".broken") // the copy that wal.Repair keeps, if any
		if err := os.Remove(files[0].path); err != nil {
			return err
		}
	}
	return nil
}

type walFile struct {
	path  string
	first uint64 // earlier files have no valid entry from this index on
}

func listWAL(dir string) (files []walFile, err error) {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		var seq, first uint64
		if _, err := fmt.Sscanf(e.Name(), "%016x-%016x", &seq, &first); err == nil && strings.HasSuffix(e.Name(), ".wal") {
			files = append(files, walFile{filepath.Join(dir, e.Name()), first})
		}
	}
	return files, err
}

// walContent is the part of a log that follows a durable state.
type walContent struct {
	durable *state
	hard    *pb.HardState
	entries []*pb.Entry
}

// add applies an entry record, which replaces all entries from its index on.
func (c *walContent) add(e *pb.Entry) error {
	if e.GetIndex() <= c.durable.Index || e.GetTerm() < c.durable.Term {
		c.entries = nil // an entry of an older term cannot follow the durable state
		return nil
	}
	at := e.GetIndex() - c.durable.Index - 1
	if at > uint64(len(c.entries)) {
		return errLogLost
	}
	c.entries = append(c.entries[:at], e)
	return nil
}

// readWAL decodes the log without changing it. With an error, it returns what precedes the damage.
// WAL.ReadAll is no substitute: it keeps entries that were overwritten from below its start index.
func readWAL(dir string, durable *state) (*walContent, error) {
	content := &walContent{durable: durable, hard: &pb.HardState{}}
	files, err := listWAL(dir)
	if err != nil {
		return content, err
	}
	start := len(files) - 1
	for start >= 0 && files[start].first > durable.Index {
		start--
	}
	if start < 0 {
		return content, errLogLost
	}
	var readers []fileutil.FileReader
	for _, file := range files[start:] {
		f, err := os.Open(file.path)
		if err != nil {
			return content, err
		}
		defer f.Close()
		readers = append(readers, fileutil.NewFileReader(f))
	}
	decoder := wal.NewDecoder(readers...)
	for records := 0; ; records++ {
		var record walpb.Record
		switch err = decoder.Decode(&record); {
		case errors.Is(err, io.EOF) && records == 0: // every file starts with a header
			err = errLogLost
		case errors.Is(err, io.EOF):
			return content, nil
		case err == nil:
			err = content.addRecord(decoder, &record)
		}
		if err != nil {
			return content, fmt.Errorf("read %s: %w", dir, err)
		}
	}
}

func (c *walContent) addRecord(decoder wal.Decoder, record *walpb.Record) error {
	switch record.GetType() {
	case wal.EntryType:
		e := &pb.Entry{}
		if err := proto.Unmarshal(record.Data, e); err != nil {
			return err
		}
		return c.add(e)
	case wal.StateType:
		return proto.Unmarshal(record.Data, c.hard)
	case wal.SnapshotType:
		c.entries = nil
	case wal.CrcType: // links a file to the previous one
		if previous := decoder.LastCRC(); previous != 0 && previous != record.GetCrc() {
			return wal.ErrCRCMismatch
		}
		decoder.UpdateCRC(record.GetCrc())
	}
	return nil
}
