package loop

import (
	"math/rand/v2"
	"testing"
	"time"
)

const interval = 500 * time.Microsecond

// modelClient writes messages of 100 bytes.
type modelClient struct {
	gap      time.Duration // between two writes
	window   int           // writes after which it waits; 0: it never does
	response time.Duration // from the read of the window's last write to the next write
}

// simulate returns the messages and the reads of ten seconds. It models the coalescer's timer.
func (c modelClient) simulate(interval time.Duration, random *rand.Rand) (messages, reads int) {
	var p readPattern
	coalesced := false
	vary := func(d time.Duration) time.Duration { return time.Duration(float64(d) * (0.8 + 0.4*random.Float64())) }
	for write := time.Hour; write < time.Hour+10*time.Second; reads++ {
		read := write
		if coalesced && write-p.last < maxGap*interval {
			read += interval - write%interval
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
		coalesced = interval > 0 && p.observe(100*n, read, interval)
	}
	return messages, reads
}

func TestCoalescingSavesReadsOfPipeliningClients(t *testing.T) {
	const µs = time.Microsecond
	for name, c := range map[string]modelClient{
		"steady":     {gap: 10 * µs},
		"paced":      {gap: 200 * µs},
		"long burst": {gap: 50 * µs, window: 400, response: 20 * time.Millisecond},
	} {
		messages, reads := c.simulate(interval, rand.New(rand.NewPCG(1, 1)))
		if reads > messages/2 {
			t.Errorf("%s: %d reads for %d messages", name, reads, messages)
		}
	}
}

func TestCoalescingSlowsNoClient(t *testing.T) {
	for seed := range uint64(50) {
		random := rand.New(rand.NewPCG(seed, 2))
		c := modelClient{
			gap:      time.Duration(5+random.IntN(100)) * time.Microsecond,
			window:   []int{1, 2, 3, 10, 50, 200}[random.IntN(6)],
			response: 30 * time.Microsecond << random.IntN(8),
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
