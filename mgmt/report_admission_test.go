package mgmt

import (
	"testing"
	"time"

	"github.com/firemq/firemq/internal/admission"
	"github.com/firemq/firemq/mgmt/api"
)

func TestAdmissionFindings(t *testing.T) {
	now := time.Now()
	stats := admission.Stats{Waiting: 40, Pending: 5, TimedOut: 2, Evicted: 3, Refused: 4, LastAbort: now, LastRefusal: now}
	s := &Server{opt: Options{Node: "n", Admission: func() admission.Stats { return stats }}}
	d := &doctor{s: s, now: now}
	d.admission()
	for _, code := range []string{"connections-waiting", "connections-aborted", "connections-refused"} {
		CheckFinding(t, api.Report{Findings: d.list}, code, "n")
	}

	stats.Waiting = 1
	later := &doctor{s: s, now: now.Add(admission.Recent)}
	later.admission()
	if len(later.list) > 0 {
		t.Errorf("findings after the overload has ended: %+v", later.list)
	}
}
