package findings

import (
	"testing"
	"time"

	"github.com/firemq/firemq/internal/admission"
	"github.com/firemq/firemq/mgmt/internal/metrics"
)

func TestAdmissionFindings(t *testing.T) {
	now := time.Now()
	stats := admission.Stats{Waiting: 40, Pending: 5, TimedOut: 2, Evicted: 3, Refused: 4, LastAbort: now, LastRefusal: now}
	s := &Source{Node: "n", Gates: []metrics.Gate{{Name: "messaging", Stats: stats}}}
	d := &doctor{Source: s, now: now}
	d.admission()
	for _, code := range []string{"connections-waiting", "connections-aborted", "connections-refused"} {
		CheckFinding(t, d.result(), code, "n")
	}

	s.Gates[0].Stats.Waiting = 1
	later := &doctor{Source: s, now: now.Add(admission.Recent)}
	later.admission()
	if len(later.list) > 0 {
		t.Errorf("findings after the overload has ended: %+v", later.list)
	}
}
