package quota

import (
	"fmt"
	"log/slog"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/firemq/firemq/internal/seeded"
)

// This simulation runs pipelines of workers on a fake clock. test/quota runs such pipelines on real brokers.

const (
	simulationStep = 10 * time.Millisecond
	// A worker needs room for its messages beside those of up to 12 floods.
	largestMessage = minReserve / 40
)

type modelQueue struct {
	name               string
	ready              []int64
	bytes              int64
	unacked, consumers int
	meter              *Meter
}

func (q *modelQueue) report(set func(*Meter, int64)) {
	q.meter.SetQueue(q.unacked > 0 || q.consumers > 0 && len(q.ready) > 0, 0)
	set(q.meter, q.bytes)
}

// modelConn repeats a message until it is stored, as the driver and the disk gate do.
type modelConn struct {
	testConn
	routed bool
}

func (c *modelConn) send(q *modelQueue, size int64) bool {
	if !c.routed {
		if !c.Admit() {
			return false
		}
		c.Published(1, size)
	}
	c.RoutedTo(q.meter, size, 1)
	c.routed = !c.AdmitTo(q.meter, true)
	if c.routed {
		return false
	}
	q.ready = append(q.ready, size)
	q.bytes += size
	if c.UsedReserve() {
		q.report((*Meter).Set)
	} else {
		q.report((*Meter).SetAdmitted)
	}
	c.EndTurn()
	return true
}

// modelSource publishes jobs, or floods a queue without consumers.
type modelSource struct {
	to         *modelQueue
	size       int64
	left       int
	interval   int // steps between its bursts
	reconnects bool
	conn       *modelConn
}

// modelWorker announces itself, and then stores a part of each job before it acknowledges that.
type modelWorker struct {
	from, to         *modelQueue
	percent          int64
	outputs, steps   int // for each job
	prefetch, perAck int
	ackSteps         int // between its last publish and its ack
	twoConnections   bool

	consumer, publisher *modelConn
	announced           bool
	jobs                []int64
	done, age, sent     int // finished jobs, and the progress of the next one
}

type pipelineModel struct {
	t       *testing.T
	limit   int64
	owner   *Owner
	queues  []*modelQueue
	status  *modelQueue
	sources []*modelSource
	workers []*modelWorker
	conns   map[*modelConn]bool
}

func (m *pipelineModel) connect() *modelConn {
	c := new(modelConn)
	c.Open(c, m.owner, NewOwner("user", nil), false)
	c.Refresh()
	m.conns[c] = true
	return c
}

func (m *pipelineModel) disconnect(c *modelConn) {
	c.Close()
	delete(m.conns, c)
}

func (m *pipelineModel) queue(name string) *modelQueue {
	q := &modelQueue{name: name}
	m.queues = append(m.queues, q)
	return q
}

func newPipelineModel(t *testing.T, r *rand.Rand) *pipelineModel {
	m := &pipelineModel{t: t, limit: 1<<20 + r.Int64N(1<<(20+r.IntN(6))), conns: map[*modelConn]bool{}}
	m.status = m.queue("status")
	addSources := func(to *modelQueue, size int64, count int) {
		for range count {
			left := int(3 * m.limit / size / int64(count))
			m.sources = append(m.sources, &modelSource{to: to, size: size, left: left, interval: 1 + r.IntN(3), reconnects: r.IntN(4) == 0})
		}
	}
	for i := range 1 + r.IntN(2) {
		from := m.queue(fmt.Sprint("jobs", i))
		addSources(from, 10_000+r.Int64N(largestMessage-10_000), 1+r.IntN(4))
		for stage := range 1 + r.IntN(3) {
			w := modelWorker{
				from: from, to: m.queue(fmt.Sprint("results", i, stage)), percent: 1 + r.Int64N(90), outputs: 1 + r.IntN(2),
				steps: 1 << r.IntN(6), prefetch: 1 + r.IntN(8), ackSteps: r.IntN(3), twoConnections: r.IntN(4) > 0,
			}
			w.perAck = 1 + r.IntN(min(w.prefetch, 2))
			for range 1 + r.IntN(3) {
				m.workers = append(m.workers, new(w))
			}
			from = w.to
		}
	}
	if r.IntN(2) == 0 {
		addSources(m.queue("unread"), 1000+r.Int64N(largestMessage-1000), 1+r.IntN(4))
	}
	return m
}

