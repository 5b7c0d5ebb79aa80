package mgmt

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/valyala/fasthttp"

	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/internal/points"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/mgmt/internal/findings"
)

// Bucket is a node's continuous backup. Its methods are safe for concurrent use. Sync and TakeOver
// must return when their context ends, because shutdown and a change of leader wait for them.
type Bucket interface {
	// Status never blocks.
	Status() api.BucketStatus
	// Sync returns when a restore point has everything that was confirmed before the call, or with
	// the error of that attempt.
	Sync(ctx context.Context) error
	// TakeOver returns when this broker is the writer and has written a point. The take-over
	// continues if ctx ends.
	TakeOver(ctx context.Context) error
}

// checkedBucket is a Bucket that can refuse a take-over with points.ErrRefused.
type checkedBucket interface {
	TakeOverWith(ctx context.Context, overrides points.Overrides) error
}

func (s *Server) bucketStatus() api.BucketStatus {
	status := api.BucketStatus{State: api.BucketOff}
	if s.opt.Bucket != nil {
		status = s.opt.Bucket.Status()
	}
	if s.opt.Offload != nil {
		status.Offload = s.opt.Offload()
	}
	return status
}

func getBucket(r *request) error {
	body, err := json.Marshal(r.s.bucketStatus()) // jsonview cannot encode times
	if err != nil {
		return err
	}
	return r.send(fasthttp.StatusOK, body)
}

func syncBucket(r *request, input input[ops.BucketWait]) error {
	if r.s.opt.Bucket == nil {
		return r.noBucket()
	}
	in, err := input.decode()
	if err != nil {
		return err
	}
	return r.awaitBucket("sync", in.Timeout, Bucket.Sync)
}

func takeOverBucket(r *request, input input[ops.BucketTakeOver]) error {
	if r.s.opt.Bucket == nil {
		return r.noBucket()
	}
	in, err := input.decode()
	if err != nil {
		return err
	}
	return r.awaitBucket("take-over", in.Timeout, func(b Bucket, ctx context.Context) error {
		if checked, ok := b.(checkedBucket); ok {
			return checked.TakeOverWith(ctx, points.Overrides{Force: in.Force, DiscardOffloaded: in.DiscardOffloaded})
		}
		return b.TakeOver(ctx)
	})
}

func (r *request) noBucket() error {
	return badRequestf("continuous backup is off on %s; start the broker with --bucket", r.node()).as(ops.NoBucket)
}

// awaitBucket reports an unfinished upload as an error and not as 202, because a script may discard
// the broker's disk after a success.
func (r *request) awaitBucket(name string, seconds int, operation func(Bucket, context.Context) error) error {
	ctx, cancel := context.WithTimeout(r.s.ctx, time.Duration(seconds)*time.Second)
	defer cancel()
	err := operation(r.s.opt.Bucket, ctx)
	if err == nil {
		return getBucket(r)
	}
	// Other requests are audited only on success, but this one can still take effect.
	r.auditDetails = append(r.auditDetails, "completed", false)
	r.audit()
	status := r.s.bucketStatus()
	switch {
	case errors.Is(err, points.ErrRefused):
		return failed(ops.TakeOverRefused, fasthttp.StatusConflict, "take_over_refused", err.Error())
	case ctx.Err() != nil: // carryOut replaces this if the tenure has ended
		return failed(ops.StillRunning, fasthttp.StatusGatewayTimeout, "still_running", fmt.Sprintf(
			"the %s is still running after %s; it continues, see firemq ctl bucket status",
			name, findings.UploadDelay(seconds, status.PendingBytes)))
	case status.State == api.BucketStandby:
		return r.unavailable("the cluster's leader is changing; retry")
	case name == "sync" && status.State == api.BucketGuest:
		return failed(ops.NotWriter, fasthttp.StatusConflict, "not_writer", fmt.Sprintf("bucket %s failed: %v", name, err))
	}
	return failed(ops.BucketFailed, fasthttp.StatusBadGateway, "bucket_error", fmt.Sprintf("bucket %s failed: %v", name, err))
}
