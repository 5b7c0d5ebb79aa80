package cluster

import (
	"testing"
	"time"
)

func TestElectionTimeoutFollowsTheLoad(t *testing.T) {
	const ms = time.Millisecond
	p, now := timeoutPolicy{configured: 500 * ms, needed: 500 * ms}, time.Now()
	for i, step := range []struct {
		after, lag time.Duration
		deposed    bool
		want       time.Duration
	}{
		{0, 20 * ms, false, 500 * ms},
		{0, 0, true, 1000 * ms},
		{time.Second, 0, true, 2000 * ms},
		{time.Second, time.Minute, false, maxElectionTimeout},
		{timeoutHalfLife, 400 * ms, false, maxElectionTimeout}, // the lag still justifies it
		{timeoutHalfLife, 100 * ms, false, 2000 * ms},
		{time.Second, 0, false, 2000 * ms},
		{timeoutHalfLife, 0, false, 1000 * ms},
		{timeoutHalfLife, 0, false, 500 * ms},
		{timeoutHalfLife, 0, false, 500 * ms},
	} {
		now = now.Add(step.after)
		if got := p.update(now, step.lag, 5000, step.deposed); got != step.want {
			t.Errorf("step %d: the timeout is %v, want %v", i, got, step.want)
		}
	}
	for range 3 {
		now = now.Add(timeoutHalfLife)
		if got := p.update(now, 0, 20_000, false); got != 2000*ms {
			t.Errorf("with 20,000 idle clients, the timeout is %v, want 2s", got)
		}
	}
	long := timeoutPolicy{configured: time.Minute, needed: time.Minute}
	if got := long.update(now, time.Hour, 0, true); got != time.Minute {
		t.Errorf("a configured timeout of a minute became %v", got)
	}
}