// restart also serves as the first start.
func (m *pipelineModel) restart() {
	m.stop()
	for _, w := range m.workers {
		w.from.ready = append(w.jobs, w.from.ready...)
		w.consumer, w.jobs, w.announced = nil, nil, false
		w.done, w.age, w.sent = 0, 0, 0
	}
	m.owner = NewOwner("team", slog.New(slog.DiscardHandler))
	m.owner.Configure(map[string]int{MaxBytes: int(m.limit)}, func(newMeter func(string) *Meter) {
		for _, q := range m.queues {
			q.meter, q.unacked, q.consumers = newMeter(q.name), 0, 0
			q.report((*Meter).SetAdmitted)
		}
	})
	m.owner.Resume()
	for _, s := range m.sources {
		s.conn = m.connect()
	}
}

func (m *pipelineModel) stop() {
	for c := range m.conns {
		m.disconnect(c)
	}
}

func (m *pipelineModel) produce(s *modelSource) {
	for burst := 0; burst < 4 && s.left > 0 && s.conn.send(s.to, s.size); burst++ {
		s.left--
		if s.reconnects {
			m.disconnect(s.conn)
			s.conn = m.connect()
		}
	}
}

// work reports whether the worker has acknowledged a job.
func (m *pipelineModel) work(w *modelWorker) bool {
	if w.consumer == nil {
		w.consumer = m.connect()
		w.publisher = w.consumer
		if w.twoConnections {
			w.publisher = m.connect()
		}
	}
	if !w.announced {
		if w.announced = w.publisher.send(m.status, 200); !w.announced {
			return false
		}
		w.from.consumers++
	}
	for len(w.jobs) < w.prefetch && len(w.from.ready) > 0 {
		w.jobs = append(w.jobs, w.from.ready[0])
		w.from.ready = w.from.ready[1:]
		w.from.unacked++
		w.consumer.received.Store(true)
		w.consumer.unacked.Store(true)
		w.from.report((*Meter).Set)
	}
	if w.age++; w.done == len(w.jobs) || w.age < w.steps {
		return false
	}
	for ; w.sent < w.outputs; w.sent++ {
		if !w.publisher.send(w.to, w.jobs[w.done]*w.percent/100/int64(w.outputs)) {
			return false
		}
		w.age = w.steps
	}
	if w.age < w.steps+w.ackSteps {
		return false
	}
	w.done, w.age, w.sent = w.done+1, 0, 0
	if w.done < min(w.perAck, len(w.jobs)) {
		return false
	}
	for ; w.done > 0; w.done-- {
		w.from.bytes -= w.jobs[0]
		w.from.unacked--
		w.jobs = w.jobs[1:]
	}
	w.consumer.unacked.Store(len(w.jobs) > 0)
	w.consumer.Acked()
	w.from.report((*Meter).Set)
	return true
}

func (m *pipelineModel) drained() bool {
	for _, w := range m.workers {
		if w.from.bytes > 0 {
			return false
		}
	}
	return true
}

func (m *pipelineModel) describe() string {
	s := m.owner.current().whole
	text := fmt.Sprintf("limit %d, used %d, drawn %d", m.limit, s.used.Load(), s.drawn.Load())
	for _, w := range m.workers {
		l := &w.publisher.loan
		text += fmt.Sprintf("\n%s (%d bytes) -> %d%%: announced %v, jobs %v, two connections %v, debt %d of %d, %d failures",
			w.from.name, w.from.bytes, w.percent, w.announced, w.jobs, w.twoConnections, l.debt, l.limit, l.failures)
	}
	for _, source := range m.sources {
		text += fmt.Sprintf("\nsource to %s: size %d, reconnects %v, debt %d", source.to.name, source.size, source.reconnects, source.conn.loan.debt)
	}
	return text
}

func TestSimulationOfPipelines(t *testing.T) { seeded.Each(t, 20, 300, simulatePipelines) }

// With these seeds, a later stage publishes between the publish and the ack of a worker.
func TestSimulationOfInterleavedStages(t *testing.T) {
	for _, seed := range []uint64{1182, 3528887772} {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) { simulatePipelines(t, seed) })
	}
}

// With these seeds, floods take the shared part of the reserve after a restart, and a worker
// needs several large messages for its first ack.
func TestSimulationOfLargeResultsAfterARestart(t *testing.T) {
	for _, seed := range []uint64{2324, 11689, 15906} {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) { simulatePipelines(t, seed) })
	}
}

