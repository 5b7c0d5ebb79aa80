//go:build linux

package qualify

import (
	"errors"
	"fmt"
	"slices"

	"github.com/firemq/firemq/internal/must"
)

// awaitConfirms waits until the cluster confirms new messages through any node.
func (c *campaign) awaitConfirms() {
	c.Helper()
	c.load.awaitProgress("the cluster confirms messages", c.load.pinned...)
	c.note("  confirms continue")
}

// awaitProgress waits for more confirms than the sources can have in flight.
func (w *workload) awaitProgress(what string, sources ...*source) {
	w.c.Helper()
	goal := confirmed(sources...) + batchSize*len(sources)
	w.c.await(what, func() error {
		if confirmed(sources...) <= goal {
			return errors.New("no service")
		}
		return nil
	})
}

// checkService waits until every publisher gets new confirms, and every consumer has all messages
// that were confirmed by then. It thus also attributes a loss to the latest faults.
func (c *campaign) checkService() {
	c.Helper()
	w := c.load
	sources := slices.Clone(w.active)
	for i, host := range c.hosts {
		if host.up {
			sources = append(sources, w.pinned[i])
		}
	}
	goals := map[*source]int{}
	for _, s := range sources {
		goals[s] = confirmed(s) + batchSize
	}
	c.await("every publisher gets confirms", func() (err error) {
		for s, goal := range goals {
			if confirmed(s) <= goal {
				err = errors.Join(err, errors.New("no service for "+s.name))
			}
		}
		return err
	})
	c.note("all publishers get confirms")
	w.readAll(w.mark(), c.hosts, []reader{{w.backlog, consumeAMQP("backlog", w.backlog)}}, w.live...)
	c.note("all consumers have caught up")
}

// readAll runs the readers until they and the other sinks have all messages from before the mark.
func (w *workload) readAll(before mark, nodes []*node, readers []reader, sinks ...*sink) {
	w.c.Helper()
	running := w.newClients()
	defer running.cancel()
	sinks = slices.Clone(sinks)
	for _, r := range readers {
		running.run(r.name, nodes, r.client)
		sinks = append(sinks, r.sink)
	}
	w.c.await("all messages have arrived", func() (err error) {
		for _, s := range sinks {
			err = errors.Join(err, s.missing(before))
		}
		return err
	})
	running.stop(w.c)
	must.Succeed(w.c, w.err())
}

// audit stops the publishers, and reads all that the cluster has stored once more from its start.
func (w *workload) audit() {
	w.c.note("audit")
	w.publishers.stop(w.c)
	prices := w.newSink("compacted topic prices", latestValue, w.prices)
	retained := w.newSink("retained messages", latestValue, w.retained)
	readers := append(w.streamReaders("stored"),
		reader{w.backlog, consumeAMQP("backlog", w.backlog)},
		reader{prices, readKafka("prices", 0, "prices", prices)},
		reader{retained, readRetained(retained)})
	w.readAll(nil, w.c.hosts, readers, w.live...)

	leader := w.c.healthy()
	w.c.await("compaction has left one message per key", func() error {
		var stream struct{ Messages int }
		err := leader.api().TryGet("/api/queues/%2F/prices", &stream)
		if err == nil && stream.Messages != keyCount {
			return fmt.Errorf("the stream has %d messages", stream.Messages)
		}
		return err
	})
	for _, h := range w.churns {
		w.c.await("the objects match the acknowledged requests", func() error { return h.check(leader) })
	}
}

// auditBackup reads the restored broker. splitAt is nil unless it was recovered from a node's log.
func (w *workload) auditBackup(before, splitAt mark) {
	backlog := w.backlog.fork("restored backlog")
	readers := append(w.streamReaders("restored"), reader{backlog, consumeAMQP("backlog", backlog)})
	for _, r := range readers {
		r.sink.splitAt = splitAt
	}
	w.readAll(before, []*node{w.c.restored}, readers)
}
