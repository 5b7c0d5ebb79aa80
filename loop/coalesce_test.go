package loop

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/urgency"
)

const interval = 500 * time.Microsecond

// modelClient writes messages of 100 bytes.
type modelClient struct {
	gap      time.Duration // between two writes
	window   int           // writes after which it waits; 0: it never does
	response time.Duration // from the read of the window's last write to the next write
	others   int           // reads of other connections of the loop, for each of its own
	urgency  urgency.Level
}

// simulate returns the messages and the reads of ten seconds. It models the coalescer's timer.
func (c modelClient) simulate(interval time.Duration, random *rand.Rand) (messages, reads int) {
	var p readPattern
	coalesced := false
	vary := func(d time.Duration) time.Duration { return time.Duration(float64(d) * (0.8 + 0.4*random.Float64())) }
	for write := time.Hour; write < time.Hour+10*time.Second; reads++ {
		read := write
		if period := p.period(interval); coalesced && write-p.last < maxGap*period {
			read += period - write%period
		}
		n := 0
		for write <= read {
			n++
			write += vary(c.gap)
			if messages++; c.window > 0 && messages%c.window == 0 {
				write = read + vary(c.response)
				break
			}
		}
		coalesced = interval > 0 && p.observe(observedRead{100 * n, 0, c.urgency}, uint32(reads*(1+c.others)), read, interval)
	}
	return messages, reads
}

func TestCoalescingSavesReadsOfPipeliningClients(t *testing.T) {
	const µs = time.Microsecond
	for name, c := range map[string]modelClient{
		"steady":     {gap: 10 * µs},
		"paced":      {gap: 200 * µs, others: 4},
		"backlog":    {gap: 200 * µs, urgency: urgency.Backlogged},
		"spare acks": {gap: 700 * µs, urgency: urgency.SpareAcks},
		"long burst": {gap: 50 * µs, window: 400, response: 20 * time.Millisecond, others: 1},
	} {
		messages, reads := c.simulate(interval, rand.New(rand.NewPCG(1, 1)))
		if reads > messages/2 {
			t.Errorf("%s: %d reads for %d messages", name, reads, messages)
		}
	}
}

func TestLightlyLoadedLoopReadsAtOnce(t *testing.T) {
	for _, c := range []modelClient{
		{gap: time.Second / 6000, others: 1}, // the other reads are the consumer's acks
		{gap: time.Second / 6000, others: 1, urgency: urgency.Urgent},
		{gap: time.Second / 1000, urgency: urgency.Backlogged},
		{gap: time.Second / 500, urgency: urgency.SpareAcks},
	} {
		if messages, reads := c.simulate(interval, rand.New(rand.NewPCG(1, 1))); reads != messages {
			t.Errorf("%+v: %d reads for %d messages", c, reads, messages)
		}
	}
}

func TestRequestsAmongSpareAcksAreRarelyDelayed(t *testing.T) {
	const gap, acksPerRequest, requests = 200 * time.Microsecond, 100, 1000
	for _, request := range []urgency.Level{urgency.Unknown, urgency.Backlogged, urgency.Urgent} {
		var p readPattern
		now, delayed := time.Hour, 0
		for range requests {
			for range acksPerRequest {
				now += gap
				p.observe(observedRead{21, 0, urgency.SpareAcks}, 0, now, interval)
			}
			if p.inAckTrial() {
				delayed++
			}
			p.observe(observedRead{100, 0, request}, 0, now, interval)
			if p.trial != nil {
				t.Fatalf("urgency %d does not end an ack trial", request)
			}
		}
		if delayed == 0 || delayed > requests/50 {
			t.Errorf("urgency %d: %d of %d requests met a trial", request, delayed, requests)
		}
	}
}

