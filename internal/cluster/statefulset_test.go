package cluster

import (
	"strings"
	"testing"
)

func TestStatefulSetNodes(t *testing.T) {
	names := func(items []string) string {
		var list []string
		for _, item := range items {
			name, address, _ := strings.Cut(item, "=")
			if address != name+".peers:25672" {
				t.Errorf("node %s has the address %s", name, address)
			}
			list = append(list, strings.TrimPrefix(name, "my-mq-"))
		}
		return strings.Join(list, " ")
	}
	for _, c := range []struct {
		self           string
		size, first    int
		peers, further string
	}{
		{"my-mq-0", 1, 0, "0", "1 2 3 4"},
		{"my-mq-1", 3, 0, "0 1 2", "3 4 5 6"},
		{"my-mq-4", 3, 0, "0 1 2 3 4", "5 6 7 8"},
		{"my-mq-9", 3, 8, "8 9 10", "11 12 13 14"},
	} {
		peers, further, err := StatefulSet{Service: "peers", Port: "25672", Size: c.size, FirstOrdinal: c.first}.Nodes(c.self)
		if err != nil || names(peers) != c.peers || names(further) != c.further {
			t.Errorf("%+v: got %q and %q, %v", c, peers, further, err)
		}
	}
	for _, self := range []string{"", "mq", "mq-", "-1", "mq-01", "mq-1.peers", "mq-0", "mq-100", "mq-99999999999999999999"} {
		_, _, err := StatefulSet{Service: "peers", Port: "1", Size: 3, FirstOrdinal: 1}.Nodes(self)
		if err == nil {
			t.Errorf("the pod %q is accepted", self)
		}
	}
}

// If both pods founded the cluster of their own list, the first would be a member of two.
func TestPodWaitsForAFounderWithAShorterList(t *testing.T) {
	peers := map[string]report{
		"mq-0": {ID: 1, AutoJoin: true, Peers: []string{"mq-0"}},
		"mq-1": {ID: 2, AutoJoin: true, Peers: []string{"mq-0", "mq-1"}},
	}
	if err := compatible(peers["mq-0"], peers["mq-1"]); err != nil {
		t.Errorf("the pods refuse each other: %v", err)
	}
	alone := membership{}.with(member{Name: "mq-0"})
	if cluster, _, waiting := planFounding(alone, peers, true); cluster == "" {
		t.Errorf("the first pod waits: %s", waiting)
	}
	if cluster, _, _ := planFounding(alone.with(member{Name: "mq-1"}), peers, true); cluster != "" {
		t.Error("the second pod founds a cluster too")
	}
}
