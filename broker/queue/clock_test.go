package queue

import "testing"

func TestExpireAnywhereAfterStepBack(t *testing.T) {
	const year = 365 * 24 * 3_600_000
	r := newRig(t, func(c *Config) { c.ExpireAnywhere = true })
	r.q.Publish(sent{}.message(), false, r.now, &r.out)
	for _, now := range []int64{r.now + year, r.now} {
		r.q.Publish(sent{expiration: 1}.message(), false, now, &r.out)
		r.q.Expire(now+120_000, &r.out)
		if r.q.Len() != 1 {
			t.Errorf("at %d the queue has %d messages, want 1", now, r.q.Len())
		}
	}
	for _, d := range r.out.Dead {
		d.Entry.Msg.Release()
	}
	r.out.Reset()
}