func TestTrialEndsWithTheBacklog(t *testing.T) {
	var p readPattern
	now := time.Hour
	for ; p.trial == nil; now += interval / 4 {
		p.observe(observedRead{100, 0, urgency.Backlogged}, 0, now, interval)
	}
	for range reviewTime + 1 {
		now += interval
		p.observe(observedRead{400, 0, urgency.Urgent}, 0, now, interval)
	}
	if p.trial != nil {
		t.Error("the trial continues")
	}
}

func TestCoalescedReadWeighsAsItsWrites(t *testing.T) {
	var plain readPattern
	coalesced := readPattern{trial: &trial{before: readSample{reads: 10, bytes: 1000}}}
	got := [...]uint32{plain.weight(700), coalesced.weight(700), coalesced.weight(1)}
	if got != [...]uint32{1, 7, 1} {
		t.Errorf("weights: %v", got)
	}
}

func TestCoalescingSlowsNoClient(t *testing.T) {
	for seed := range uint64(50) {
		random := rand.New(rand.NewPCG(seed, 2))
		c := modelClient{
			gap:      time.Duration(5+random.IntN(100)) * time.Microsecond,
			window:   []int{1, 2, 3, 10, 50, 200}[random.IntN(6)],
			response: 30 * time.Microsecond << random.IntN(8),
			others:   minLoopReads,
		}
		without, _ := c.simulate(0, random)
		with, _ := c.simulate(interval, random)
		least := minRate - 0.02
		if c.window == 1 {
			least = 0.99
		}
		if float64(with) < least*float64(without) {
			t.Errorf("seed %d, %+v: %d messages instead of %d", seed, c, with, without)
		}
	}
}

// modelConsumer acks messages of 100 bytes, which a publisher sends at a steady rate.
type modelConsumer struct {
	prefetch, ackEvery int
	published, handled time.Duration // per message
}

// simulate returns the median length of the queue, and the reads of two seconds.
func (c modelConsumer) simulate() (backlog, reads int) {
	const step, ackSize = 5 * time.Microsecond, 21
	var p readPattern
	var lengths []int
	var delivered, handled, acked int // messages so far
	var idle time.Duration            // for which the consumer could handle messages
	coalesced := false
	for elapsed := step; elapsed < 2*time.Second; elapsed += step {
		idle += step
		n := min(int(idle/c.handled), delivered-handled)
		handled, idle = handled+n, idle%c.handled
		published := int(elapsed / c.published)
		delivered = min(published, acked+c.prefetch)
		if acks := (handled - acked) / c.ackEvery; acks > 0 && (!coalesced || elapsed%interval == 0) {
			acked += acks * c.ackEvery
			released := min(published, acked+c.prefetch) - delivered
			delivered += released
			coalesced = p.observe(observedRead{acks * ackSize, uint32(100 * released), urgency.Backlogged}, uint32(reads*minLoopReads), time.Hour+elapsed, interval)
			reads++
		}
		lengths = append(lengths, published-delivered)
	}
	slices.Sort(lengths)
	return lengths[len(lengths)/2], reads
}

func TestCoalescingLeavesNoBacklog(t *testing.T) {
	for name, c := range map[string]modelConsumer{
		"large window": {prefetch: 1000, ackEvery: 100, published: 480, handled: 450},
		"small window": {prefetch: 10, ackEvery: 5, published: 5000, handled: 4800},
	} {
		if backlog, _ := c.simulate(); backlog > 0 {
			t.Errorf("%s: the median backlog is %d messages", name, backlog)
		}
	}
}

func TestCoalescingSavesReadsOfSingleAcks(t *testing.T) {
	for name, c := range map[string]modelConsumer{
		"empty queue": {prefetch: 1000, ackEvery: 1, published: 10_000, handled: 5000},
		"long queue":  {prefetch: 1000, ackEvery: 1, published: 1000, handled: 10_000},
	} {
		if _, reads := c.simulate(); reads > 20_000 {
			t.Errorf("%s: %d reads for 200,000 acks", name, reads)
		}
	}
}
