package kafka

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	wire "github.com/firemq/firemq/internal/frames/kafka"
)

func TestUnusableTransactionalIDFailsAtOnce(t *testing.T) {
	const fatal = wire.TransactionAuthorizationFailed
	longest := strings.Repeat("x", 255)
	play(t, func(s *scene) {
		c := s.dial()
		for id, cause := range map[string]string{longest + "x": "at most 255 bytes", "\xff": "UTF-8", "": "empty"} {
			single := c.call(&kmsg.FindCoordinatorRequest{Version: 2, CoordinatorType: 1, CoordinatorKey: id}).(*kmsg.FindCoordinatorResponse)
			if single.ErrorCode != fatal || !strings.Contains(*single.ErrorMessage, cause) {
				t.Fatalf("FindCoordinator for %.8q: %+v", id, single)
			}
			request := &kmsg.FindCoordinatorRequest{Version: 4, CoordinatorType: 1, CoordinatorKeys: []string{id, longest}}
			both := c.call(request).(*kmsg.FindCoordinatorResponse).Coordinators
			s.equal("FindCoordinator for two IDs", []int16{both[0].ErrorCode, both[1].ErrorCode}, []int16{fatal, 0})
			producer := c.call(&kmsg.InitProducerIDRequest{TransactionalID: &id, TransactionTimeoutMillis: 1000})
			want := fatal
			if id == "" { // as in Kafka
				want = wire.InvalidRequest
			}
			s.equal("InitProducerId", producer.(*kmsg.InitProducerIDResponse).ErrorCode, want)
		}
	})
}
