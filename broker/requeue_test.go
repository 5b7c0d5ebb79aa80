package broker

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/dataformat"
	"github.com/firemq/firemq/internal/seeded"
)

func retryAfter(kind string, ms int64, more ...table.Field) []table.Field {
	return append(more, word("x-delayed-retry-type", kind), number("x-delayed-retry-min", ms))
}

func (n *testNode) view(queue string) QueueView {
	n.t.Helper()
	q, e := n.readable(queue)
	n.ok(e)
	return q.View()
}

func (n *testNode) rejectHead(queue string) {
	_, tag, _ := n.fetch(queue)
	n.ok(n.ch.Reject(tag, true))
	n.end()
}

func (n *testNode) returnHead(queue string) { n.nackHead(queue, true) }

// awaitRetry lets the only retry of a queue become due, and returns how many ms that took.
func (n *testNode) awaitRetry(queue string) int64 {
	n.t.Helper()
	v := n.view(queue)
	if v.Retries == 0 {
		return 0
	}
	wait := v.NextDue - n.clock.Load()
	n.elapse(wait - 1)
	n.expectCounts(queue, v.Ready, 1)
	n.elapse(1)
	n.expectCounts(queue, v.Ready+1, 0)
	return wait
}

func (n *testNode) expectCounts(queue string, ready, retries int) {
	n.t.Helper()
	if v := n.view(queue); v.Ready != ready || v.Retries != retries {
		n.t.Fatalf("queue %s has %d ready messages and %d retries, want %d and %d", queue, v.Ready, v.Retries, ready, retries)
	}
}

// retryDelays requeues a new message three times.
func (n *testNode) retryDelays(queue string, requeue func(string)) (delays []int64) {
	n.t.Helper()
	n.put(queue, "m")
	for range 3 {
		requeue(queue)
		delays = append(delays, n.awaitRetry(queue))
	}
	n.takeAll(queue)
	return delays
}

func (n *testNode) switchTo(series policy.Series) {
	n.series = series
	n.restart()
}

func eachQueueType(t *testing.T, f func(n *testNode, restart func(), declare func(string, ...table.Field))) {
	t.Run("quorum", func(t *testing.T) {
		eachRestart(t, func(n *testNode, restart func()) { f(n, restart, n.quorum) })
	})
	t.Run("classic", func(t *testing.T) {
		eachRestart(t, func(n *testNode, restart func()) { f(n, restart, n.classic) })
	})
}

func TestRetryDelays(t *testing.T) {
	for _, series := range []policy.Series{policy.RabbitMQ42, policy.RabbitMQ43} {
		n := newTestNode(t)
		n.switchTo(series)
		for kind, want := range map[string][2][]int64{
			"all":      {{1000, 1000, 1000}, {1000, 2000, 2500}},
			"failed":   {{0, 0, 0}, {1000, 2000, 2500}},
			"returned": {{1000, 1000, 1000}, {0, 0, 0}},
			"disabled": {{0, 0, 0}, {0, 0, 0}},
			"invalid":  {{0, 0, 0}, {0, 0, 0}},
		} {
			args := retryAfter(kind, 1000, number("x-delayed-retry-max", 2500))
			n.quorum("quorum-"+kind, args...)
			n.classic("classic-"+kind, args...)
			for _, queue := range []string{"quorum-" + kind, "classic-" + kind} {
				eq(t, queue+", nacks", n.retryDelays(queue, n.returnHead), want[0])
				eq(t, queue+", rejects", n.retryDelays(queue, n.rejectHead), want[1])
			}
		}
	}
}

