package mgmt_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/internal/frames/kafka/kafkatest"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/tier"
	"github.com/firemq/firemq/mgmt"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/server"
)

func TestOffloadedStreamIsShown(t *testing.T) {
	tier.System(t)
	t.Parallel()
	const stream = "/queues/%2F/s-0"
	data, bucket := t.TempDir(), t.TempDir()
	o := server.Options{HTTP: "127.0.0.1:0", Data: data, Bucket: server.BucketOptions{
		URL: "file:///" + strings.TrimPrefix(filepath.ToSlash(bucket), "/"), Interval: 100 * time.Millisecond,
	}}
	o.Kafka.Plain.Address = "127.0.0.1:0"
	c := startWith(t, o)
	c.want(204, "PUT", "/stream/super-streams/%2F/s", object{"partitions": 2, "arguments": object{"stream-max-segment-size-bytes": 1}})
	c.want(201, "PUT", "/operator-policies/%2F/p", object{"pattern": "", "definition": object{"local-retention-bytes": 0}})
	for range 3 {
		c.want(200, "POST", "/exchanges/%2F/s/publish", message("0", "old"))
	}
	kafkatest.Call[*kmsg.OffsetCommitResponse](c.dialKafka(), &kmsg.OffsetCommitRequest{
		Version: 8, Group: "g", Generation: -1,
		Topics: []kmsg.OffsetCommitRequestTopic{{Topic: "s", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{}}}},
	})
	must.Eventually(t, "two offloaded segments", func() bool { return *get[api.Queue](c, stream).OffloadedSegments == 2 })
	c.responds("GET "+stream+"/messages", nil, 200, `"sequence":0`)
	q, sums := get[api.Queue](c, stream), get[api.SuperStream](c, "/stream/super-streams/%2F/s")
	totals, _ := scrape(t, c, "/metrics")
	objects, _ := scrape(t, c, "/metrics/per-object")
	for what, values := range map[string][]any{
		"first local offset": {2, *q.FirstLocalOffset},
		"local bytes":        {sums.LocalBytes, totals["firemq_stream_local_bytes"]},
		"cold reads":         {*q.ColdReadBytes, totals["firemq_offload_read_bytes_total"]},
		"offloaded bytes": {
			*q.OffloadedBytes, q.MessageBytes - *q.LocalBytes, sums.OffloadedBytes, get[api.BucketStatus](c, "/bucket").Offload.Bytes,
			totals["firemq_stream_offloaded_bytes"], objects[`firemq_stream_offloaded_bytes{vhost="/",queue="s-0"}`],
		},
	} {
		for _, v := range values {
			if text := fmt.Sprint(v); text == "0" || text != fmt.Sprint(values[0]) {
				t.Fatalf("%s: %v", what, values)
			}
		}
	}

	must.Succeed(t, c.s.Shutdown(t.Context()))
	c = startOn(t, data)
	report := get[api.Report](c, "/health/report")
	mgmt.CheckFinding(t, report, "offload-bucket-wrong", get[api.Overview](c, "/overview").Node)
	mgmt.CheckFinding(t, report, "stream-not-offloaded", "s-0")
	c.responds("GET //metrics", nil, 200, "firemq_offload_bucket_wrong 1")
	tenant := c.addUser("tenant", "management").grant("/", ".*", ".*", ".*")
	tenant.responds("POST /kafka/groups/%2F/g/reset-offsets", object{"topic": "s", "to": "2000-01-01T00:00:00Z"}, 503, "cannot search")
	hidden := tenant.do("GET", "/health/report", nil).body
	if !strings.Contains(hidden, "offload-bucket-wrong") || strings.Contains(hidden, "file:") {
		t.Errorf("report without the monitoring tag: %s", hidden)
	}

	must.Succeed(t, c.s.Shutdown(t.Context()))
	must.Succeed(t, os.RemoveAll(filepath.Join(bucket, "data")))
	c = startWith(t, o)
	c.want(200, "POST", "/bucket/sync", nil)
	mgmt.CheckFinding(t, get[api.Report](c, "/health/report"), "offload-objects-lost", "s-0")
	c.responds("DELETE /losses", nil, 200, `"acknowledged":2`)
	c.responds("GET /bucket", nil, 200, `"lost_objects":0`)
	c.responds("GET "+stream+"/messages", nil, 200, `"sequence":2`, `"reason":"damaged"`)
}

func TestOffloadFaultsAreReported(t *testing.T) {
	status := api.BucketStatus{State: api.BucketGuest, Offload: &api.OffloadStatus{Segments: 1, Paused: "denied", ReadError: "denied"}}
	c := withBucket(start(t), fakeBucket{status: status}).client
	for _, code := range []string{"offload-guest", "offload-paused", "offload-reads-failing"} {
		mgmt.CheckFinding(t, get[api.Report](c, "/health/report"), code, "n")
	}
	c.responds("GET //metrics", nil, 200, "firemq_offload_paused 1", "firemq_offload_reads_failing 1")
}

func TestLocalRetentionIsImportedWithoutABucket(t *testing.T) {
	c := start(t)
	c.responds("POST /definitions/%2F", object{
		"queues":   []object{{"name": "s", "arguments": object{"x-queue-type": "stream", "x-local-retention-ms": "soon"}}},
		"policies": []object{{"name": "p", "pattern": "", "definition": object{"local-retention-bytes": 0}}},
	}, 204)
	mgmt.CheckFinding(t, get[api.Report](c, "/health/report"), "stream-not-offloaded", "s")
}
