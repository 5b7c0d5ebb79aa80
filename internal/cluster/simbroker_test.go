package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/datadir"
	"github.com/firemq/firemq/internal/cluster/replica"
	"github.com/firemq/firemq/internal/dataformat"
	"github.com/firemq/firemq/internal/private"
	"github.com/firemq/firemq/journal"
)

// TestSimulationOfBrokers runs a real broker on each leader, with a quorum queue, streams,
// transactions, compaction and protocol state. Nothing confirmed may be lost, and the cluster must
// serve again when the faults end. About half of the brokers deliver early. Their goroutines can
// vary a run, so a seed may need a few repetitions.
func TestSimulationOfBrokers(t *testing.T) {
	simulate(t, threeNodes, func(s *simulation) {
		w := &brokerRun{s: s, ledger: newLedger(s.rng)}
		w.format.Store(int64(dataformat.OfCluster(maxVersion)))
		s.history.sampling = 100
		if s.chance(4) { // a rolling upgrade that ends at some time
			s.history.copying = true
			w.format.Store(int64(dataformat.OfCluster(2)))
		}
		for range 80 {
			w.step()
		}
		w.retire()
		s.settle()
		w.verify()
	}, "promotion", "message", "transaction", "state", "ack", "early ack", "compaction",
		"failed commit", "failed pipeline", "cut", "power loss", "replace", "repair", "snapshot")
}

// brokerRun drives the simulation while it waits for a broker.
type brokerRun struct {
	s       *simulation
	commits chan proposal // of the current broker
	ledger  *ledger
	format  atomic.Int64

	leader *simNode
	lease  *lease
	broker *broker.Broker
	dir    *datadir.Dir
	client *simClient
	atomic bool // the broker started with a format in which transactions include streams

	beforeOpen func(*datadir.Dir) // may be nil
}

// await runs f, which uses the broker, and serves the broker's commits meanwhile.
func (w *brokerRun) await(f func() error) error {
	done, timeout := make(chan error, 1), time.After(time.Minute)
	go func() { done <- f() }()
	for {
		select {
		case err := <-done:
			return err
		case p := <-w.commits:
			w.commit(p)
		case <-timeout:
			w.s.must(errors.New("the broker hangs"))
		}
	}
}

// commit lets the cluster run until p, and the proposals that arrive meanwhile, have their outcomes.
func (w *brokerRun) commit(p proposal) {
	s, n := w.s, w.leader
	batch := []proposal{p}
	var results []outcome
	n.onOutcome = func(o outcome) { results = append(results, o) }
	proposed := 0
	for steps := 0; len(results) < len(batch) && p.lease.ctx.Err() == nil; steps++ {
		switch {
		case steps > 1000 && !s.calm: // as the watchdog does
			p.lease.cancel()
		case len(w.commits) > 0:
			batch = append(batch, <-w.commits)
		case proposed < len(batch) && n.working():
			op, err := replica.DecodeOp(batch[proposed].entry)
			s.must(err)
			if op.Kind == replica.Cut {
				s.events["cut"]++
			}
			proposed++
			s.propose(n, p.lease, s.history.encode(op, p.lease.term))
		case s.calm:
			s.round(func(*simNode) {})
		default:
			s.randomStep()
		}
	}
	n.onOutcome = nil
	for i, o := range results {
		batch[i].done <- o
	}
	if p.lease.ctx.Err() != nil {
		s.events["failed commit"]++
		if proposed > 1 {
			s.events["failed pipeline"]++
		}
	}
}

