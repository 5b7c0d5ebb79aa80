package mgmt

import (
	"math"
	"strconv"

	"github.com/valyala/fasthttp"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/internal/private"
	"github.com/firemq/firemq/mgmt/api"
)

// withPreviews adds the preview of each destructive operation. It runs the same handler with a
// broker.Review that stops the action.
func withPreviews(list []operation) []operation {
	for _, op := range list {
		if op.Destructive {
			list = append(list, operation{op.Preview(), op.handle})
		}
	}
	return list
}

// prepareReview sets r.review if the request is destructive.
func (r *request) prepareReview() error {
	if r.op.Destructive {
		r.review = &broker.Review{DryRun: r.op.IsPreview(), By: r.user.Name}
		if err := r.readPermanent(); err != nil {
			return err
		}
	}
	// Other unknown parameters are ignored, as in RabbitMQ. The sender of these expects a protection.
	for _, name := range [...]string{"max_lost", "dry_run", "dry-run"} {
		if r.review != nil && r.QueryArgs().Has(name) {
			return badRequestf("%s is not a parameter: use %s, or put %s before the path", name, api.MaxLostParameter, api.PreviewPrefix)
		}
	}
	if !r.common.MaxLost.Present {
		return nil
	}
	if r.review == nil {
		return badRequestf("%s applies only to actions that have a preview; remove it", api.MaxLostParameter)
	}
	limit, err := ops.ParseNumber(api.MaxLostParameter, r.common.MaxLost.Text(), 0, math.MaxInt)
	r.review.MaxLost = &limit
	return err
}

func (r *request) isPreview() bool { return r.review != nil && r.review.DryRun }

// handleReviewed runs the handler, and replaces its response if the review has stopped the action.
func (r *request) handleReviewed() error {
	if r.review == nil {
		return r.op.handle(r)
	}
	before := r.markTrash()
	err := r.op.handle(r)
	switch {
	case r.review.Stopped && r.review.Exceeded():
		reason := r.review.Approve().Text
		return failed(ops.WouldLoseMessages, fasthttp.StatusConflict, "conflict", reason).because(reason)
	case r.review.Stopped:
		return r.showPreview()
	case r.review.DryRun && err == nil: // the object was deleted meanwhile
		return missing(ops.NotFound)
	case r.review.Approved && !r.review.Predicted && err == nil:
		r.Response.Header.Set(api.LostHeader, strconv.Itoa(r.review.Lost))
		r.auditDetails = append(r.auditDetails, "messages_lost", r.review.Lost)
	}
	if r.review.Permanent {
		r.auditDetails = append(r.auditDetails, "permanent", true)
	}
	if err == nil {
		r.offerUndo(before)
		r.warn(api.WarningHeader, private.Of(r.review).Warnings())
	}
	return err
}

func (r *request) showPreview() error {
	effects, omitted := r.review.Effects()
	p := &r.preview
	p.Lost, p.AtRisk, p.Omitted = r.review.Lost, r.review.AtRisk, omitted
	p.Undo, _ = r.reviewedUndo()
	p.Uncounted = r.review.Uncounted
	p.Warnings = private.Of(r.review).Warnings()
	p.Expired = private.Of(r.review).Expired()
	p.Effects = make([]api.Effect, len(effects))
	for i, e := range effects {
		p.Effects[i] = api.Effect{
			Object: objectOf(e.Object), Deleted: e.Deleted, Lost: inventoryOf(e.Lost),
			DeadLettered: e.DeadLettered, Description: e.String(),
		}
	}
	if p.Transfer != nil {
		r.explain(p.Transfer.Reason)
	}
	return r.ok(p)
}
