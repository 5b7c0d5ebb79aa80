package mgmt

import (
	"errors"
	"testing"
	"time"

	"github.com/firemq/firemq/mgmt/api"
)

func TestStorageFindings(t *testing.T) {
	at := time.Date(2030, 1, 2, 3, 4, 5, 0, time.UTC)
	d := &doctor{s: &Server{opt: Options{
		Node:      "n",
		Resources: func() Resources { return Resources{Connections: 3, MaxSockets: 3} },
		Storage: func() Storage {
			return Storage{NotPersistent: "/data is on an anonymous volume", SaveError: errors.New("disk full"), Notices: []string{"a", "b"}, Losses: []Loss{
				{at, "0000000001.seg", "checksum mismatch"}, {at, "", "names another tenant's queue"},
			}}
		},
	}}}
	d.sockets()
	d.dataDirectory()
	for _, code := range []string{"open-files-at-limit", "definitions-not-saved", "journal-damaged", "definitions-restored", "data-not-on-volume"} {
		CheckFinding(t, api.Report{Findings: d.list}, code, "n")
	}
}
