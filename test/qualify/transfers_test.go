//go:build linux

package qualify

import (
	"fmt"
	"strings"

	"github.com/firemq/firemq/test/internal/brokertest"
)

// transferMessages moves or imports an archive into a short queue, whose dead-letter queue may be
// too short for the rest. Status 0 must mean that all have arrived, and the guard must lose none.
func (r *round) transferMessages() {
	r.releaseDisks() // an alarm would block the filling
	a := &archive{tenant: r.archival, queue: r.newName("source")}
	length := a.fill(pick(r.campaign, 1, 4, 16) << 20)
	to, dead := r.newName("destination"), r.newName("overflow")
	overflow := pick(r.campaign, length/4, length)
	a.declare(dead, arguments{"x-max-length": overflow})
	a.declare(to, deadLettersTo(dead, arguments{"x-max-length": length / 2}))
	arrived := func() int { return a.lengthOf(to) + a.lengthOf(dead) }

	var result brokertest.Result
	if r.uses("imports") {
		result = a.importInto(to)
	} else {
		result = a.run("move", a.queue, to, "--all")
		r.await("report: the move has kept each message in one queue", func() error {
			return expectCount(a.length()+arrived(), length)
		})
	}
	r.note("  %d messages: status %d: %s", length, result.Code, strings.TrimSpace(result.Stdout+result.Stderr))
	if (result.Code == 0) != (overflow == length) {
		r.Errorf("report: a transfer into room for %d of %d messages has the status %d", length/2+overflow, length, result.Code)
	}
	if result.Code == 0 {
		r.await("report: all messages of a successful transfer have arrived", func() error { return expectCount(arrived(), length) })
	}
	var readers []reader
	for _, queue := range []string{a.queue, to, dead} {
		if lost := a.countSelected(queue); lost > 0 {
			r.Errorf("loss: a guarded transfer has dropped %d messages of %s", lost, queue)
		}
		readers = append(readers, reader{a.sink, consumeAMQP(queue, a.sink)})
	}
	r.load.readAll(nil, a.nodes, readers)
	for _, queue := range []string{a.queue, to, dead} {
		r.healthy().call("DELETE", a.path("queues", queue), nil)
	}
}

// importInto exports the archive, which keeps its messages, and publishes them to another queue.
func (a *archive) importInto(queue string) brokertest.Result {
	entry, scheme := pick(a.campaign, a.nodes...), pick(a.campaign, "fire", "amqp")
	export := brokertest.Run(a, "", nil, "sub", a.queue, "--peek", "--json", "--url", entry.url("fire", "fire"))
	if export.Code != 0 {
		a.Fatalf("the export has the status %d: %s", export.Code, export.Stderr)
	}
	return brokertest.Run(a, export.Stdout, nil, "pub", "--json", "--queue", queue, "--url", entry.url(scheme, scheme))
}

func expectCount(got, want int) error {
	if got != want {
		return fmt.Errorf("the queues have %d of %d messages", got, want)
	}
	return nil
}
