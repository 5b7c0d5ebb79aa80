package broker

import "testing"

// The application takes only the first message, and the broker crashes after each of its runs.
func TestCrashesDoNotCountReleasedMessages(t *testing.T) {
	n := newTestNode(t)
	n.quorum("q")
	n.put("q", "a b c")
	for range 3 {
		n.consume(ConsumeArgs{Queue: "q", Releases: true})
		n.receive(3)
		n.ch.ReleaseOnClose([]uint64{1})
		n.ch.Close()
		n.client = connect(n.test, n.b)
		n.commit()
		n.crash()
	}
	n.consume(ConsumeArgs{Queue: "q", Releases: true})
	n.receive(3)
	n.commit()
	n.crash()
	n.expect("q", "a*4 b* c*")
}
