package dedup

import "testing"

func TestKeysExpireAfterStepBack(t *testing.T) {
	const now, year, ttl = 1_000_000, 365 * 24 * 3_600_000, 1000
	w := New(Config{On: true, Size: 10, TTL: ttl})
	w.Add(key(1), Original{Seq: 1}, now+year)
	w.Add(key(2), Original{Seq: 2}, now)
	for _, age := range []int64{ttl - 1, ttl} {
		for n := 1; n <= 2; n++ {
			if _, known := w.Find(key(n), now+age); known != (age < ttl) {
				t.Errorf("key %d after %d ms: known is %v", n, age, known)
			}
		}
	}
}
