package jsonobject

import (
	"encoding/json"
	"fmt"
	"iter"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// bundleKey holds the files of a directory by name, so that one request validates all of them.
const bundleKey = "firemq_files"

// ReadPath reads a definitions file, or bundles the files of a directory into one document. It
// skips subdirectories and hidden files, such as those of a Kubernetes volume.
func ReadPath(path string, read func(name string) ([]byte, error)) ([]byte, error) {
	if info, err := os.Stat(path); err != nil || !info.IsDir() {
		return read(path)
	}
	entries, err := os.ReadDir(path)
	if err != nil {
		return nil, err
	}
	files := map[string]json.RawMessage{}
	for _, e := range entries {
		name := filepath.Join(path, e.Name())
		if info, err := os.Stat(name); strings.HasPrefix(e.Name(), ".") || err == nil && info.IsDir() {
			continue
		}
		p, err := read(name)
		var doc map[string]any
		if err == nil {
			doc, err = Document(p)
		}
		if err == nil {
			err = CheckNames(p, doc)
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %v", e.Name(), err) // not wrapped: callers strip a PathError's name
		}
		files[e.Name()] = Encode(doc)
	}
	return Encode(Object{bundleKey: files}), nil
}

// Files yields the documents of a bundle in name order, or any other document with an empty name.
func Files(doc Object) iter.Seq2[string, Object] {
	files, ok := doc[bundleKey].(map[string]any)
	if !ok {
		files = map[string]any{"": map[string]any(doc)}
	}
	return func(yield func(string, Object) bool) {
		for _, name := range slices.Sorted(maps.Keys(files)) {
			if file, _ := files[name].(map[string]any); !yield(name, file) {
				return
			}
		}
	}
}
