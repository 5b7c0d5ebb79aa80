package broker

import "testing"

func TestEarlyExpiryTimerIsSetAgain(t *testing.T) {
	n := newTestNode(t)
	n.classic("expired")
	n.classic("q", deadLetterTo("expired", number("x-message-ttl", 1000))...)
	n.put("q", "a")
	n.elapse(500)
	n.expect("q", "a")
	n.put("q", "b")
	n.elapse(600) // the timer of a fires
	n.expect("expired", "")
	n.elapse(600)
	n.commit()
	n.expect("expired", "b")
}
