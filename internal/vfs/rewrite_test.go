package vfs

import (
	"errors"
	"io"
	"syscall"
	"testing"
)

// failedSync returns a file system whose file "dir/file" has "old" on disk, and "old new" in its cache.
func failedSync(t *testing.T) *Mem {
	mem := NewMem()
	if err := errors.Join(mem.MakeDir("dir"), WriteFile(mem, "dir/file", []byte("old"))); err != nil {
		t.Fatal(err)
	}
	f, err := (&Faults{FS: mem, Check: Fail(OpSync, 1, syscall.EIO)}).OpenWrite("dir/file")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.WriteAt([]byte(" new"), 3); err != nil {
		t.Fatal(err)
	}
	if first, second := f.Sync(), f.Sync(); first == nil || second != nil {
		t.Fatalf("the syncs returned %v and %v", first, second)
	}
	return mem
}

const withoutNew = "old\x00\x00\x00\x00"

func expectContent(t *testing.T, what string, fs FS, want string) {
	t.Helper()
	if got := content(t, fs, "dir/file"); got != want {
		t.Errorf("%s has %q, want %q", what, got, want)
	}
}

func TestLaterSyncDoesNotWriteTheBytesOfAFailedOne(t *testing.T) {
	mem := failedSync(t)
	expectContent(t, "the cache", mem, "old new")
	for seed := range uint64(20) {
		expectContent(t, "the disk", mem.Crash(seed), withoutNew)
	}
	if err := DropCacheOf(mem, "dir/file"); err != nil {
		t.Fatal(err)
	}
	expectContent(t, "the dropped cache", mem, withoutNew)
}

func hasNew(content *io.SectionReader) bool {
	b, err := io.ReadAll(content)
	return err == nil && string(b) == "old new"
}

func TestRewriteMakesThemDurable(t *testing.T) {
	mem := failedSync(t)
	if err := Rewrite(mem, "dir/file", Unproven{From: 3, To: 100, Intact: hasNew}); err != nil {
		t.Fatal(err)
	}
	expectContent(t, "the disk", mem.Synced(), "old new")
}

func TestRewriteNeedsNoSpace(t *testing.T) {
	mem := failedSync(t)
	full := &Faults{FS: mem, Check: new(Space).Check}
	if err := Rewrite(full, "dir/file", Unproven{From: 3, To: 7, Intact: hasNew}); !errors.Is(err, ErrChanged) {
		t.Errorf("for bytes that the disk lacks, Rewrite returned %v", err)
	}
	if err := WriteFile(mem, "dir/file", []byte("old new")); err != nil {
		t.Fatal(err)
	}
	if err := Rewrite(full, "dir/file", Unproven{From: 3, To: 7, Intact: hasNew}); err != nil {
		t.Errorf("for bytes that the disk has, Rewrite returned %v", err)
	}
}

func TestFailedSyncOfRewriteIsNeverRetried(t *testing.T) {
	disk := &Faults{FS: failedSync(t), Check: Fail(OpSync, 1, syscall.ENOSPC)}
	if err := Rewrite(disk, "dir/file", Unproven{From: 3, To: 7, Intact: hasNew}); err == nil || Full(err) {
		t.Errorf("Rewrite returned %v", err)
	}
}
