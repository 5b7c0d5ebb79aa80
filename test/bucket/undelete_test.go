package bucket_test

import (
	"testing"

	"github.com/firemq/firemq/test/internal/brokertest"
)

func TestDeletedStreamKeepsItsOffloadedSegments(t *testing.T) {
	t.Parallel()
	const count = 300 // two closed segments
	_, store := listen(t)
	events := series{"events", 8000}
	b := brokertest.Start(t, tieredOptions(t, store, tinyCache))
	logOnFailure(t, b)
	events.declare(t, b, 1<<20)
	events.fill(t, b, 0, count)
	events.awaitOffloaded(t, b)
	b.API.Call(t, "DELETE", "/api/queues/%2F/events", nil)
	syncPoint(t, b)
	b.Crash(t)
	syncPoint(t, b)
	b.API.Call(t, "POST", "/api/trash/%2F/restore", `{"source": "events"}`)
	events.want(t, overKafka(t, b, events.name, origin{}), 0, count)
	if events.state(t, b).ColdReadBytes == 0 {
		t.Error("the stream reports no cold read")
	}
}
