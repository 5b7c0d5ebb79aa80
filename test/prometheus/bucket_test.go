package prometheus

import (
	"testing"

	"github.com/firemq/firemq/test/internal/brokertest"
)

func TestBucketAlerts(t *testing.T) {
	t.Parallel()
	bucket := []string{"--bucket", "file://" + t.TempDir()}
	c := brokertest.NewCluster(t, brokertest.Options{})
	leader, follower, withoutBucket := c[0], c[1], c[2]
	leader.Options.Env = []string{"FIREMQ_BUCKET=" + bucket[1]}
	follower.Options.Env = leader.Options.Env
	c.Start(t)
	transfer := func(to *brokertest.Broker) {
		to.API.Call(t, "POST", "/api/cluster/transfer", map[string]string{"node": to.Name})
	}
	transfer(leader)
	withoutBucket.API.Call(t, "POST", "/api/bucket/sync", nil)

	p := startPrometheus(t, c...)
	p.await(t, `count(firemq_bucket_state offset 2s == 1) == 2 and count(firemq_bucket_age_seconds) == 1
		and absent(ALERTS{alertname=~"FireMQBucket.*"})`)
	transfer(withoutBucket)
	p.fires(t, "FireMQBucketNotOnLeader", "", `\S+ has a bucket that its cluster's leader does not use`)
	reports(t, follower, "cluster-mixed-buckets", `the leader has no bucket`)

	guest := brokertest.Start(t, brokertest.Options{Data: t.TempDir(), Flags: bucket})
	startPrometheus(t, guest).fires(t, "FireMQBucketGuest", "", `\S+ is not backed up, .*`)
	reports(t, guest, "bucket-guest", `has points of the writer \w+`)
}
