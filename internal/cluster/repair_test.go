package cluster

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/cluster/replica"
	"github.com/firemq/firemq/internal/cluster/status"
)

func TestRecordsAreKeptWhileAnyMemberMayHaveThem(t *testing.T) {
	log := status.Log{Last: 100, Commit: 100, Applied: 100, Snapshot: 50}
	own := replica.Survey{Intact: []replica.Range{{From: 0, To: 10}}}
	for _, c := range []struct {
		peer peerCopy
		want string
	}{
		{peerCopy{Survey: own, log: log}, "<nil>"},
		{peerCopy{}, "<nil>"}, // an empty node
		{peerCopy{err: errors.New("unreachable")}, "unreachable"},
		{peerCopy{Survey: replica.Survey{Intact: own.Intact, Error: "EIO"}, log: log}, "cannot read"},
		{peerCopy{Survey: replica.Survey{Intact: []replica.Range{{From: 0, To: 11}}}}, "did not arrive"},
		{peerCopy{Survey: own, log: status.Log{Commit: 99, Applied: 99}}, "catching up"},
		{peerCopy{log: status.Log{Commit: 20, Applied: 10}}, "catching up"},
		{peerCopy{log: log}, "repairing"},
	} {
		if got := fmt.Sprint(whyKeep(own, log, []peerCopy{{Survey: own, log: log}, c.peer})); !strings.Contains(got, c.want) {
			t.Errorf("%+v: got %s, want %s", c.peer, got, c.want)
		}
	}
	if whyKeep(replica.Survey{Error: "EIO"}, log, nil) == nil {
		t.Error("a read error in a cluster of one gives up records")
	}
}
