package datadir

import (
	"crypto/sha256"
	"fmt"

	"github.com/cespare/xxhash/v2"

	"github.com/firemq/firemq/internal/cluster/replica"
	"github.com/firemq/firemq/internal/vfs"
)

// checksum identifies the content of definitions.json. The SHA-256 at the end of the catalog tells
// which document was saved. The xxHash detects later changes of the files in a fraction of the time.
type checksum struct {
	sha   [sha256.Size]byte
	quick uint64
}

func checksumOf(document []byte) checksum {
	return checksum{sha256.Sum256(document), xxhash.Sum64(document)}
}

// Intact reports whether definitions.json and the catalog still have the definitions of Open or of
// the last Save. It must not overlap with Save.
func (d *Dir) Intact() bool { return d.holds(d.saved) }

// holds reports whether both files have the document with this checksum.
func (d *Dir) holds(sum checksum) bool {
	return d.matches(catalogFile, sum.quick, fmt.Sprintf(trailerFormat, sum.sha)) &&
		d.matches(definitionsFile, sum.quick, "")
}

// matches reports whether a file consists of bytes with the given xxHash, and a trailer.
func (d *Dir) matches(name string, quick uint64, trailer string) bool {
	f, err := d.FS.Open(d.path(name))
	if err != nil {
		return false
	}
	defer f.Close()
	size, err := f.Size()
	end := size - int64(len(trailer))
	if err != nil || end < 0 {
		return false
	}
	found := make([]byte, len(trailer))
	err = vfs.ReadFull(f, found, end)
	if err != nil || string(found) != trailer {
		return false
	}
	sum := xxhash.New()
	err = replica.CopyRange(sum, f, 0, end)
	return err == nil && sum.Sum64() == quick
}
