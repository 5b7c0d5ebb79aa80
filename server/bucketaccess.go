package server

import (
	"context"
	"fmt"
	"time"

	"github.com/firemq/firemq/internal/points"
)

const (
	accessInterval = time.Minute
	accessTimeout  = accessInterval / 2 // of a test with its retries, unless one request may take longer
)

// watchAccess tests a follower's access to the bucket until ctx ends. A follower makes no other
// request, so a wrong key would otherwise appear only at a failover.
func (c *continuousBackup) watchAccess(ctx context.Context) {
	ticker := time.NewTicker(accessInterval)
	defer ticker.Stop()
	for {
		if c.writer() == nil {
			c.testAccess(ctx)
		} else {
			c.accessError.Store("") // the writer reports its own errors
		}
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		case <-c.reloaded:
		}
	}
}

// testAccess logs only the beginning and the end of a failure.
func (c *continuousBackup) testAccess(ctx context.Context) {
	timeout := max(accessTimeout, c.s.opt.Bucket.Timeout)
	limited, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var failure string
	switch err := points.Ping(limited, c.client); {
	case ctx.Err() != nil:
		return
	case err != nil && limited.Err() != nil:
		failure = fmt.Sprintf("no listing of the bucket succeeded in %s; check the network and --bucket-endpoint", timeout)
	case err != nil:
		failure = err.Error()
	}
	switch before := c.accessFailure(); {
	case failure != "" && before == "":
		c.s.part("bucket").Warn("cannot access the bucket; this node could not continue the backup as the leader", "error", failure)
	case failure == "" && before != "":
		c.s.part("bucket").Info("this node can access the bucket again")
	}
	c.accessError.Store(failure)
}

// accessFailure returns the error of the last test, or "". c may be nil.
func (c *continuousBackup) accessFailure() string {
	if c == nil {
		return ""
	}
	failure, _ := c.accessError.Load().(string)
	return failure
}

// reload applies new keys, which a follower tests at once.
func (c *continuousBackup) reload(o BucketOptions) {
	c.client.SetKeys(o.AccessKey, o.SecretKey, o.SessionToken)
	select {
	case c.reloaded <- struct{}{}:
	default:
	}
}
