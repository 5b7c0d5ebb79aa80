package queue

import "testing"

func TestPublishesLeaveALargeExcessToTheTimer(t *testing.T) {
	q := newQueue(Plain)
	var out Effects
	for range 4 * sweep {
		q.Publish(sent{size: 1}.message(), false, 1, &out)
	}
	cfg := Plain
	cfg.MaxBytes = 1000
	q.Reconfigure(cfg, 1, &out)
	for range 100 {
		out.Reset()
		q.Publish(sent{size: 10}.message(), false, 1, &out)
		q.Requeued(&out)
		q.Dispatch(1, 0, sweep, &out)
		if len(out.Dead) != 10 {
			t.Fatalf("a publish of 10 bytes has dropped %d messages of 1 byte", len(out.Dead))
		}
	}
	for q.NextExpiry() != 0 {
		q.Expire(1, &out)
	}
	if q.Len() != 100 {
		t.Errorf("%d messages are left, want 100", q.Len())
	}
}
