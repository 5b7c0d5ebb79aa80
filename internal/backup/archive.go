// Package backup writes and restores archives of a data directory. Continuous backup (package points)
// shares its Target, and reads a directory through its Source.
//
// An archive is a tar file with the files of a standalone directory, followed by a manifest of their
// sizes and checksums. It is written from the same list of files and the same replica.Source as a
// cluster snapshot. Memory use is proportional to the number of files, which has no limit, and does
// not depend on their size.
package backup

import (
	"archive/tar"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"time"

	"github.com/firemq/firemq/internal/cluster/replica"
)

const (
	manifestName = "firemq-backup.json"

	archiveFormat = 1
)

// FormatFile has the format of a data directory. Every backup includes it.
const FormatFile = "node.json"

type manifest struct {
	Format int     `json:"format"`
	Files  []entry `json:"files"`
}

type entry struct {
	Name string `json:"name"`
	Size int64  `json:"size"`
	Sum  uint32 `json:"crc32c"`
}

// Snapshot is a consistent set of files, which stay readable until Release.
type Snapshot struct {
	Files   []replica.File
	Send    replica.Source
	Release func()

	offloaded *offloaded // nil unless the archive includes such segments
}

// Size returns the total size of the files.
func (s *Snapshot) Size() (n int64) {
	for _, f := range s.Files {
		n += f.Size
	}
	if s.offloaded != nil {
		n += s.offloaded.size()
	}
	return n
}

// Write writes the archive. With offloaded segments, it calls Release early.
func (s *Snapshot) Write(w io.Writer) error {
	archive := &archiveWriter{tar: tar.NewWriter(w), now: time.Now()}
	for _, f := range s.Files {
		err := archive.begin(f.Name, f.Size)
		if err == nil {
			err = s.Send(f, 0, archive)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", f.Name, err)
		}
	}
	if s.offloaded != nil {
		s.Release() // pins stop retention and offloading, and the downloads can take hours
		if err := s.offloaded.writeTo(archive); err != nil {
			return err
		}
	}
	document, err := json.Marshal(manifest{archiveFormat, archive.files})
	if err != nil {
		return err
	}
	return errors.Join(archive.add(manifestName, document), archive.tar.Close())
}

// archiveWriter collects the entries of the manifest.
type archiveWriter struct {
	tar   *tar.Writer
	now   time.Time
	files []entry
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func (a *archiveWriter) begin(name string, size int64) error {
	a.files = append(a.files, entry{Name: name, Size: size})
	return a.tar.WriteHeader(&tar.Header{Name: name, Size: size, Mode: 0o600, ModTime: a.now})
}

func (a *archiveWriter) Write(p []byte) (int, error) {
	f := &a.files[len(a.files)-1]
	f.Sum = crc32.Update(f.Sum, castagnoli, p)
	return a.tar.Write(p)
}

func (a *archiveWriter) add(name string, content []byte) error {
	err := a.begin(name, int64(len(content)))
	if err == nil {
		_, err = a.Write(content)
	}
	return err
}

// ErrInvalid reports an archive that cannot be restored.
var ErrInvalid = errors.New("the archive is damaged, incomplete or not a FireMQ backup")

// Verify reads an archive to its end and checks it.
func Verify(r io.Reader) error {
	return read(r, func(_ string, content io.Reader) error {
		_, err := io.Copy(io.Discard, content)
		return err
	})
}

// read passes each file to store. The files are valid only if it returns nil.
func read(r io.Reader, store func(name string, content io.Reader) error) error {
	var found []entry
	for archive := tar.NewReader(r); ; {
		h, err := archive.Next()
		switch {
		case err != nil:
			return fmt.Errorf("%w: %w", ErrInvalid, err)
		case h.Typeflag != tar.TypeReg || !fs.ValidPath(h.Name) || !filepath.IsLocal(h.Name) || h.Name == ".":
			return fmt.Errorf("%w: unexpected entry %q", ErrInvalid, h.Name)
		case h.Name == manifestName:
			return checkManifest(archive, r, found)
		}
		var seen replica.File
		if err := store(h.Name, io.TeeReader(archive, &seen)); errors.Is(err, io.ErrUnexpectedEOF) {
			return fmt.Errorf("%w: it ends in %q", ErrInvalid, h.Name)
		} else if err != nil {
			return err
		}
		found = append(found, entry{h.Name, seen.Size, seen.Sum})
	}
}

// manifestLimit bounds the size of a valid manifest, so that a damaged header cannot exhaust memory.
func manifestLimit(files []entry) int64 {
	const fixed, perEntry, perNameByte = 1 << 20, 128, 6 // JSON escapes a byte as \u00XX at worst
	limit := int64(fixed)
	for _, e := range files {
		limit += perEntry + perNameByte*int64(len(e.Name))
	}
	return limit
}

// checkManifest compares the manifest with the files found, and reads the rest of the archive.
func checkManifest(archive io.Reader, rest io.Reader, found []entry) error {
	const blockSize = 512
	var m manifest
	document, err := io.ReadAll(io.LimitReader(archive, manifestLimit(found)))
	if err = errors.Join(err, json.Unmarshal(document, &m)); err != nil {
		return fmt.Errorf("%w: invalid manifest", ErrInvalid)
	}
	if m.Format != archiveFormat {
		return fmt.Errorf("the archive has format %d, and this release reads format %d; use the release that wrote it", m.Format, archiveFormat)
	}
	for i, want := range m.Files {
		if i >= len(found) || found[i] != want {
			return fmt.Errorf("%w: %q does not match its checksum", ErrInvalid, want.Name)
		}
	}
	if len(found) != len(m.Files) || !slices.ContainsFunc(found, func(e entry) bool { return e.Name == FormatFile }) {
		return fmt.Errorf("%w: the manifest does not list the expected files", ErrInvalid)
	}
	trailer := make([]byte, -len(document)&(blockSize-1)+2*blockSize) // padding and two zero blocks
	if _, err := io.ReadFull(rest, trailer); err != nil || slices.Max(trailer) != 0 {
		return fmt.Errorf("%w: invalid end of archive", ErrInvalid)
	}
	return nil
}
