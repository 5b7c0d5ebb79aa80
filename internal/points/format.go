package points

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"sync"

	"github.com/firemq/firemq/internal/backup"
	"github.com/firemq/firemq/internal/bucket"
)

const pointFormat = 1

// Limits of a point. A million files take about a quarter of maxTextBytes.
const (
	maxObjectBytes = 32 << 20
	maxPointBytes  = 256 << 20 // compressed
	maxTextBytes   = 1 << 30
	maxLineBytes   = 32 << 20
)

var (
	errNewerFormat = errors.New("a newer release wrote it; use that release")
	errInvalid     = errors.New("the point is invalid")
)

// isUnusable reports whether an error concerns the object, and not the request.
func isUnusable(err error) bool {
	return errors.Is(err, bucket.ErrNotFound) || errors.Is(err, bucket.ErrCorrupt) ||
		errors.Is(err, errInvalid) || errors.Is(err, errNewerFormat)
}

// extent is a range of a file that an object holds.
type extent struct {
	At     int64  `json:"at"` // in the file
	Length int64  `json:"length"`
	Object string `json:"object"`
	Offset int64  `json:"offset,omitempty"` // in the object
	Sum    uint32 `json:"crc32c"`
	Packed bool   `json:"packed,omitempty"` // the object may have ranges of other files

	lost bool // see offload.Extent; no point stores it
}

func (e extent) end() int64 { return e.At + e.Length }

func (e extent) isInvalid() bool {
	_, ok := parseObjectID(e.Object)
	return !ok || e.Length <= 0 || e.Offset < 0 || e.Length > maxObjectBytes-e.Offset
}

// file is a file of a point.
type file struct {
	Name    string   `json:"name"`
	Size    int64    `json:"size"`
	Extents []extent `json:"extents,omitempty"` // ascending; the slice is immutable

	// A restore does not need these. They let the next writer continue without reading the whole file.
	Fingerprint uint32      `json:"fingerprint,omitempty"`
	Checked     backup.Mark `json:"checked,omitzero"`
}

// fileSet has files by name.
type fileSet map[string]file

func (set fileSet) size() (bytes int64) {
	for _, f := range set {
		bytes += f.Size
	}
	return bytes
}

// change is a line of a point.
type change struct {
	file
	Keep    int  `json:"keep,omitempty"` // extents of the previous point that precede Extents
	Removed bool `json:"removed,omitempty"`
}

// header is the first line of a point.
type header struct {
	Format int    `json:"format"`
	Key    string `json:"key"`
	Known  claims `json:"known,omitempty"` // in a base: the points that its writer owns
	// Previous, in a base, is the sequence of the last point that the bucket has acknowledged to its writer.
	Previous int64 `json:"previous,omitempty"`
	// Poll, in a base, is the time in milliseconds between its writer's listings.
	Poll int64 `json:"poll_ms,omitempty"`
}

// document is the content of a point's object: lines of JSON, compressed with gzip.
type document struct {
	header
	changes []change
}

// changesTo returns what turns the set into next.
func (set fileSet) changesTo(next fileSet) (changes []change) {
	for name := range set {
		if _, remains := next[name]; !remains {
			changes = append(changes, change{file: file{Name: name}, Removed: true})
		}
	}
	for _, name := range slices.Sorted(maps.Keys(next)) {
		before, existed := set[name]
		c := change{file: next[name]}
		if existed && slices.Equal(before.Extents, c.Extents) {
			continue
		}
		for c.Keep < min(len(before.Extents), len(c.Extents)) && before.Extents[c.Keep] == c.Extents[c.Keep] {
			c.Keep++
		}
		c.Extents = c.Extents[c.Keep:]
		changes = append(changes, c)
	}
	return changes
}

// apply makes the changes of the next point.
func (set fileSet) apply(changes []change) error {
	for _, c := range changes {
		if c.Removed {
			delete(set, c.Name)
			continue
		}
		before := set[c.Name].Extents
		if c.Keep > len(before) {
			return fmt.Errorf("%w: %s does not continue the previous point", errInvalid, c.Name)
		}
		c.Extents = slices.Concat(before[:c.Keep], c.Extents)
		if !c.isComplete() {
			return fmt.Errorf("%w: the parts of %s do not add up to its size of %d bytes", errInvalid, c.Name, c.Size)
		}
		set[c.Name] = c.file
	}
	if set[backup.FormatFile].Size == 0 {
		return fmt.Errorf("%w: it has no %s", errInvalid, backup.FormatFile)
	}
	return nil
}

