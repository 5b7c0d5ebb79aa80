package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// root is the folder of the repository.
const root = "../.."

// TestDocument: BENCHMARKS.md says what its data says. "bench/run.sh tables" writes it again.
func TestDocument(t *testing.T) {
	dir := t.TempDir()
	if err := os.CopyFS(filepath.Join(dir, "bench/results"), os.DirFS(filepath.Join(root, "bench/results"))); err != nil {
		t.Fatal(err)
	}
	want, err := os.ReadFile(filepath.Join(root, "BENCHMARKS.md"))
	if err != nil {
		t.Fatal(err)
	}
	t.Chdir(dir)
	if err := os.WriteFile("BENCHMARKS.md", want, 0o644); err != nil {
		t.Fatal(err)
	}
	if err := tables(settings{results: "bench/results", document: "BENCHMARKS.md"}, ""); err != nil {
		t.Fatal(err)
	}
	got, err := os.ReadFile("BENCHMARKS.md")
	if err != nil {
		t.Fatal(err)
	}
	if string(got) == string(want) {
		return
	}
	is, should := strings.Split(string(want), "\n"), strings.Split(string(got), "\n")
	for i := range min(len(is), len(should)) {
		if is[i] != should[i] {
			t.Fatalf("line %d is\n%s\nand its data says\n%s", i+1, is[i], should[i])
		}
	}
	t.Fatalf("%d lines, and its data says %d", len(is), len(should))
}
