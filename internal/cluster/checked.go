package cluster

import (
	"bufio"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/firemq/firemq/internal/vfs"
)

// A checked file has lines of JSON, and a last line with the SHA-256 of the others, without their
// final newline. It is read and written as a stream, so its size has no limit.

const trailerSize = 2*sha256.Size + 2

var errChecksum = errors.New("checksum mismatch")

func encodeJSON(v any) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		panic("BUG: cluster: " + err.Error())
	}
	return b
}

// writeChecked atomically stores a head line and a line for each item. It returns the file's size.
func writeChecked[T any](fsys vfs.FS, name string, head any, items []T) (size int64, err error) {
	err = vfs.WriteFileFrom(fsys, name, func(file io.Writer) error {
		size, err = encodeChecked(file, head, items)
		return err
	})
	return size, err
}

func encodeChecked[T any](file io.Writer, head any, items []T) (size int64, err error) {
	sum := sha256.New()
	w := bufio.NewWriterSize(io.MultiWriter(file, sum), 16<<10)
	n, _ := w.Write(encodeJSON(head)) // Flush returns any error
	size = int64(n) + trailerSize
	for i := range items {
		w.WriteByte('\n')
		n, _ = w.Write(encodeJSON(&items[i]))
		size += int64(n) + 1
	}
	if err := w.Flush(); err != nil {
		return 0, err
	}
	_, err = fmt.Fprintf(file, "\n%x\n", sum.Sum(nil))
	return size, err
}

// readChecked decodes the first line into head, and appends the other lines to items.
func readChecked[T any](fsys vfs.FS, name string, head any, items *[]T) (size int64, err error) {
	f, err := fsys.Open(name)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	if size, err = f.Size(); err != nil {
		return 0, err
	}
	length, sum := max(0, size-trailerSize), sha256.New()
	trailer := make([]byte, size-length)
	if _, err := io.Copy(sum, io.NewSectionReader(f, 0, length)); err != nil {
		return 0, err
	}
	if err := vfs.ReadFull(f, trailer, length); err != nil {
		return 0, err
	}
	if string(trailer) != fmt.Sprintf("\n%x\n", sum.Sum(nil)) {
		return 0, fmt.Errorf("%s: %w", name, errChecksum)
	}
	lines := json.NewDecoder(bufio.NewReader(io.NewSectionReader(f, 0, length)))
	for err = lines.Decode(head); err == nil && lines.More(); {
		var item T
		err = lines.Decode(&item)
		*items = append(*items, item)
	}
	return size, err
}
