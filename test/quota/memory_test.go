package quota

import (
	"fmt"
	"strconv"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/tier"
)

var groupedByHeader = amqp.Table{"x-group-by": "header:key"}

// addGroups publishes messages of 100 bytes with the keys from 0 on, and returns the number of acks.
func (r rig) addGroups(queue string, n int) (acked int) {
	const window = 1000
	conn, ch := r.dial("")
	defer conn.Close()
	confirms := ch.NotifyPublish(make(chan amqp.Confirmation, window))
	m := amqp.Publishing{DeliveryMode: amqp.Persistent, Body: make([]byte, 100)}
	for sent := 0; sent < n; {
		batch := min(window, n-sent)
		for range batch {
			m.Headers = amqp.Table{"key": strconv.Itoa(sent)}
			must.Succeed(r.t, ch.Publish("", queue, false, false, m))
			sent++
		}
		for range batch {
			if must.Receive(r.t, confirms).Ack {
				acked++
			}
		}
	}
	return acked
}

func (r rig) expectGroups(queue string, sent, want int) {
	r.t.Helper()
	if acked := r.addGroups(queue, sent); acked != want {
		r.t.Fatalf("queue %s accepted %d of %d keys, want %d", queue, acked, sent, want)
	}
}

func TestGroupsOfALimitedVHostHaveAShareOfMemory(t *testing.T) {
	const share = 64 << 20 / 8 / 128
	r := start(t, 1, "--memory-limit", "64MiB")
	r.declare("a", groupedByHeader)
	r.declare("b", groupedByHeader)
	r.expectGroups("a", share-100, share-100)
	r.setLimit("max-bytes", 1<<40)
	r.expectGroups("b", 150, 100)
	r.expectGroups("a", 10, 10) // these groups exist
	r.expectDiagnosis("message groups use 100 percent", "Queue 'a' has the most")
	r.expectNeighbourWorks()

	r.setLimit("max-bytes:a", 1<<40) // replaces the meters
	r.expectGroups("b", 150, 100)
	r.Stop(t)
	r.Start(t)
	r.expectGroups("b", 150, 100)
	r.API.Call(t, "DELETE", "/api/queues/%2F/a", nil)
	r.expectGroups("b", 150, 150)
}

func TestLimitedVHostRaisesNoMemoryAlarm(t *testing.T) {
	tier.Load(t)
	leaks := map[string]func(r rig){
		"a transaction": func(r rig) {
			r.setLimit("max-bytes", 20<<20)
			r.expectError(r.amqpTransaction("", "q").fill(100_000_000), "transaction rolled back")
		},
		"a transaction of empty messages": func(r rig) {
			conn, _ := r.dial("")
			ch := must.Get(conn.Channel())(r.t)
			must.Succeed(r.t, ch.Tx())
			blocked := conn.NotifyBlocked(make(chan amqp.Blocking, 100))
			go func() {
				for ch.Publish("", "q", false, false, amqp.Publishing{}) == nil {
				}
			}()
			if b, open := <-blocked; open {
				r.t.Fatal("blocked: ", b.Reason)
			}
		},
		"groups": func(r rig) {
			for i := range 6 {
				r.declare(fmt.Sprint("grouped", i), groupedByHeader)
				r.addGroups(fmt.Sprint("grouped", i), 166_000)
			}
		},
		"consumers": func(r rig) {
			r.expectError(r.leakConsumers(209_000, nil), "share of memory")
		},
	}
	for name, leak := range leaks {
		t.Run(name, func(t *testing.T) {
			r := start(t, 1, "--memory-limit", "128MiB")
			r.declare("q", nil)
			r.setLimit("max-bytes", 200<<20)
			leak(r)
			r.expectNeighbourWorks()
		})
	}
}

func TestMemoryAlarmNamesAnOpenTransaction(t *testing.T) {
	tier.Load(t)
	r := start(t, 1, "--memory-limit", "128MiB")
	r.declare("q", nil)
	conn, _ := r.dial("")
	ch := must.Get(conn.Channel())(t)
	must.Succeed(t, ch.Tx())
	go func() {
		m := amqp.Publishing{Body: make([]byte, 100_000)}
		for ch.Publish("", "q", false, false, m) == nil {
		}
	}()
	r.expectDiagnosis("memory-alarm", "Vhost '/' uses the most", "of user 'guest' has", "in open transactions")
}
