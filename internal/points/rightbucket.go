package points

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/firemq/firemq/internal/offload"
)

// wrongBucket refuses a prefix that does not continue the directory's history. Writing there would split
// the backup, or a stream, between two places.
type wrongBucket struct {
	problem  string
	expected string // the URL, or "" if that has not changed
}

func (e *wrongBucket) Error() string {
	fix := "check the bucket's mount or --bucket-endpoint"
	if e.expected != "" {
		fix = "correct --bucket, or copy the remaining objects from " + e.expected
	}
	return fmt.Sprintf(`%s; %s; only if they are lost for good, run "firemq ctl bucket take-over"`, e.problem, fix)
}

func isWrongBucket(err error) bool {
	_, wrong := errors.AsType[*wrongBucket](err)
	return wrong
}

// checkBucket accepts the directory's own prefix, a complete copy of it, and any unrelated prefix unless
// segments are offloaded. It changes nothing.
func (o *Options) checkBucket(ctx context.Context, h *History, owner *ownership) error {
	const (
		lacksSegments = "this bucket does not have the offloaded stream segments"
		outdated      = "this bucket is outdated, because it lacks this broker's newest restore points"
		unmounted     = "this directory is probably not mounted, because it lacks this broker's restore points"
	)
	index := o.offloadedNow()
	segments, _ := index.Totals()
	expected := owner.Bucket
	if expected == "" && segments > 0 {
		expected = o.Tier.Index.Bucket()
	}
	if strings.TrimSuffix(expected, "/") == strings.TrimSuffix(o.URL, "/") {
		expected = ""
	}
	moved := expected != ""
	current := owner.hasNewestIn(h.all)
	switch {
	case current && !moved:
		return nil // a missing object is then a loss
	case current, o.Lenient && segments == 0:
	case slices.ContainsFunc(h.Points, owner.Known.cover):
		return &wrongBucket{outdated, expected}
	case segments == 0 && len(h.all) == 0 && !owner.Point.IsZero() && !moved && strings.HasPrefix(o.URL, "file:"):
		return &wrongBucket{unmounted, expected}
	}
	missing, err := o.missingSegments(ctx, index)
	// In its own prefix, a guest misses the segments that the owner has deleted.
	if count := missing.segments(); count > 0 && (moved || count == segments) {
		return &wrongBucket{lacksSegments, expected}
	}
	return err
}

// missingSegments omits the losses that an operator has acknowledged.
func (o *Options) missingSegments(ctx context.Context, index *offload.Listing) (streamTotals, error) {
	if segments, _ := index.Totals(); segments == 0 {
		return nil, nil
	}
	objects, err := listObjects(ctx, o.Store)
	if err != nil {
		return nil, err
	}
	missing := streamTotals{}
	for f := range index.Files() {
		if slices.ContainsFunc(fileOf(f).Extents, func(e extent) bool { return !e.lost && objects.check(e) != nil }) {
			missing.add(f)
		}
	}
	return missing, nil
}

// reportBucket passes the result of checkBucket to the readers of offloaded segments.
func (o *Options) reportBucket(err error) {
	segments, _ := o.offloadedNow().Totals()
	if o.Tier != nil && (err == nil || segments > 0 && isWrongBucket(err)) {
		o.Tier.SetVerified(err)
	}
}
