package quota

import (
	"cmp"
	"fmt"
	"strings"
	"testing"

	"github.com/go-stomp/stomp/v3"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/quota"
)

// openTransaction belongs to a connection of its own.
type openTransaction struct {
	// send returns when the broker has read the message, or has closed the connection.
	send             publisher
	commit, rollback func() error
}

var transactional = map[string]func(r rig, to string) openTransaction{
	"AMQP 0-9-1": func(r rig, to string) openTransaction { return r.amqpTransaction("", to) },
	"STOMP": func(r rig, to string) openTransaction {
		conn := must.Get(stomp.Connect(r.socket("stomp"), stomp.ConnOpt.Login("guest", "guest"), stomp.ConnOpt.Host("/")))(r.t)
		tx := conn.Begin()
		return openTransaction{
			send: func(body []byte) error {
				err := tx.Send("/topic/"+to, "text/plain", body)
				return cmp.Or(err, conn.Begin().AbortWithReceipt())
			},
			commit: tx.CommitWithReceipt, rollback: tx.AbortWithReceipt,
		}
	},
}

func (r rig) amqpTransaction(vhost, to string) openTransaction {
	conn, _ := r.dial(vhost)
	closed := conn.NotifyClose(make(chan *amqp.Error, 1))
	ch := must.Get(conn.Channel())(r.t)
	must.Succeed(r.t, ch.Tx())
	explain := func(err error) error {
		if err == nil {
			return nil
		}
		return must.Receive(r.t, closed)
	}
	return openTransaction{
		send: func(body []byte) error {
			err := ch.Publish("", to, false, false, amqp.Publishing{Body: body})
			return explain(cmp.Or(err, ch.Tx())) // a repeated tx.select only responds
		},
		commit: func() error { return explain(ch.TxCommit()) }, rollback: ch.TxRollback,
	}
}

// fill sends messages of 100 kB up to a total size.
func (tx openTransaction) fill(size int) error {
	body := make([]byte, 100_000)
	for range size / len(body) {
		if err := tx.send(body); err != nil {
			return err
		}
	}
	return nil
}

func (r rig) expectError(err error, text string) {
	r.t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		r.t.Fatalf("got the error %v, want %q", err, text)
	}
}

func (r rig) expectStored(least, most int64) {
	r.t.Helper()
	if stored := r.usage().Stored; stored < least || stored > most {
		r.t.Fatalf("the vhost stores %d bytes, want %d to %d", stored, least, most)
	}
}

func (r rig) expectDiagnosis(texts ...string) {
	r.t.Helper()
	must.Eventually(r.t, fmt.Sprint("a finding with ", texts), func() bool {
		_, report := r.API.Request("GET", "/api/health/report", nil)
		for _, text := range texts {
			if !strings.Contains(report, text) {
				return false
			}
		}
		return true
	})
}

// expectNeighbourWorks checks that another vhost can publish, commit and consume.
func (r rig) expectNeighbourWorks() {
	r.t.Helper()
	var nodes []struct {
		Alarm bool `json:"mem_alarm"`
	}
	r.API.Get(r.t, "/api/nodes", &nodes)
	if nodes[0].Alarm {
		r.t.Fatal("the memory alarm is active")
	}
	tx := r.amqpTransaction("payments", "invoices")
	must.Succeed(r.t, tx.fill(100_000))
	must.Succeed(r.t, tx.commit())
	conn, ch := r.dial("payments")
	defer conn.Close()
	must.Receive(r.t, must.Get(ch.Consume("invoices", "", true, false, false, false, nil))(r.t))
}

func TestOpenTransactionCountsForItsVHost(t *testing.T) {
	r := start(t, 1)
	for name, begin := range transactional {
		r.run(t, name, func(r rig) {
			r.declare("q", nil)
			tx := begin(r, "q")
			must.Succeed(r.t, tx.fill(limit))
			r.expectStored(limit, limit+limit/100)

			r.setLimit("max-bytes", limit)
			waiting := startFlood(r.amqpPublisher("q"), bodySize)
			r.awaitBlocked(1)
			r.expectDiagnosis("of user 'guest' has", "in open transactions", "ctl close-connection")
			waiting.stopping.Store(true)
			must.Succeed(r.t, tx.rollback())
			must.Succeed(r.t, must.Receive(r.t, waiting.done))
			if text := r.API.Call(r.t, "GET", "/api/usage/%2F", nil); strings.Contains(text, "uncommitted") {
				r.t.Fatal(text)
			}
		})
	}
}

