package kafka

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/internal/must"
)

// franz-go's first ApiVersions request to a broker is too new. If that left it with other versions than
// it has for the other brokers, it would mix both transaction versions and abort for ever.
func TestFirstConnectionNegotiatesTransactionVersion2(t *testing.T) {
	t.Parallel()
	client := must.Get(kgo.NewClient(kgo.SeedBrokers(startFireMQ(t).Addr("kafka"))))(t)
	defer client.Close()
	request := &kmsg.TxnOffsetCommitRequest{TransactionalID: "id", Group: "group"}
	response := must.Get(client.SeedBrokers()[0].Request(t.Context(), request))(t)
	if got := response.GetVersion(); got != 6 {
		t.Errorf("TxnOffsetCommit has version %d, want 6", got)
	}
}
