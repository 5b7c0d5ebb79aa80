package findings

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/mgmt/api"
)

// offloading reports the faults of tiered storage that concern all streams. It precedes their own findings.
func (d *doctor) offloading() {
	status := d.Bucket
	o := status.Offload
	if o == nil {
		return
	}
	d.awaitsBucket, d.lostObjects = o.WaitingReaders > 0, map[string][]api.OffloadLoss{}
	for _, l := range o.Losses {
		id, _, _ := strings.Cut(l.Segment, "-")
		d.lostObjects[id] = append(d.lostObjects[id], l)
	}
	switch {
	case status.GuestMarker:
		d.node("offload-guest", "This broker's offloaded messages are in another broker's prefix.",
			"This broker has left a marker there, so the owner reports a conflict and deletes nothing.",
			`Stop one broker, and run "%s" on the other. Give a drill read-only keys.`, takeOver)
	case status.State == api.BucketGuest && o.Segments > 0:
		d.node("offload-guest", "Another broker decides how long this broker's offloaded messages exist.",
			"The owner of the prefix deletes the objects that its own restore points no longer need.",
			"This is expected in a drill. Otherwise stop the other broker, and take over before its restore points expire.")
	}
	if o.BucketError != "" { // the other errors follow from it
		d.node("offload-bucket-wrong", "The broker lacks the bucket of its offloaded messages, so their consumers wait.",
			d.bucketDetail(o.BucketError), "Restart the broker with the bucket that has the segments. The broker has not changed either bucket.")
		return
	}
	if o.Paused != "" {
		d.node("offload-paused", "The broker cannot offload stream segments, so they fill the disk.",
			d.bucketDetail(o.Paused), "Remove the cause before the disk alarm blocks publishers. The broker retries automatically.")
	}
	if o.ReadError != "" {
		d.node("offload-reads-failing", "The broker cannot download offloaded messages, so their consumers wait.",
			d.bucketDetail(o.ReadError), "Repair the object store or correct the bucket settings. Consumers then continue without a gap.")
	}
}

// bucketDetail returns a sentence. It hides text from readers who may not use /api/bucket.
func (d *doctor) bucketDetail(text string) string {
	if d.onlyUser != "" {
		return "A user with the monitoring tag can see the details."
	}
	return capital(strings.TrimSuffix(text, ".")) + "."
}

// streamOffloading reports a stream's lost objects, and local retention that has no effect.
func (d *doctor) streamOffloading(q *broker.Queue, found reporter) {
	if lost := d.lostObjects[strconv.FormatUint(q.Stream().ID(), 10)]; len(lost) > 0 {
		first, _ := q.Stream().Log.OffsetsOf(lost[0].Segment)
		_, end := q.Stream().Log.OffsetsOf(lost[len(lost)-1].Segment)
		found("offload-objects-lost", "The bucket has lost offloaded messages of the stream, so consumers wait at the gap.",
			d.bucketDetail(fmt.Sprintf("%s affected, within the offsets %d to %d. The object %s of the segment %s is %s",
				count(len(lost), "object is", "objects are"), first, max(end, first+1)-1, lost[0].Object, lost[0].Segment, lost[0].Cause)),
			`Check the bucket's lifecycle rules, and restore the objects that "%s" lists. `+
				`If they are gone for good, "%s" lets consumers skip their messages.`, bucketStatusJSON, acknowledgeLosses)
	}
	const summary = "The stream has a local retention, but is not offloaded."
	switch q.Stream().OffloadingObstacle() {
	case policy.ErrNoBucket:
		found("stream-not-offloaded", summary, "The broker has no bucket.",
			"Start the broker with --bucket, or make sure that the stream's retention fits the disk.")
	case policy.ErrCompacted:
		found("stream-not-offloaded", summary, "The stream is compacted.",
			"Exclude the stream from the policy that sets the local retention, or use the cleanup policy delete.", policiesPage)
	}
}