func TestOpenTransactionsDoNotWaitForEachOther(t *testing.T) {
	r := start(t, 1)
	for name, begin := range transactional {
		r.run(t, name, func(r rig) {
			r.declare("q", nil)
			r.setLimit("max-bytes", limit)
			must.Succeed(r.t, r.amqpPublisher("q")(make([]byte, limit*3/4)))
			first, second := begin(r, "q"), begin(r, "q")
			must.Succeed(r.t, first.fill(100_000))
			must.Succeed(r.t, second.fill(limit/2))
			must.Succeed(r.t, first.fill(limit/4))
			must.Succeed(r.t, first.rollback())
			must.Succeed(r.t, second.commit())
			r.expectStored(limit*5/4, limit*5/4+limit/100)
		})
	}
}

// An open transaction must not let the connection's other channels pass the limit.
func TestOpenTransactionExemptsNoOtherChannel(t *testing.T) {
	r := start(t, 1)
	r.declare("q", nil)
	r.setLimit("max-bytes", limit)
	conn, ch := r.dial("")
	tx := must.Get(conn.Channel())(t)
	must.Succeed(t, tx.Tx())
	must.Succeed(t, tx.Publish("", "q", false, false, amqp.Publishing{}))
	f := startFlood(confirmed(ch, "", "q", nil), bodySize)
	r.awaitBlocked(1)
	r.expectContained(1, bodySize)
	r.finish("max-bytes", f)
}

func TestTransactionThatCannotFitIsRolledBack(t *testing.T) {
	r := start(t, 1, "--memory-limit", "128MiB")
	for name, begin := range transactional {
		for maxBytes, reason := range map[int]string{
			3_000_000: "would exceed its limit max-bytes",
			20 << 20:  "would exceed their share of memory",
			1 << 40:   "would exceed their share of memory",
		} {
			r.run(t, fmt.Sprint(name, " ", maxBytes), func(r rig) {
				r.declare("q", nil)
				r.setLimit("max-bytes", maxBytes)
				err := begin(r, "q").fill(40_000_000)
				if name == "STOMP" { // the library can report only the closed connection
					reason = ""
				}
				r.expectError(err, reason)
				must.Eventually(r.t, "the rollback", func() bool { return r.usage().Stored == 0 })
				r.expectNeighbourWorks()
			})
		}
	}
}

func TestLargestTransactionIsRefused(t *testing.T) {
	r := start(t, 1, "--memory-limit", "128MiB")
	r.run(t, "of the vhost", func(r rig) {
		r.declare("q", nil)
		r.setLimit("max-bytes", 3_000_000)
		leak, next := r.amqpTransaction("", "q"), r.amqpTransaction("", "q")
		must.Succeed(r.t, leak.fill(2_500_000))
		must.Succeed(r.t, next.fill(1_000_000))
		must.Succeed(r.t, next.commit())
		must.Eventually(r.t, "the rollback", func() bool { return r.usage().Stored < 2_000_000 })
		r.expectError(leak.commit(), "transaction rolled back")
	})
	r.run(t, "of the broker", func(r rig) {
		r.declare("q", nil)
		leak := r.amqpTransaction("", "q")
		must.Succeed(r.t, leak.fill(35_000_000))
		r.expectNeighbourWorks()
		must.Eventually(r.t, "the rollback", func() bool { return r.usage().Stored == 0 })
		r.expectError(leak.commit(), "unfinished messages of all connections")
	})
}

func TestTransactionInAFullVHostLeavesTheReserveToWorkers(t *testing.T) {
	const maxBytes = 20 << 20
	r := start(t, 1)
	for name, begin := range transactional {
		r.run(t, name, func(r rig) {
			for _, queue := range []string{"jobs", "results", "other"} {
				r.declare(queue, nil)
			}
			submit := r.amqpPublisher("jobs")
			for range 2 * maxBytes / 100_000 {
				must.Succeed(r.t, submit(make([]byte, 100_000)))
			}
			r.setLimit("max-bytes", maxBytes)
			before, tx, committed := r.usage().Stored, begin(r, "other"), make(chan error, 1)
			go func() { committed <- cmp.Or(tx.fill(5_000_000), tx.commit()) }()
			r.awaitBlocked(1)
			r.expectStored(before, before+quota.Reserve(maxBytes)*3/4)
			_, ch := r.dial("")
			result := confirmed(ch, "", "results", nil)
			r.amqpWorker(ch, func([]byte) error { return result(nil) })
			must.Succeed(r.t, must.Receive(r.t, committed))
			must.Eventually(r.t, "all results", func() bool { return r.length("results") == 2*maxBytes/100_000 })
		})
	}
}
