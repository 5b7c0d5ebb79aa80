//go:build linux

package qualify

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/firemq/firemq/internal/bucket/buckettest"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/test/internal/brokertest"
)

const bucketURL = "s3://" + buckettest.Bucket + "/cluster"

func (c *campaign) startBucket() {
	c.bucket = must.Get(buckettest.Listen(brokertest.RouterIP + ":0"))(c)
	c.Cleanup(c.bucket.Close)
	for _, n := range c.hosts {
		n.Options.Env = bucketEnv(c.bucket, bucketURL)
	}
}

// bucketEnv uses variables, because an earlier release ignores those but refuses unknown flags.
func bucketEnv(server *buckettest.Server, url string) []string {
	return append(buckettest.Env(server.Config("")), "FIREMQ_BUCKET="+url, "FIREMQ_BUCKET_INTERVAL=500ms")
}

// emptyBucket bounds the campaign's memory, because no point expires within an hour.
func (c *campaign) emptyBucket() {
	// The status omits a deleted stream's segments before the index has committed their removal. A kill
	// would bring them back without their objects, but a clean stop completes the commit.
	terminate(c, c.healthy())()
	c.healthy()
	start := onAll(kill)(c, nil)
	c.discard(c.bucket) // a request may still be in flight, so the nodes get a new server
	c.startBucket()
	start()
}

func (c *campaign) discard(server *buckettest.Server) {
	server.Close()
	for key := range server.Memory.Objects() {
		must.Succeed(c, server.Memory.Delete(c.Context(), key))
	}
}

// onBucket runs a command on the node's bucket. It does so only once, because that needs no broker.
func (n *node) onBucket(args ...string) {
	c := n.c
	c.Helper()
	result := brokertest.Run(c, "", n.Options.Env, args...)
	if result.Code != 0 {
		c.Fatalf("firemq %v: exit status %d: %s%s", args, result.Code, result.Stdout, result.Stderr)
	}
	summary, _, _ := strings.Cut(result.Stdout, "\n")
	c.note("  %s", summary)
}

// syncBucket waits for a point with all confirmed messages. No fault may cost the cluster its
// ownership of the bucket, so this never takes over.
func (c *campaign) syncBucket() {
	c.Helper()
	c.await("the cluster writes a restore point", func() error {
		leader := c.healthy()
		var status api.BucketStatus
		err := errors.Join(leader.request("POST", "/api/bucket/sync", nil), leader.api().TryGet("/api/bucket", &status))
		if err == nil && (status.State != api.BucketWriter || status.MissingObjects > 0) {
			return fmt.Errorf("%s reports %+v", leader.Name, status)
		}
		return err
	})
	c.note("  the bucket is up to date")
}

// verifyBucket checks every point of the cycle.
func (c *campaign) verifyBucket() {
	c.syncBucket()
	c.members[0].onBucket("bucket", "verify")
}

// failBucket needs confirms, a failover and a start while every request to the bucket fails.
func failBucket(how buckettest.Fault) func(*campaign, *node) func() {
	return func(c *campaign, _ *node) func() {
		failures := c.bucket.Stats().Failures
		c.bucket.SetFault(how)
		c.load.history.bucket.SetFault(how)
		c.await("a request meets the fault", func() error {
			if c.bucket.Stats().Failures == failures {
				return errors.New("the cluster does not use the bucket")
			}
			return nil
		})
		c.awaitConfirms()
		leader := c.healthy()
		failovers := []fault{{name: "kill", inject: kill}, {name: "terminate", inject: terminate}, {name: "pause", inject: pause}}
		heal := failovers[c.rng.IntN(len(failovers))].start(c, leader)
		return func() {
			heal()
			c.healthy()
			losePower(c, c.small)()
			c.bucket.SetFault(buckettest.Healthy)
			c.load.history.bucket.SetFault(buckettest.Healthy)
			c.syncBucket()
		}
	}
}

// loseAllDisks rebuilds the cluster on the target from the newest point. The same clients then continue.
func loseAllDisks(c *campaign, n *node) func() {
	w := c.load
	var rewinds []func()
	for _, h := range w.churns {
		rewinds = append(rewinds, h.savepoint(c))
	}
	saved := w.savepoint()
	c.syncBucket()
	c.hold(longestFault) // the newest point is then usually a scheduled one
	start := onAll(loseDisk)(c, nil)
	w.consumers.cancel()
	w.publishers.stop(c)
	w.consumers.stop(c)
	must.Succeed(c, w.err())
	w.rewind(saved, "invoices")
	return func() {
		w.history.restore()
		n.onBucket("restore", bucketURL, "--data", n.Options.Data, "--take-over")
		c.firemq("doctor", "--data", n.Options.Data)
		c.firemq("cluster", "init", "--data", n.Options.Data)
		start()
		sequence(rewinds...)()
		w.consumers.resume(c)
		// The downstream broker may still have its own fault.
		local := slices.DeleteFunc(slices.Clone(w.live), func(s *sink) bool { return s.downstream })
		w.readAll(nil, c.hosts, []reader{{w.backlog, consumeAMQP("backlog", w.backlog)}}, local...)
		c.note("  the restored messages are complete")
		w.publishers.resume(c)
		c.awaitConfirms()
		c.syncBucket()
	}
}
