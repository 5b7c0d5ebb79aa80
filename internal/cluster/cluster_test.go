package cluster

import (
	"bytes"
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/firemq/firemq/internal/cluster/replica"
	"github.com/firemq/firemq/internal/cluster/wal"
	"github.com/firemq/firemq/internal/leak"
	"github.com/firemq/firemq/internal/procs"
	"github.com/firemq/firemq/internal/tier"
	"github.com/firemq/firemq/internal/vfs"
)

func TestMain(m *testing.M) {
	procs.ForcedWorkers = 4
	os.Exit(leak.Main(m.Run))
}

func noError(t *testing.T, err error) {
	if t.Helper(); err != nil {
		t.Fatal(err)
	}
}

func TestLostAcknowledgedEntriesStopTheNode(t *testing.T) {
	c := newSimulation(t, 1, threeNodes, map[string]int{}).nodes[0].core
	err := c.step(&pb.Message{Type: pb.MsgHeartbeat.Enum(), To: &c.id, Term: new(uint64(2)), Commit: new(uint64(9))})
	if !errors.Is(err, errLogLost) {
		t.Fatal(err)
	}
}

func TestOlderReleaseIsRefusedAfterAnUpgrade(t *testing.T) {
	older, newer := report{MaxVersion: 1}, report{MaxVersion: 2, Membership: membership{Version: 1}}
	noError(t, errors.Join(compatible(older, newer), compatible(newer, older)))
	newer.Membership.Version = 2
	if compatible(older, newer) == nil || compatible(newer, older) == nil {
		t.Fatal("a release without the cluster version was accepted")
	}
	// Two builds can have the same release number.
	if text := compatible(older, newer).Error(); !regexp.MustCompile(`it is 2, .* here supports up to 1, .* up to 2;`).MatchString(text) {
		t.Errorf("the error does not name the versions: %s", text)
	}
}

func TestCatchUpThrottlesOnlyWithoutProgress(t *testing.T) {
	began := time.Now()
	first := catchUp{}.next(100<<20, began, began.Add(time.Second))
	shrinking, stuck := first.next(50<<20, began, first.ended), first.next(100<<20, began, first.ended)
	if first.writeRate != 0 || shrinking.writeRate != 0 || stuck.writeRate != 50<<20 {
		t.Errorf("write rates: %v, %v, %v", first.writeRate, shrinking.writeRate, stuck.writeRate)
	}
}

func FuzzPeers(f *testing.F) {
	f.Add("a=h:1, b = [::1]:2")
	f.Fuzz(func(t *testing.T, list string) {
		items := strings.Split(list, ",")
		if peers, err := ParsePeers(items); err == nil && len(peers) != len(items) {
			t.Errorf("got %v", peers)
		}
	})
}

func FuzzFrame(f *testing.F) {
	f.Add(append(appendHeader(nil, frameData, 2), "ok"...))
	f.Add([]byte("\x00\x00\x00\x01\x01\x00\x00\x00\x00"))
	f.Fuzz(func(t *testing.T, b []byte) {
		kind, payload, err := readFrame(bytes.NewReader(b), nil)
		if err == nil && !bytes.HasPrefix(b, append(appendHeader(nil, kind, len(payload)), payload...)) {
			t.Errorf("kind %d and %q do not encode as the input", kind, payload)
		}
	})
}

