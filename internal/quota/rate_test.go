package quota

import (
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// sender always has a batch to send.
type sender struct {
	batch      int64
	reconnects bool // after each batch

	share        Share
	wakeAt, sent int64
	lastAt       int64
	longestWait  time.Duration
}

// simulate runs senders on a fake clock. Each wake-up is late by up to half a turn.
func simulate(random *rand.Rand, r *Rate, senders []*sender, duration time.Duration, check func(elapsed time.Duration)) {
	const start = int64(time.Hour)
	r.Take(int64(r.perSecond*Burst.Seconds()), start) // otherwise the first sender takes the burst
	for _, s := range senders {
		s.wakeAt, s.lastAt = start, start
	}
	for {
		s := slices.MinFunc(senders, func(a, b *sender) int { return int(a.wakeAt - b.wakeAt) })
		now := s.wakeAt
		if now > start+int64(duration) {
			return
		}
		s.share.Use(r, now)
		if delay := s.share.Delay(now); delay > 0 {
			s.wakeAt += int64(min(delay, maxSleep)) + random.Int64N(int64(turnLength/2))
			continue
		}
		s.share.Take(s.batch, now)
		s.sent += s.batch
		s.longestWait = max(s.longestWait, time.Duration(now-s.lastAt))
		s.lastAt = now
		if s.reconnects {
			s.share.Use(nil, now)
		}
		check(time.Duration(now - start))
	}
}

func TestBusySendersGetEqualAmounts(t *testing.T) {
	const duration = time.Minute
	for seed := range uint64(40) {
		random := rand.New(rand.NewPCG(seed, 0))
		perSecond := []int64{50, 1000, 20_000}[random.IntN(3)]
		senders := []*sender{{batch: 1}}
		for range 1 + random.IntN(6) { // batches of up to three seconds
			senders = append(senders, &sender{batch: 1 + random.Int64N(3*perSecond)>>random.IntN(12)})
		}
		senders[1].reconnects = seed%2 == 0
		r := NewRate(float64(perSecond), Burst)
		turn := r.turn()
		turnAmount := int64(turn.Seconds()*float64(perSecond)) + 1
		simulate(random, r, senders, duration, func(elapsed time.Duration) {
			excess := -int64(elapsed.Seconds() * float64(perSecond))
			for _, s := range senders {
				excess += s.sent - s.batch - 2*turnAmount
			}
			if excess > 0 {
				t.Fatalf("seed %d: after %s, the total exceeds the rate by %d", seed, elapsed, excess)
			}
		})
		fair := int64(duration.Seconds()) * perSecond / int64(len(senders))
		for _, s := range senders {
			// A sender that reconnects gives up the rest of its turn, and the others share that.
			if !s.reconnects && s.sent < fair*97/100 || !senders[1].reconnects && s.sent > fair*103/100+s.batch {
				t.Errorf("seed %d: batches of %d got %d, and an equal amount is %d", seed, s.batch, s.sent, fair)
			}
		}
		if wait := senders[0].longestWait; wait > 2*time.Duration(len(senders)+1)*turn {
			t.Errorf("seed %d: a single message waited for %s", seed, wait)
		}
	}
}

func TestIdleSenderRepaysItsDebt(t *testing.T) {
	r, now := NewRate(1000, Burst), int64(time.Hour)
	var s Share
	s.Use(r, now)
	s.Take(10_000, now)
	if delay := s.Delay(now); delay != 10*time.Second-Burst {
		t.Errorf("the sender waits for %s", delay)
	}
	if delay := s.Delay(now + int64(10*time.Second)); delay != 0 {
		t.Errorf("after a pause, the sender waits for %s", delay)
	}
}

func TestIncompleteMessagesUseUpARate(t *testing.T) {
	for name, perSecond := range map[string]int{MaxRate: 1, MaxByteRate: messageSize} {
		synctest.Test(t, func(t *testing.T) {
			v := newVHost(t, map[string]int{name: perSecond}, nil)
			admitted := 0
			for range 100 {
				c := v.connect(false)
				if c.Admit() {
					admitted++
					c.Prepay(messageSize)
				}
			}
			if admitted != 1 {
				t.Errorf("%s has admitted %d messages at once", name, admitted)
			}
		})
	}
}

func TestAMessageThatNeverArrivesCostsNothing(t *testing.T) {
	for _, name := range []string{MaxRate, MaxByteRate} {
		synctest.Test(t, func(t *testing.T) {
			v := newVHost(t, map[string]int{name: 1}, nil)
			c := v.connect(false)
			c.Admit()
			c.Prepay(messageSize)
			c.Close()
			if delay := v.connect(false).NextTurn(); delay > 0 {
				t.Errorf("%s: the next client waits for %v", name, delay)
			}
		})
	}
}

func TestPrepaidMessagesAreChargedOnce(t *testing.T) {
	for name, perSecond := range map[string]int{MaxRate: 1, MaxByteRate: messageSize} {
		synctest.Test(t, func(t *testing.T) {
			const messages = 100
			c := newVHost(t, map[string]int{name: perSecond}, nil).connect(false)
			began := time.Now()
			for range messages {
				for !c.Admit() {
					time.Sleep(10 * time.Millisecond) // of the simulated clock
				}
				c.Prepay(messageSize / 2)
				c.Prepay(messageSize + 20) // a frame is larger than its message
				c.Published(1, messageSize)
			}
			if took := time.Since(began); (took - messages*time.Second).Abs() > 2*time.Second {
				t.Errorf("%s: %d messages took %v at one per second", name, messages, took)
			}
		})
	}
}
