package kafka

import (
	"fmt"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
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

func TestBurstAboveTheSizeLimit(t *testing.T) {
	t.Parallel()
	n := startFireMQ(t)
	const count = 8
	value := strings.Repeat("x", 900_000)
	burst := func(send func(*scene)) func(*scene) {
		return func(s *scene) {
			s.create(1, "retention.bytes=1048576", "segment.bytes=1048576")
			s.produce(0, "first")
			c, request := s.startWaiting(1)
			start := time.Now()
			send(s)
			p := response[*kmsg.FetchResponse](c, request).Topics[0].Partitions[0]
			for next := int64(1); ; p = c.fetch(fetchRequest(s.name, 0, next)) {
				// The broker waits only a few seconds for a consumer, which a busy machine can exceed.
				if p.ErrorCode == kerr.OffsetOutOfRange.Code && time.Since(start) > 4*time.Second {
					return
				}
				parsed, _ := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{Offset: next}, &p, kgo.DefaultDecompressor(), nil)
				if parsed.Err != nil || len(parsed.Records) == 0 {
					s.Fatalf("no record at offset %d: %v", next, parsed.Err)
				}
				for _, r := range parsed.Records {
					if r.Offset != next {
						s.Fatalf("the fetch skipped from offset %d to %d", next, r.Offset)
					}
					next++
				}
				if next > count {
					return
				}
			}
		}
	}
	scenarios{
		"batches": burst(func(s *scene) {
			c := s.dial()
			request := produceRequest(s.name, 0, encode(newBatch(value)))
			for range count - 1 { // one request, so that they share a commit
				request.Topics = append(request.Topics, request.Topics[0])
			}
			s.wantCode("produce", c.produce(request).ErrorCode, nil)
		}),
		"converted": burst(func(s *scene) {
			ch := s.channel(n.AMQPURL)
			must.Succeed(s, ch.Tx())
			for range count {
				must.Succeed(s, ch.Publish("", s.name, false, false, amqp.Publishing{Body: []byte(value)}))
			}
			must.Succeed(s, ch.TxCommit())
		}),
	}.run(t, n.Addr("kafka"))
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