// A list of files that exceeds a peer frame is stored, read and sent.
func TestStateOfAnySize(t *testing.T) {
	tier.System(t)
	s := state{Index: 9, Term: 1}
	for id := range uint64(3 * listingPiece) {
		s.Files = append(s.Files, replica.NewFile(id, strings.Repeat("n", maxFrame/(6*listingPiece))))
	}
	h := osHome(t.TempDir())
	noError(t, h.createMember(identity{}, s))
	found, err := h.read(identity{})
	noError(t, err)
	if !reflect.DeepEqual(found.disk.durable, s) || found.disk.stateSize.Load() <= maxFrame {
		t.Errorf("read %d files from %d bytes", len(found.disk.durable.Files), found.disk.stateSize.Load())
	}

	secretFile := filepath.Join(h.dir, "secret")
	noError(t, os.WriteFile(secretFile, bytes.Repeat([]byte("s"), 32), 0o600))
	config, err := loadTLS(secretFile, "")
	noError(t, err)
	a, b := net.Pipe()
	sender, receiver := newPeerConn(a, tls.Client, config), newPeerConn(b, tls.Server, config)
	sender.timeout, receiver.timeout = 0, 0
	noError(t, errors.Join(a.SetDeadline(time.Time{}), b.SetDeadline(time.Time{})))
	defer receiver.Close()
	go func() {
		defer sender.Close()
		if sender.Handshake() == nil {
			sender.writeFiles(s.Files)
		}
	}()
	if files, err := receiver.readFiles(); err != nil || !reflect.DeepEqual(files, s.Files) {
		t.Errorf("received %d files, %v", len(files), err)
	}
}

func FuzzCheckedFile(f *testing.F) {
	f.Add([]byte(`{"index":1}` + "\n" + `{"id":2,"gaps":[{"from":1,"to":2}]}`))
	f.Fuzz(func(t *testing.T, document []byte) {
		mem := vfs.NewMem()
		noError(t, mem.MakeDir("/"))
		noError(t, vfs.WriteFile(mem, "/state", fmt.Appendf(nil, "%s\n%x\n", document, sha256.Sum256(document))))
		var s state
		if _, err := readChecked(mem, "/state", &s, &s.Files); errors.Is(err, errChecksum) {
			t.Error(err)
		}
	})
}

// A file that is removed within the trail is never synced, and the others stay verifiable.
func TestTrailingCheckpointSkipsRemovedFiles(t *testing.T) {
	h := osHome(t.TempDir())
	var synced []string
	h.fs = &vfs.Faults{FS: h.fs, Check: func(op vfs.Op) error {
		if op.Kind == vfs.OpSync {
			synced = append(synced, filepath.Base(op.Name))
		}
		return nil
	}}
	s := state{Index: 1, Term: 1}
	noError(t, errors.Join(h.writeFormat(Format), h.fs.MakeDir(h.path(filesDir)), h.createMember(identity{Cluster: "c"}, s)))
	found, err := h.read(identity{})
	noError(t, err)
	log, err := wal.Open(h.walOptions(), found.log)
	noError(t, err)
	var k checkpointer
	for _, op := range []replica.Op{
		{Kind: replica.Create, Name: "stays", Data: []byte("x")},
		{Kind: replica.Create, Name: "passes", Data: []byte("x")},
		{Kind: replica.Rename, Name: "stays", Data: []byte("renamed")},
		{Kind: replica.Remove, Name: "passes"},
	} {
		s.Index++
		entry := &pb.Entry{Index: new(s.Index), Term: new(s.Term), Data: op.Encode(nil)}
		noError(t, log.Save(&pb.HardState{Term: entry.Term, Commit: entry.Index}, []*pb.Entry{entry}))
		noError(t, found.disk.store.Apply(s.Index, entry.Data))
		s.Files = found.disk.store.Files()
		noError(t, k.write(found.disk, s, log, true))
	}
	noError(t, log.Close())
	if names := strings.Join(synced, " "); !strings.Contains(names, "stays") || strings.Contains(names, "passes") {
		t.Errorf("synced %s", names)
	}
	for problems, content := range []string{"x", "y"} {
		noError(t, os.WriteFile(found.disk.store.Path(s.Files[0]), []byte(content), 0o600))
		if f, err := Check(h.dir); err != nil || f.Files != 2 || len(f.Problems) != problems || len(f.Notes) > 0 {
			t.Errorf("with the content %q, the check finds %+v, %v", content, f, err)
		}
	}
}
