package cluster

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/server/v3/storage/wal"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/firemq/firemq/internal/leak"
)

func TestMain(m *testing.M) {
	wal.SegmentSizeBytes = 16 << 10
	os.Exit(leak.Main(m.Run))
}

func noError(t *testing.T, err error) {
	if t.Helper(); err != nil {
		t.Fatal(err)
	}
}

// saveEntries appends the entries from to to in a term, to a new or existing WAL.
func saveEntries(t *testing.T, dir string, term, from, to uint64) {
	if !wal.Exist(dir) {
		noError(t, createWAL(dir))
	}
	log, _, err := openWAL(dir, &state{})
	noError(t, err)
	for i := from; i <= to; i++ {
		e := &pb.Entry{Term: &term, Index: &i, Data: bytes.Repeat([]byte{byte(i)}, 2000)}
		noError(t, log.Save(&pb.HardState{Term: &term, Vote: new(uint64(7))}, []*pb.Entry{e}))
	}
	noError(t, log.Close())
}

func TestWALForgetsOverwrittenEntries(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "wal")
	saveEntries(t, dir, 1, 1, 5)
	saveEntries(t, dir, 2, 2, 3)
	if content, err := readWAL(dir, &state{Index: 3, Term: 2}); err != nil || len(content.entries) != 0 {
		t.Fatalf("got %d entries, %v", len(content.entries), err)
	}
}

func TestWALReleaseKeepsTheTailAndTheVote(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "wal")
	saveEntries(t, dir, 1, 1, 40)
	for index := uint64(1); index <= 40; index += 3 {
		log, content, err := openWAL(dir, &state{Index: index, Term: 1})
		noError(t, err)
		noError(t, errors.Join(log.Release(index), log.Close()))
		if len(content.entries) != int(40-index) || content.hard.GetVote() != 7 {
			t.Fatalf("after index %d: %d entries, %v", index, len(content.entries), content.hard)
		}
	}
	if files, _ := listWAL(dir); len(files) > 2 {
		t.Errorf("files were not released: %v", files)
	}
}

func TestWALRepairsOnlyATornTail(t *testing.T) {
	for _, torn := range []bool{true, false} {
		dir := filepath.Join(t.TempDir(), "wal")
		saveEntries(t, dir, 1, 1, 3)
		files, _ := listWAL(dir)
		b, err := os.ReadFile(files[0].path)
		noError(t, err)
		if torn {
			clear(b[5000:])
		} else {
			b[1000]++
		}
		noError(t, os.WriteFile(files[0].path, b, 0o600))
		log, content, err := openWAL(dir, &state{})
		if torn != (err == nil) || torn && (len(content.entries) != 2 || log.Close() != nil) {
			t.Errorf("torn=%v: %v", torn, err)
		}
	}
}

func TestLostAcknowledgedEntriesStopTheNode(t *testing.T) {
	c := newSimulation(t, 1, map[string]int{}).nodes[0].core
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
		t.Error("a release without the cluster version was accepted")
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

func TestSecretFileVariants(t *testing.T) {
	secret := strings.Repeat("s", minSecret)
	for _, content := range []string{secret, secret + "\n", "\uFEFF" + secret + " \r\n\r\n", secret + "\nx" + secret} {
		if got, err := parseSecrets([]byte(content)); err != nil || string(got[0]) != secret {
			t.Errorf("%q: got %q, %v", content, got, err)
		}
	}
	binary := []byte("\xff\n" + secret[2:])
	if got, err := parseSecrets(binary); err != nil || !bytes.Equal(got[0], binary) {
		t.Errorf("binary secret: got %q, %v", got, err)
	}
}

func FuzzSecrets(f *testing.F) {
	f.Add([]byte("short\n" + strings.Repeat("s", minSecret)))
	f.Fuzz(func(t *testing.T, content []byte) {
		secrets, err := parseSecrets(content)
		if err == nil && (len(secrets) == 0 || slices.ContainsFunc(secrets, func(s []byte) bool { return len(s) < minSecret })) {
			t.Errorf("accepted %q", secrets)
		}
	})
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