func TestBackoffAndJitterNeedExtensions(t *testing.T) {
	n := newTestNode(t)
	n.quorum("exponential", retryAfter("all", 1000, word("x-delayed-retry-backoff", "exponential"))...)
	n.quorum("jitter", retryAfter("all", 1_000_000, number("x-delayed-retry-jitter", 50))...)
	n.classic("classic", retryAfter("all", 1000)...)
	eq(t, "backoff", n.retryDelays("exponential", n.returnHead), []int64{1000, 2000, 4000})
	delays := n.retryDelays("jitter", n.returnHead)
	if low, high := slices.Min(delays), slices.Max(delays); low < 500_000 || high > 1_000_000 || low == high {
		t.Errorf("delays with jitter: %v", delays)
	}
	n.noExtensions = true
	n.restart()
	eq(t, "backoff", n.retryDelays("exponential", n.returnHead), []int64{1000, 1000, 1000})
	eq(t, "jitter", n.retryDelays("jitter", n.returnHead), []int64{1_000_000, 1_000_000, 1_000_000})
	eq(t, "classic", n.retryDelays("classic", n.returnHead), []int64{0, 0, 0})
}

func TestRetryPolicyOverridesTheTypeAndLowersTheDelay(t *testing.T) {
	n := newTestNode(t)
	n.quorum("q", retryAfter("failed", 2000)...)
	set := func(operator bool, ms int64) {
		definition := table.Table{word("delayed-retry-type", "returned"), number("delayed-retry-min", ms)}
		n.ok(n.b.PutPolicy(policyOf(t, "p", "q", "queues", 0, operator, definition)))
	}
	set(false, 3000)
	eq(t, "rejects", n.retryDelays("q", n.rejectHead), []int64{0, 0, 0})
	eq(t, "nacks", n.retryDelays("q", n.returnHead), []int64{2000, 2000, 2000})
	set(false, 100)
	set(true, 500) // of two policies, the higher minimum applies
	eq(t, "with an operator policy", n.retryDelays("q", n.returnHead), []int64{500, 500, 500})
}

func TestRetryWaitsAcrossARestartAndGoesToTheHead(t *testing.T) {
	eachQueueType(t, func(n *testNode, restart func(), declare func(string, ...table.Field)) {
		declare("q", retryAfter("all", 5000)...)
		n.put("q", "a b")
		n.rejectHead("q")
		n.expect("q", "b")
		n.elapse(2000)
		restart()
		n.put("q", "c")
		eq(n.t, "remaining delay", []int64{n.awaitRetry("q")}, []int64{3000})
		n.expect("q", "a*1 c")
	})
}

func TestRetryExpiresOnlyWhenItIsDue(t *testing.T) {
	eachQueueType(t, func(n *testNode, restart func(), declare func(string, ...table.Field)) {
		n.classic("dead")
		declare("q", retryAfter("all", 5000, deadLetterTo("dead", number("x-message-ttl", 1000))...)...)
		n.put("q", "a")
		n.rejectHead("q")
		restart()
		n.elapse(4999)
		n.expect("dead", "")
		n.elapse(1)
		n.expect("q", "")
		n.expect("dead", "a")
	})
}

func TestRetriesCountInLengthLimitsAndPurges(t *testing.T) {
	eachQueueType(t, func(n *testNode, restart func(), declare func(string, ...table.Field)) {
		declare("q", retryAfter("all", 5000, number("x-max-length", 2))...)
		n.put("q", "a")
		n.rejectHead("q")
		n.put("q", "b c")
		n.expectCounts("q", 1, 1)
		purged, e := n.PurgeQueue("q")
		n.ok(e)
		eq(n.t, "purged", []int{purged}, []int{2})
		restart()
		n.elapse(5000)
		n.expect("q", "")
	})
}

func TestReleasedRetriesStayReady(t *testing.T) {
	eachQueueType(t, func(n *testNode, restart func(), declare func(string, ...table.Field)) {
		const count = 3*sweepBatch + 1
		declare("q", retryAfter("all", 5000)...)
		n.put("q", repeated("m", count))
		n.delayed("", "q", "scheduled", 5000, false)
		for range count {
			n.rejectHead("q")
		}
		released, e := n.ReleaseRetries("q")
		n.ok(e)
		eq(n.t, "released", []int{released}, []int{count})
		restart()
		n.elapse(0)
		n.expect("q", repeated("m*1", count))
	})
}

