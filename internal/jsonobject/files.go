package jsonobject

import (
	"bytes"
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
		if len(RepeatedKeys(p)) > 0 { // doc has lost them, and the import must report that
			files[e.Name()] = bytes.TrimPrefix(p, []byte("\ufeff"))
		}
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

// RepeatedKeys returns the top-level keys that a valid document repeats, under the names of Files.
// Decoding keeps only the last value of such a key.
func RepeatedKeys(document []byte) map[string][]string {
	repeated := map[string][]string{}
	seen := map[[2]string]bool{}
	add := func(file, key string) {
		if seen[[2]string{file, key}] {
			repeated[file] = append(repeated[file], key)
		}
		seen[[2]string{file, key}] = true
	}
	for key, value := range members(bytes.TrimPrefix(document, []byte("\ufeff"))) {
		add("", key)
		if key != bundleKey {
			continue
		}
		for name, file := range members(value) {
			for key := range members(file) {
				add(name, key)
			}
		}
	}
	return repeated
}

// members yields nothing unless the text is an object.
func members(text []byte) iter.Seq2[string, json.RawMessage] {
	return func(yield func(string, json.RawMessage) bool) {
		d := json.NewDecoder(bytes.NewReader(text))
		first, _ := d.Token()
		for first == json.Delim('{') && d.More() {
			token, _ := d.Token()
			key, isKey := token.(string)
			var value json.RawMessage
			err := d.Decode(&value)
			if !isKey || err != nil || !yield(key, value) {
				return
			}
		}
	}
}
