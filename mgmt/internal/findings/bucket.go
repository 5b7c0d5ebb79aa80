package findings

import (
	"fmt"
	"strings"
	"time"

	"github.com/firemq/firemq/mgmt/api"
)

// uploadAllowance is how far the backup may lag beyond two intervals. The alert rules use it too.
const uploadAllowance = time.Minute

// bucket reports the problems of continuous backup. No health check or probe depends on them, because
// a restart repairs none.
func (d *doctor) bucket() {
	b := d.Bucket
	if d.onlyUser != "" || b.State == api.BucketOff || b.State == api.BucketStandby { // /api/bucket needs the monitoring tag too
		return
	}
	const stopOther = `stop the other broker and run "%s".`
	age := time.Duration(b.AgeSeconds * float64(time.Second))
	interval := time.Duration(b.IntervalSeconds * float64(time.Second))
	switch b.State {
	case api.BucketGuest:
		d.node("bucket-guest", "The broker is not backed up, because its bucket has another broker's restore points.",
			fmt.Sprintf("%s has points of the writer %s, which this data directory does not know.", b.URL, b.OtherWriter),
			"If this broker has lost its data, restore it from the bucket. If it is a copy without offloaded streams, remove --bucket or use another prefix. "+
				"If its data should replace the backup, "+stopOther, takeOver)
	case api.BucketConflict:
		d.node("bucket-conflict", "Another broker has written to the same bucket prefix, so old restore points are not removed.",
			fmt.Sprintf("%s has points or a guest marker of the writer %s. This broker is the writer %s.", b.URL, b.OtherWriter, b.Writer),
			"Give each broker its own prefix. To keep this prefix for this broker, "+stopOther, takeOver)
	}
	switch {
	case b.Error != "":
		d.node("bucket-failing", "The broker cannot write restore points.",
			fmt.Sprintf("The last attempt failed: %s. The backup is at least %s behind.", strings.TrimSuffix(b.Error, "."), lasted(age)),
			"Repair the object store or correct the bucket settings. The broker retries automatically.")
	case b.State != api.BucketGuest && age > 2*interval+uploadAllowance:
		d.node("bucket-stale", "The continuous backup lacks recent changes.",
			fmt.Sprintf("It is at least %s behind at an interval of %s%s.", lasted(age), interval, leftToUpload(b.PendingBytes)),
			"Wait if this is the first upload of a large backlog. Otherwise check the object store and the bandwidth to it.")
	}
	if b.CleanupError != "" {
		d.node("bucket-cleanup-failing", "The broker cannot remove old restore points, so the bucket grows.",
			fmt.Sprintf("The last attempt failed: %s.", strings.TrimSuffix(b.CleanupError, ".")),
			"Check that the broker may list, read and delete objects. It retries automatically.")
	}
	if b.MissingObjects > 0 {
		d.node("bucket-objects-missing", "Some restore points cannot be restored.",
			fmt.Sprintf("%s missing or archived in %s.", count(b.MissingObjects, "object is", "objects are"), b.URL),
			`Exempt the prefix from lifecycle rules that delete or archive objects. "%s" lists the affected points.`, verifyBucket)
	}
	if len(b.DamagedFiles) > 0 {
		d.node("bucket-local-damage", "The backup found damaged files on the broker's disk.",
			fmt.Sprintf("These files have wrong checksums: %s.", strings.Join(b.DamagedFiles, ", ")),
			`Check the disk, and run "%s" on the stopped broker. New restore points can have the same damage.`, runDoctor)
	}
}

// UploadDelay describes an upload that is still running after some seconds.
func UploadDelay(seconds int, pending int64) string {
	return count(seconds, "second", "seconds") + leftToUpload(pending)
}

// leftToUpload returns a clause about the pending bytes, unless they are too few to explain a delay.
func leftToUpload(pending int64) string {
	if pending < 1<<20 {
		return ""
	}
	return fmt.Sprintf(", with %s left to upload", bytesText(uint64(pending)))
}
