package broker

import (
	"reflect"
	"testing"

	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/must"
)

func TestOnlyEqualQueuesShareSettings(t *testing.T) {
	limit := func(queue string, operator bool, n int64) PolicyDef {
		return policyOf(t, queue, queue, "queues", 0, operator, table.Table{number("max-length", n)})
	}
	start := Snapshot{
		VHosts:   []string{"/"},
		Policies: []PolicyDef{limit("c", false, 3), limit("d", false, 4), limit("e", true, 5), limit("f", true, 6)},
	}
	for _, name := range "abcdefghij" {
		start.Queues = append(start.Queues, QueueDef{VHost: "/", Name: string(name)})
	}
	start.Queues[7].Args = table.Table{number("x-max-length", 1)}
	start.Queues[8].Args = table.Table{number("x-max-length", 2)}
	b, _, err := Open(Options{Start: start})
	must.Succeed(t, err)
	defer b.Close()
	v := b.topo.vhosts["/"]
	for name, q := range v.queues {
		own, _ := policy.Parse(q.args, policy.Properties{Durable: true}, name)
		if got, want := q.settings.Load(), v.resolve(q, &own); !reflect.DeepEqual(got, want) {
			t.Errorf("queue %s has %+v, want %+v", name, got, want)
		}
	}
	if v.queues["a"].settings.Load() != v.queues["b"].settings.Load() {
		t.Error("equal queues have separate settings")
	}
}