// isComplete reports whether the extents cover the file exactly.
func (f *file) isComplete() bool {
	var at int64
	for _, e := range f.Extents {
		if e.At != at {
			return false
		}
		at = e.end()
	}
	return at == f.Size
}

// A compressor takes about 1 MiB, which is far more than a point.
var compressors = sync.Pool{New: func() any { return gzip.NewWriter(nil) }}

// encode cannot fail, because the types are plain and the output is in memory.
func (d *document) encode() []byte {
	var content bytes.Buffer
	compressor := compressors.Get().(*gzip.Writer)
	defer compressors.Put(compressor)
	compressor.Reset(&content)
	lines := json.NewEncoder(compressor)
	lines.Encode(d.header)
	for _, c := range d.changes {
		lines.Encode(c)
	}
	compressor.Close()
	return content.Bytes()
}

// decode returns bucket.ErrCorrupt for damage that a repeated download may not have.
func decode(content []byte, key string) (*document, error) {
	// The first pass verifies the checksum, so that damage is not taken for another format. It also
	// refuses an oversized point before that takes any memory.
	text, err := gzip.NewReader(bytes.NewReader(content))
	var size int64
	if err == nil {
		size, err = io.Copy(io.Discard, io.LimitReader(text, maxTextBytes+1))
	}
	if err == nil {
		err = text.Reset(bytes.NewReader(content))
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %v", bucket.ErrCorrupt, err)
	}
	if size > maxTextBytes {
		return nil, fmt.Errorf("%w: its list of files exceeds %d MiB", errInvalid, maxTextBytes>>20)
	}
	return parse(text, key)
}

func parse(text io.Reader, key string) (*document, error) {
	lines := bufio.NewReader(text)
	d := new(document)
	line, err := readLine(lines)
	if err == nil {
		err = json.Unmarshal(line, &d.header)
	}
	if d.Format > pointFormat {
		return nil, fmt.Errorf("the point has format %d, and this release reads format %d: %w", d.Format, pointFormat, errNewerFormat)
	}
	if err != nil || d.Format != pointFormat || d.Key != key {
		return nil, fmt.Errorf("%w: its header is malformed or belongs to another point", errInvalid)
	}
	seen := map[string]bool{}
	for {
		c, err := readChange(lines)
		if err == io.EOF {
			return d, nil
		}
		if err != nil {
			return nil, fmt.Errorf("%w: %v", errInvalid, err)
		}
		if seen[c.Name] {
			return nil, fmt.Errorf("%w: it lists %s twice", errInvalid, c.Name)
		}
		seen[c.Name] = true
		d.changes = append(d.changes, c)
	}
}

// readLine takes linear time for a long line, which bufio.Scanner does not.
func readLine(r *bufio.Reader) (line []byte, _ error) {
	for len(line) < maxLineBytes {
		part, err := r.ReadSlice('\n')
		line = append(line, part...)
		if err == io.EOF && len(line) > 0 {
			return line, nil
		}
		if err != bufio.ErrBufferFull {
			return line, err
		}
	}
	return nil, errors.New("a line is too long")
}

func readChange(r *bufio.Reader) (c change, _ error) {
	line, err := readLine(r)
	if err != nil {
		return c, err
	}
	if err := json.Unmarshal(line, &c); err != nil {
		return c, err
	}
	if !isFileName(c.Name) {
		return c, fmt.Errorf("unexpected file name %.200q", c.Name)
	}
	if c.Keep < 0 || slices.ContainsFunc(c.Extents, extent.isInvalid) {
		return c, fmt.Errorf("%s has an invalid extent", c.Name)
	}
	return c, nil
}

var fileName = regexp.MustCompile(`^(journal/|streams/)?[0-9a-z][0-9a-z._-]*$`)

// isFileName accepts the names that a broker gives its files.
func isFileName(name string) bool {
	const maxLength = 255
	return len(name) <= maxLength && fileName.MatchString(name) && filepath.IsLocal(name) && name != backup.OwnerFile
}
