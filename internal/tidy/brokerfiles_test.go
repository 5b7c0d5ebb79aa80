package tidy

import (
	"path"
	"slices"
	"strings"
	"testing"
)

// listedFiles returns the patterns in the indented lines of a package comment's section "Files".
func listedFiles(comment string) (list []string) {
	_, section, _ := strings.Cut(comment, "# Files\n")
	section, _, _ = strings.Cut(section, "\n# ")
	for line := range strings.Lines(section) {
		if strings.HasPrefix(line, "\t") {
			list = append(list, strings.Fields(line)...)
		}
	}
	return list
}

func TestBrokerListsItsFiles(t *testing.T) {
	var names, listed []string
	for _, s := range repository(t) {
		name, isGo := strings.CutSuffix(path.Base(s.path), ".go")
		if !isGo || s.isTest() || s.dir() != "broker" {
			continue
		}
		names = append(names, name)
		if name == "doc" {
			listed = listedFiles(s.ast.Doc.Text())
		}
	}
	if len(listed) == 0 {
		t.Fatal("broker/doc.go lists no files")
	}
	matches := func(pattern, name string) bool {
		matched, _ := path.Match(pattern, name) // an invalid pattern matches no file
		return matched
	}
	for _, name := range names {
		if !slices.ContainsFunc(listed, func(pattern string) bool { return matches(pattern, name) }) {
			t.Errorf("broker/doc.go does not list %s.go; add it under its concern", name)
		}
	}
	for _, pattern := range listed {
		if !slices.ContainsFunc(names, func(name string) bool { return matches(pattern, name) }) {
			t.Errorf("broker/doc.go lists %q, which matches no file", pattern)
		}
	}
}
