package kafka

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/internal/must"
)

// startWaiting sends a Fetch for the end of partition 0. Its wait exceeds the connection's deadline.
func (s *scene) startWaiting(end int64) (*rawConn, *kmsg.FetchRequest) {
	c, request := s.dial(), fetchRequest(s.name, 0, end)
	s.wantCode("fetch at the end", c.fetch(request).ErrorCode, nil)
	request.MaxWaitMillis = int32(2 * timeout.Milliseconds())
	c.send(request)
	return c, request
}

func TestDeletionEndsAWaitingFetch(t *testing.T) {
	t.Parallel()
	n := startFireMQ(t)
	deletion := func(remove func(*scene)) func(*scene) {
		return func(s *scene) {
			s.create(2)
			c, request := s.startWaiting(0)
			s.produce(1, "a") // the fetch starts to wait meanwhile
			remove(s)
			code := response[*kmsg.FetchResponse](c, request).Topics[0].Partitions[0].ErrorCode
			s.wantCode("waiting fetch", code, kerr.UnknownTopicOrPartition)
		}
	}
	scenarios{
		"topic":        deletion(func(s *scene) { must.Get(s.admin.DeleteTopic(s.ctx, s.name))(s) }),
		"stream":       deletion(func(s *scene) { n.API.Call(s, "DELETE", fmt.Sprint("/api/queues/%2F/", s.name, "-0"), "") }),
		"super-stream": deletion(func(s *scene) { n.API.Call(s, "DELETE", "/api/stream/super-streams/%2F/"+s.name, "") }),
	}.run(t, n.Addr("kafka"))
}
