package ctl

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// archives creates files that contain their own names, and returns the path of the archive "b".
func archives(t *testing.T, names string) string {
	t.Helper()
	dir := t.TempDir()
	for name := range strings.FieldsSeq(names) {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(name), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return filepath.Join(dir, "b")
}

// archivesBeside lists a directory as NAME=CONTENT.
func archivesBeside(t *testing.T, name string) string {
	t.Helper()
	entries, err := os.ReadDir(filepath.Dir(name))
	if err != nil {
		t.Fatal(err)
	}
	var list []string
	for _, entry := range entries {
		content, err := os.ReadFile(filepath.Join(filepath.Dir(name), entry.Name()))
		if err != nil {
			t.Fatal(err)
		}
		list = append(list, entry.Name()+"="+string(content))
	}
	return strings.Join(list, " ")
}

func TestRotateBackups(t *testing.T) {
	for _, c := range []struct {
		before string
		keep   int
		after  string
	}{
		{"", 3, ""},
		{"b", 3, "b.1=b"},
		{"b b.1 b.2", 3, "b.1=b b.2=b.1"},
		{"b b.2", 3, "b.1=b b.2=b.2"},
		{"b.1 b.2", 3, "b.1=b.1 b.2=b.2"},
		{"b b.1 b.2 b.3 b.old", 2, "b.1=b b.old=b.old"},
		{"b b.1", 1, "b=b"},
	} {
		name := archives(t, c.before)
		if err := rotateBackups(name, c.keep); err != nil {
			t.Fatal(err)
		}
		if got := archivesBeside(t, name); got != c.after {
			t.Errorf("%q with --keep %d: got %q, want %q", c.before, c.keep, got, c.after)
		}
	}
}

func TestRemoveAbandonedBackups(t *testing.T) {
	name := archives(t, "b b.partial-1 b.partial-2")
	old := time.Now().Add(-2 * abandonedAfter)
	for _, file := range []string{name, name + ".partial-1"} {
		if err := os.Chtimes(file, old, old); err != nil {
			t.Fatal(err)
		}
	}
	removeAbandonedBackups(name)
	if got, want := archivesBeside(t, name), "b=b b.partial-2=b.partial-2"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