func TestRetryAtOverridesTheQueue(t *testing.T) {
	n := newTestNode(t)
	n.quorum("plain")
	n.quorum("retrying", retryAfter("all", 9000)...)
	n.classic("classic")
	for queue, want := range map[string]int64{"plain": 2000, "retrying": 2000, "classic": 0} {
		n.put(queue, "m")
		_, tag, _ := n.fetch(queue)
		n.ok(n.ch.RetryAt(tag, false, n.clock.Load()+2000))
		n.crash()
		eq(t, queue, []int64{n.awaitRetry(queue)}, []int64{want})
	}
}

// The older nodes of a cluster could not read the time of a retry.
func TestRetryTimeIsNotStoredBeforeItsFormat(t *testing.T) {
	eachQueueType(t, func(n *testNode, restart func(), declare func(string, ...table.Field)) {
		n.format.Store(dataformat.Retries - 1)
		declare("q", retryAfter("all", 5000)...)
		n.put("q", "a")
		n.rejectHead("q")
		n.expectCounts("q", 0, 1)
		restart()
		n.expect("q", "a*1")
	})
}

// retryModel predicts when each message of the queue q is ready.
type retryModel struct {
	*testNode
	random   *rand.Rand
	due      map[string]int64
	failures map[string]int64
}

func (m *retryModel) publish() {
	var bodies []string
	for range m.random.IntN(700) {
		body := fmt.Sprint([]string{"h", "m"}[m.random.IntN(2)], len(m.failures))
		m.due[body], m.failures[body] = 0, 0
		bodies = append(bodies, body)
	}
	m.put("q", strings.Join(bodies, " "))
}

func (m *retryModel) settle(count int, retry bool) {
	for range count {
		body, tag, _ := m.fetch("q")
		if body == "" {
			break
		}
		now := m.clock.Load()
		if due, exists := m.due[body]; !exists || due > now {
			m.t.Fatalf("%s was delivered at %d; exists: %t, due at %d", body, now, exists, due)
		}
		switch choice := m.random.IntN(5); {
		case choice == 0 || !retry:
			m.ok(m.ch.Ack(tag, false))
			delete(m.due, body)
			continue
		case choice == 1:
			m.ok(m.ch.Nack(tag, false, true))
		default:
			m.ok(m.ch.Reject(tag, true))
			m.failures[body]++
		}
		m.due[body] = now + 1000*max(1, m.failures[body])
	}
	m.end()
}

func (m *retryModel) check() {
	m.elapse(0)
	waiting := 0
	for _, due := range m.due {
		if due > m.clock.Load() {
			waiting++
		}
	}
	m.expectCounts("q", len(m.due)-waiting, waiting)
}

func TestRetriesSurviveCompactionCheckpointsAndCrashes(t *testing.T) {
	first, seeds := seeded.Range(t, 3, 24)
	for seed := first; seed < first+seeds; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			m := &retryModel{newTestNode(t), rand.New(rand.NewPCG(seed, 0)), map[string]int64{}, map[string]int64{}}
			kind := []table.Field{word("x-queue-type", "quorum"), word("x-queue-type", "classic"), number("x-max-priority", 9)}[seed%3]
			m.classic("q", retryAfter("all", 1000, number("x-delayed-retry-max", 100_000), kind)...)
			settle := func() { m.settle(m.random.IntN(1500), true) }
			steps := []func(){
				m.publish, m.publish, settle, settle, settle, m.checkpoint, m.churnWithGaps, m.crash,
				func() { m.switchTo(policy.Series(m.random.IntN(2))) },
				func() { m.elapse(m.random.Int64N(1500)) },
			}
			for range 40 {
				step := m.random.IntN(len(steps))
				t.Log("step", step)
				steps[step]()
				m.check()
			}
			m.elapse(100_000)
			m.settle(len(m.due), false)
			m.expectCounts("q", 0, 0)
		})
	}
}
