package findings

import (
	"testing"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/mgmt/internal/findings/findingstest"
)

func TestDropsInTheTrashAreSummed(t *testing.T) {
	d := &doctor{now: time.Date(2025, 1, 31, 8, 0, 0, 0, time.UTC)}
	entry := func(reason string, messages int, age time.Duration) broker.TrashEntry {
		at := d.now.Add(-age).UnixMilli()
		return broker.TrashEntry{
			Label:    broker.TrashLabel{Reason: must.Get(broker.ParseTrashReason(reason))(t)},
			Object:   broker.Object{Kind: "queue", VHost: "/", Name: "q"},
			Messages: messages, First: at, Last: at, KeptUntil: at + 24*3600_000,
		}
	}
	d.droppedToTrash([]broker.TrashEntry{
		entry("purged", 5, 0), entry("expired", 5, 0), entry("delivery_limit", 1, 10*time.Second), entry("delivery_limit", 2, time.Hour),
	})
	got := d.result().Findings
	if len(got) != 1 {
		t.Fatalf("%+v, want one finding", got)
	}
	findingstest.CheckFinding(t, api.Report{Findings: []api.Finding{got[0].Finding}}, "dropped-messages-in-trash", "q")
}
