package cluster

import (
	"errors"
	"testing"
	"time"
)

func TestBrokerRetryGrowsUntilABrokerKeepsServing(t *testing.T) {
	var b brokerRetry
	now := time.Unix(0, 0)
	failAndExpect := func(want time.Duration) {
		t.Helper()
		b.fail(now, 7, errors.New("cause"))
		if got := b.next.Sub(now); got != want || b.lastFailure() != (brokerFailure{7, "cause"}) {
			t.Fatalf("the delay is %v after %+v, want %v", got, b.lastFailure(), want)
		}
		now = b.next
	}
	serve := func(length time.Duration) {
		for end := now.Add(length); now.Before(end); now = now.Add(reportInterval) {
			b.observe(now, true)
		}
	}
	for _, milliseconds := range []time.Duration{500, 1000, 2000, 4000, 8000, 10_000, 10_000} {
		failAndExpect(milliseconds * time.Millisecond)
		serve(settleTime / 2)
		b.observe(now, false)
		serve(settleTime / 2)
	}
	serve(settleTime)
	if f := b.lastFailure(); f != (brokerFailure{}) {
		t.Errorf("%+v is still reported", f)
	}
	failAndExpect(minBrokerRetry)
}