func simulatePipelines(t *testing.T, seed uint64) {
	synctest.Test(t, func(t *testing.T) {
		const patience = int(2 * time.Minute / simulationStep)
		r := rand.New(rand.NewPCG(seed, 0))
		m := newPipelineModel(t, r)
		defer m.stop()
		m.restart()
		workersStart, restarts := r.IntN(2)*r.IntN(500), r.IntN(4)
		for step, lastAck := 0, 0; step <= workersStart+500 || !m.drained(); step++ {
			if restarts > 0 && r.IntN(500) == 0 {
				restarts--
				m.restart()
			}
			for _, i := range r.Perm(len(m.sources) + len(m.workers)) {
				if i < len(m.sources) && step%m.sources[i].interval == 0 {
					m.produce(m.sources[i])
				} else if i >= len(m.sources) && step >= workersStart && m.work(m.workers[i-len(m.sources)]) {
					lastAck = step
				}
			}
			time.Sleep(simulationStep)
			synctest.Wait()
			if used := m.owner.current().whole.used.Load(); used > m.limit+Reserve(m.limit)+2*largestMessage {
				t.Fatalf("the vhost exceeds its reserve: %s", m.describe())
			}
			if step-lastAck > patience {
				t.Fatalf("the workers have stopped: %s", m.describe())
			}
		}
	})
}

func TestWorkerStartsAmongManySmallPublishers(t *testing.T) {
	for _, stuckConsumer := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			const devices, minute = 200, int(time.Minute / simulationStep)
			m := &pipelineModel{t: t, limit: 3 << 20, conns: map[*modelConn]bool{}}
			defer m.stop()
			m.status = m.queue("status")
			jobs := m.queue("jobs")
			jobs.ready, jobs.bytes = slices.Repeat([]int64{50_000}, 100), 100*50_000
			for i := range devices {
				m.sources = append(m.sources, &modelSource{to: m.queue(fmt.Sprint(i)), size: 300, left: math.MaxInt})
			}
			worker := &modelWorker{from: jobs, to: m.queue("results"), percent: 2, outputs: 1, prefetch: 1, perAck: 1, twoConnections: true}
			m.workers = append(m.workers, worker)
			m.restart()
			if stuckConsumer {
				m.status.unacked++
				m.status.report((*Meter).Set)
			}
			for step := 0; !m.drained(); step++ {
				for i := step % 20; i < devices; i += 20 {
					m.produce(m.sources[i])
				}
				if step > 3*minute {
					m.work(worker)
				}
				if step > 5*minute {
					t.Fatalf("the worker has stopped: %.300s", m.describe())
				}
				time.Sleep(simulationStep)
				synctest.Wait()
			}
		})
	}
}

func TestFloodGetsNothingWhileTheVHostShrinks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &pipelineModel{t: t, limit: 3 << 20, conns: map[*modelConn]bool{}}
		defer m.stop()
		m.status = m.queue("status")
		jobs := m.queue("jobs")
		jobs.ready, jobs.bytes = slices.Repeat([]int64{50_000}, 200), 200*50_000
		flood := &modelSource{to: jobs, size: 1000, left: 1}
		worker := &modelWorker{from: jobs, to: m.queue("results"), percent: 1, outputs: 1, steps: 10, prefetch: 1, perAck: 1}
		m.sources, m.workers = append(m.sources, flood), append(m.workers, worker)
		m.restart()
		for jobs.bytes > m.limit {
			m.produce(flood)
			if flood.left == 0 {
				t.Fatalf("the flood has added a message: %s", m.describe())
			}
			m.work(worker)
			time.Sleep(simulationStep)
			synctest.Wait()
		}
	})
}

// Each job looks like a stall, in which a flood can get a loan as the last resort.
func TestSlowWorkerContinuesAmongManyFloods(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const floods, jobTime = 40, int(10 * time.Second / simulationStep)
		m := &pipelineModel{t: t, limit: 2 << 20, conns: map[*modelConn]bool{}}
		defer m.stop()
		m.status = m.queue("status")
		jobs, unread := m.queue("jobs"), m.queue("unread")
		jobs.ready, jobs.bytes = slices.Repeat([]int64{50_000}, 60), 60*50_000
		for range floods {
			m.sources = append(m.sources, &modelSource{to: unread, size: 50_000, left: math.MaxInt})
		}
		worker := &modelWorker{
			from: jobs, to: m.queue("results"), percent: 90, outputs: 1, steps: jobTime, prefetch: 3, perAck: 3, twoConnections: true,
		}
		m.workers = append(m.workers, worker)
		m.restart()
		for step, lastAck := 0, 0; !m.drained(); step++ {
			if m.work(worker) {
				lastAck = step
			}
			if lastAck > 0 { // the worker has repaid a loan
				m.produce(m.sources[step%floods])
			}
			if step-lastAck > 30*jobTime {
				t.Fatalf("the worker has stopped: %.300s", m.describe())
			}
			time.Sleep(simulationStep)
			synctest.Wait()
		}
	})
}
