package ctl

import "testing"

func TestOverviewAcceptsEmptyArraysForObjects(t *testing.T) {
	for _, field := range []string{"message_stats", "churn_rates", "queue_totals"} {
		o, err := decodeOverview([]byte(`{"` + field + `": [], "node": "rabbit@host"}`))
		if err != nil || o.Node != "rabbit@host" {
			t.Errorf("%s: node %q, error %v", field, o.Node, err)
		}
	}
}
