package quota

import (
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// An older node would ignore the limits when it leads. It also counts while it is down.
func TestRollingUpgrade(t *testing.T) {
	previous := os.Getenv("FIREMQ_PREVIOUS_BIN")
	if previous == "" {
		t.Skip("FIREMQ_PREVIOUS_BIN is not set; run make test-upgrade")
	}
	requests := map[string]string{
		"/api/vhost-limits/%2F/max-bytes":            `{"value":1000}`,
		"/api/user-limits/guest/max-publish-rate":    `{"value":1000}`,
		"/api/parameters/kafka-quota/%2F/user=guest": `{"value":{"producer_byte_rate":1000}}`,
	}
	cluster := brokertest.StartCluster(t, brokertest.Options{Binary: previous})
	for i, node := range cluster {
		node.Stop(t)
		if i == len(cluster)-1 {
			leader := cluster.Without(node).Leader(t)
			for path, body := range requests {
				status, text := leader.API.Request("PUT", path, body)
				if status != http.StatusBadRequest || !strings.Contains(text, "older release") {
					t.Errorf("%s: %d %s", path, status, text)
				}
			}
			leader.API.Call(t, "PUT", "/api/vhost-limits/%2F/max-queues", `{"value":1000}`)
		}
		node.Options.Binary = brokertest.Binary(t)
		node.Start(t)
		cluster.Leader(t)
	}
	for path, body := range requests {
		must.Eventually(t, "the leader to learn the last node's release", func() bool {
			_, err := cluster.Leader(t).API.Try("PUT", path, body)
			return err == nil
		})
	}
}
