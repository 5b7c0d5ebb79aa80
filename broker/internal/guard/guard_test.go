package guard

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/firemq/firemq/broker/internal/base"
	"github.com/firemq/firemq/internal/acl"
)

// routeMap is a vhost with the topic payroll.
type routeMap map[Object][]Route

func (m routeMap) Routes(o Object) []Route { return m[o] }
func (routeMap) CopiedTopics() []string    { return []string{"payroll"} }

func (routeMap) Topics(o Object) ([]string, bool) {
	if strings.HasPrefix(o.Name, "payroll") {
		return []string{"payroll"}, true
	}
	return nil, true
}

// The queue "spare" has the name of the topic's next partition, and so has the missing queue "next".
func (routeMap) Successors(o Object) ([]string, bool) {
	return map[string][]string{"spare": {"payroll"}, "next": {"payroll"}}[o.Name], o.Name != "next"
}

func (routeMap) IsNamed(Object) bool { return true }

func (routeMap) Partitions(topic string) []string {
	return map[string][]string{"payroll": {"payroll-0"}}[topic]
}

var vhost = routeMap{
	Exchange("payroll"): {{To: Queue("payroll-0")}, {To: Queue("copy")}},
	Queue("copy"):       {{To: Exchange(""), NewKey: new("archive")}},
	Queue("work"):       {{To: Exchange("dead")}},
	Exchange("dead"):    {{To: Queue("payroll-0"), Prefix: "pay"}, {To: Queue("work")}},
	Queue("retry"):      {{To: Exchange(""), ByName: true}},
	Queue("relay"):      {{To: Queue("work"), Prefix: "relay"}},
}

func guardWith(protocol string, permission acl.Permission, op acl.Operation) *Guard {
	table := new(acl.Table)
	table.Add(acl.ACL{Resource: acl.Topic, Name: "payroll", Pattern: acl.Literal, Principal: "User:u", Host: "*", Operation: op, Permission: permission})
	return New(table, vhost, "u", acl.Aliases{}, &base.ConnInfo{Protocol: protocol})
}

func TestGuardRefusesOnlyWhatReachesTheTopic(t *testing.T) {
	write, read, describe := guardWith("MQTT", acl.Deny, acl.Write), guardWith("MQTT", acl.Deny, acl.Read), guardWith("MQTT", acl.Deny, acl.Describe)
	send := func(queue, keys string) *base.Error {
		return write.CheckMessage(Queue(queue), bytes.Fields([]byte(keys)))
	}
	for i, c := range []struct{ admitted, refused *base.Error }{
		{send("work", "orders"), send("work", "pay.1")},
		{send("retry", "work"), send("retry", "payroll-0")},
		{send("retry", "spare"), send("retry", "next")},
		// Each route on the way can accept another of a message's keys.
		{send("relay", "pay.1 orders"), send("relay", "pay.1 relay")},
		{send("retry", "work orders"), send("retry", "work pay.1")},
		{write.CheckDeletion(Queue("work")), write.CheckDeletion(Queue("spare"))},
		{write.CheckRoutes(Queue("q"), Route{To: Queue("copy")}), write.CheckRoutes(Queue("q"), Route{To: Queue("retry")})},
		{write.Check(acl.Read, Queue("payroll-0")), describe.Check(acl.Read, Queue("payroll-0"))},
		{read.Check(acl.Read, Queue("work")), read.Check(acl.Read, Queue("archive"))},
		{write.Check(acl.Read, Exchange("amq.rabbitmq.trace")), read.Check(acl.Read, Exchange("amq.rabbitmq.trace"))},
		{read.CheckDeletion(Queue("archive")), read.CheckDeletion(Queue("copy"))},
		{write.CheckDeletion(Exchange("dead")), write.CheckDeletion(Exchange("payroll"))},
		{read.CheckPartitionChange("mine", "mine-0"), read.CheckPartitionChange("mine", "payroll-0")},
	} {
		if c.admitted != nil || c.refused == nil {
			t.Errorf("case %d: %v and %v", i, c.admitted, c.refused)
		}
	}
	if n := testing.AllocsPerRun(10, func() { write.Harmless(Queue("copy")) }); n != 0 {
		t.Errorf("%v allocations for a harmless queue", n)
	}
}

func TestKeysThatNameManyQueuesAreExpandedOnce(t *testing.T) {
	const queues = 100
	routes, keys := routeMap{}, make([]string, queues)
	for i := range keys {
		keys[i] = fmt.Sprint("q", i)
		routes[Queue(keys[i])] = []Route{{To: Exchange(""), ByName: true}}
	}
	visits := 0
	(&Guard{topology: routes}).walk(position{Object: Queue("q0"), hasKey: true, ownKeys: true}, keys, func(position) bool {
		visits++
		keys[0] = fmt.Sprint("new", visits) // a further expansion would visit this name
		return true
	})
	if visits != queues+1 {
		t.Errorf("%d visits, want %d", visits, queues+1)
	}
}

func TestAllowAppliesOnlyToKafka(t *testing.T) {
	for protocol, want := range map[string]bool{base.ProtocolKafka: true, "MQTT": false} {
		g := guardWith(protocol, acl.Allow, acl.All)
		if g.OpensVHost() != want || g.Decide(acl.Topic, "payroll").Allowed.Has(acl.Read) != want {
			t.Errorf("%s: want %v", protocol, want)
		}
	}
}
