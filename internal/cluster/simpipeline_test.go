package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/firemq/firemq/internal/cluster/replica"
	"github.com/firemq/firemq/internal/vfs"
)

// TestSimulationOfPipelines writes files through replica.FS, and injects each fault while several
// appends are in flight. A file must be a prefix of what was written, and have all that was synced.
func TestSimulationOfPipelines(t *testing.T) {
	simulate(t, threeNodes, func(s *simulation) {
		s.history.sampling = 100
		s.spared = ^uint64(0) // the network still drops and reorders messages
		for _, name := range slices.Sorted(maps.Keys(pipelineFaults)) {
			// A random event can end the lease before the fault has its effect.
			for attempt := 0; !newPipelineRun(s, name).run(); attempt++ {
				if attempt == 20 {
					s.must(fmt.Errorf("%s: never with several appends in flight", name))
				}
			}
		}
	}, "refused", "partly committed")
}

const severalAppends = 3

// pipelineFault is injected on the leader n. struck reports that it has taken effect.
type pipelineFault struct {
	inject func(s *simulation, n *simNode)
	struck func(n *simNode) bool
}

func hasNoLease(n *simNode) bool { return n.running && n.core.lease == nil }
func isDown(n *simNode) bool     { return !n.running }

var pipelineFaults = map[string]pipelineFault{
	"partition":         {(*simulation).isolate, hasNoLease},
	"dropped proposals": {func(s *simulation, n *simNode) { n.core.handOver(s.reachable(n)) }, hasNoLease},
	"leader's power":    {func(s *simulation, n *simNode) { n.fuse = 1 + s.rng.IntN(8) }, isDown},
	"all power": {func(s *simulation, _ *simNode) {
		for _, n := range s.nodes {
			s.survives(n, errPower)
		}
	}, isDown},
	"full disks": {func(s *simulation, _ *simNode) {
		for _, n := range s.nodes {
			n.filler = n.free() - s.rng.Int64N(simUnit)
		}
	}, func(n *simNode) bool { return n.stalled }},
}

// pipelineRun writes one file. The cluster runs while the writer waits, so a seed fixes the run.
type pipelineRun struct {
	pipelineFault
	s      *simulation
	leader *simNode
	lease  *lease
	queue  chan proposal

	fuse int  // steps with several appends in flight until the fault
	hit  bool // the fault has struck with several appends in flight
}

func newPipelineRun(s *simulation, fault string) *pipelineRun {
	w := &pipelineRun{pipelineFault: pipelineFaults[fault], s: s, queue: make(chan proposal, 64), fuse: 1 + s.rng.IntN(40)}
	w.awaitLease()
	return w
}

// awaitLease ends the faults, and finds a leader that has applied all that can still commit.
func (w *pipelineRun) awaitLease() {
	w.s.settle()
	for range 1000 {
		w.s.round(w.s.checkpoint)
		for _, n := range w.s.nodes {
			if n.working() && n.core.lease != nil && int(n.core.applied.Index) == len(w.s.history.entries)-1 {
				w.leader, w.lease = n, n.core.lease
				return
			}
		}
	}
	w.s.must(errors.New("no node gets a lease"))
}

func (w *pipelineRun) propose(entry []byte) replica.Wait {
	op, err := replica.DecodeOp(entry)
	w.s.must(err)
	w.s.history.encode(op, w.lease.term)
	if w.lease.ctx.Err() != nil {
		return proposal{lease: w.lease}.wait
	}
	p := w.lease.submit(w.queue, entry)
	return func() (uint64, error) {
		for steps := 0; len(p.done) == 0 && w.lease.ctx.Err() == nil; steps++ {
			w.step()
			if steps > 1000 { // as the watchdog does
				w.lease.cancel()
			}
		}
		if len(p.done) == 0 {
			return 0, ErrNotLeader
		}
		o := <-p.done // p.wait would choose at random if the lease has ended too
		return o.index, o.err
	}
}

func (w *pipelineRun) step() {
	s, n := w.s, w.leader
	several := len(n.core.pending) >= severalAppends
	if several {
		w.fuse--
	}
	switch {
	case several && w.fuse == 0:
		w.inject(s, n)
	case n.stalled && s.chance(50): // the write continues, and is refused until the next report
		n.limit.Store(newCapacity(n.core.applied.Membership, map[string]report{n.name: {ID: n.id, Space: s.report(n).Space}}, simUnit))
		s.endFaults()
		s.calm = false
	case len(w.queue) > 0 && n.working() && s.chance(3):
		n.core.proposeQueued(<-w.queue, w.queue)
		s.process(n)
	default:
		s.randomStep()
	}
	w.hit = w.hit || several && w.fuse <= 0 && w.struck(n)
}

// write returns how many bytes a Sync has confirmed.
func (w *pipelineRun) write(name string, content []byte) (synced int) {
	s := w.s
	store := w.leader.core.disk.store
	files := replica.NewFS(store, "/", w.propose)
	files.OpSize = simUnit / 4
	written := 0
	files.Admit = func(used, size int64) error {
		applied, _ := store.Lookup(name)
		if used < store.Used()+int64(written)-applied.Size+size {
			s.must(errors.New("admission omits appends in flight"))
		}
		return w.leader.limit.Load().admit(used, size)
	}
	f, err := files.Create("/" + name)
	for err == nil && written < len(content) && w.lease.ctx.Err() == nil {
		var n int
		n, err = f.WriteAt(content[written:min(len(content), written+1+s.rng.IntN(2*simUnit))], int64(written))
		written += n
		if vfs.Full(err) {
			s.events["refused"]++
			err = nil
			w.step()
		} else if s.chance(6) && f.Sync() == nil {
			synced = written
		}
	}
	if f.Close() == nil {
		synced = written
	}
	if files.Used() != store.Used() {
		s.must(errors.New("a closed file still holds admitted space"))
	}
	return synced
}

// run reports whether the fault has struck with several appends in flight.
func (w *pipelineRun) run() bool {
	s := w.s
	name := fmt.Sprint("file", len(s.history.proposed))
	content := make([]byte, 12*simUnit)
	for i := range content {
		content[i] = byte(s.rng.Uint32())
	}
	s.calm = false
	synced := w.write(name, content)
	w.awaitLease() // settle compares the files of all nodes with the history
	stored := s.history.files[len(s.history.files)-1][name].content
	if len(stored) < synced || !bytes.HasPrefix(content, stored) {
		s.must(fmt.Errorf("%s has %d bytes after %d were synced, or has a hole", name, len(stored), synced))
	}
	if len(stored) > synced {
		s.events["partly committed"]++
	}
	return w.hit
}
