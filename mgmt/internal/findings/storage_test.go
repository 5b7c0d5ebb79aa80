package findings

import (
	"errors"
	"testing"
	"time"

	"github.com/firemq/firemq/mgmt/internal/stats"
)

func TestStorageFindings(t *testing.T) {
	at := time.Date(2030, 1, 2, 3, 4, 5, 0, time.UTC)
	d := &doctor{Source: &Source{
		Node:    "n",
		Machine: stats.Machine{Sockets: 3, SocketsMax: 3},
		Storage: Storage{NotPersistent: "/data is on an anonymous volume", SaveError: errors.New("disk full"), Notices: []string{"a", "b"}, Losses: []Loss{
			{at, "0000000001.seg", "checksum mismatch"}, {at, "", "names another tenant's queue"},
		}},
	}}
	d.sockets()
	d.dataDirectory()
	for _, code := range []string{"open-files-at-limit", "definitions-not-saved", "journal-damaged", "definitions-restored", "data-not-on-volume"} {
		CheckFinding(t, d.result(), code, "n")
	}
}