// promote starts a broker if a node has a lease, as the server does.
func (w *brokerRun) promote() error {
	i := slices.IndexFunc(w.s.nodes, func(n *simNode) bool {
		return n.working() && n.core.lease != nil && n.core.lease.ctx.Err() == nil
	})
	if i < 0 {
		return ErrNotLeader
	}
	n := w.s.nodes[i]
	l := n.core.lease
	w.leader, w.lease = n, l
	w.atomic = int(w.format.Load()) == dataformat.OfCluster(maxVersion)
	commits := make(chan proposal, 64)
	w.commits = commits
	files := replica.NewFS(n.core.disk.store, "/data", func(entry []byte) replica.Wait { return l.submit(commits, entry).wait })
	files.OpSize = w.ledger.opSize
	files.Format = func() int { return int(w.format.Load()) }
	files.Admit = func(used, size int64) error {
		if l.ctx.Err() != nil {
			return nil // the commit fails
		}
		return n.limit.Load().admit(used, size)
	}
	var recovery broker.Recovery
	w.dir = &datadir.Dir{FS: files, Path: "/data"}
	if w.beforeOpen != nil {
		w.beforeOpen(w.dir)
	}
	w.ledger.early = w.s.chance(2)
	err := w.await(func() (err error) {
		options := broker.Options{
			Codecs: simCodecs, OnFatal: func(error) { l.cancel() },
			OnStall: func(error) { l.cancel() }, // waiting for space would take real time
			OnReplayed: func(_ bool, damage []journal.Damage) (err error) {
				for _, d := range damage {
					err = errors.Join(err, (&Term{FS: files}).VerifyLocal(d.File))
				}
				return err
			},
		}
		private.Of(&options).SetDeliverEarly(w.ledger.early)
		w.broker, recovery, err = w.dir.Open(options)
		if err != nil {
			return err
		}
		files.Recovered()
		if w.client, err = newSimClient(l.ctx, w.broker); err != nil {
			return err
		}
		if w.atomic {
			if err := w.client.declareTable(); err != nil {
				return err
			}
		}
		return w.client.declare()
	})
	if w.broker != nil && len(recovery.Damaged) > 0 {
		w.s.must(fmt.Errorf("the broker reports a loss: %+v", recovery.Damaged))
	}
	if err != nil {
		w.retire()
		return err
	}
	w.s.events["promotion"]++
	return nil
}

func (w *brokerRun) saveDefinitions() error {
	snapshot := w.broker.Snapshot()
	if err := w.broker.Commit(&snapshot); err != nil {
		return err
	}
	if err := w.dir.Save(context.Background(), &snapshot); err != nil {
		return err
	}
	w.broker.Saved(&snapshot)
	return nil
}

// retire closes the broker, which is a clean stop if it still has its lease.
func (w *brokerRun) retire() {
	if w.broker != nil {
		w.await(func() error {
			w.client.close()
			w.broker.Hurry()
			return errors.Join(w.saveDefinitions(), w.broker.Close())
		})
	}
	if n := w.leader; n != nil && n.working() && n.core.lease == w.lease {
		n.core.revoke()
		n.core.handOver(w.s.reachable(n))
	}
	if w.lease != nil {
		w.lease.cancel()
	}
	w.leader, w.lease, w.broker, w.client = nil, nil, nil, nil
}

func (w *brokerRun) step() {
	s := w.s
	if s.chance(40) {
		w.format.Store(int64(dataformat.OfCluster(maxVersion)))
	}
	switch {
	case w.broker == nil:
		for range 100 {
			s.randomStep()
		}
		w.promote()
	case w.lease.ctx.Err() != nil || s.chance(30):
		w.retire()
	case s.chance(20):
		w.await(w.saveDefinitions)
	default:
		event, request := w.ledger.randomRequest(w.client, w.atomic)
		if w.await(request) == nil {
			s.events[event]++
		}
	}
}

// verify compares what a new leader has with the ledger.
func (w *brokerRun) verify() {
	var err error
	for range 100 {
		w.s.round(func(n *simNode) {
			w.s.checkpoint(n)
			// Only some ticks read the free space, and a stale value from when the disk was full
			// would end the lease.
			n.limit.Store(newCapacity(n.core.applied.Membership, w.s.reachable(n), simUnit))
		})
		if err = w.promote(); err == nil {
			defer w.retire()
			w.s.must(w.await(func() error { return w.ledger.verify(w.client) }))
			return
		}
	}
	w.s.must(fmt.Errorf("no broker starts: %w", err))
}
