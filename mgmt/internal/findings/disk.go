package findings

import (
	"fmt"
	"slices"
	"strings"

	"github.com/firemq/firemq/internal/cluster/status"
	"github.com/firemq/firemq/internal/quota"
	"github.com/firemq/firemq/internal/usage"
	"github.com/firemq/firemq/journal"
)

// Only the finding disk-usage advises a removal, because only it knows what that would free.
const (
	addSpace     = `Free or add disk space. Run "%s" to see what the broker stores.`
	addNodeSpace = `Free or add disk space on that node. Run "%s" to see what the broker stores.`
)

// journalSlack returns what a removal from the journal may fail to free. The newest segment stays,
// another can become the spare, and compaction skips a segment with up to 3 percent of waste.
func (d *doctor) journalSlack() int64 {
	j, _ := d.Broker.JournalStats()
	return 2*journal.DefaultSegmentBytes + j.Bytes*3/100
}

func diskOfVHost(v *usage.VHost) int64   { return v.Disk }
func diskOfObject(o *usage.Object) int64 { return o.Disk }

// diskUsage explains earlier findings of disk space.
func (d *doctor) diskUsage() {
	// A reader without the monitoring tag sees no findings of other nodes, but its publishers wait too.
	blocked := d.Cluster != nil && slices.ContainsFunc(d.Cluster.Nodes, func(n status.Node) bool { return n.BlocksPublishers })
	if !blocked && !d.hasFound("disk-alarm", "disk-low", "cluster-disk-alarm", "cluster-node-disk-full", "journal-stalled", "compaction-behind") {
		return
	}
	disk := d.account.Disk
	if disk.Total() == 0 {
		return
	}
	vhosts, _ := ranked(d.account.VHosts, diskOfVHost)
	if len(vhosts) > 0 && !d.visible[vhosts[0].Name] {
		d.node("disk-usage", "Another vhost has the most data on disk.", "All vhosts share the disk, and you have no access to that one.", askOperator)
		return
	}
	summary := "No vhost has messages on disk."
	var cause string
	var fix advice
	missing := d.missingDisk()
	short := shortage{missing: missing, onDisk: true, slack: d.journalSlack()}
	if len(vhosts) > 0 {
		v := vhosts[0]
		short.vhost = v.Name
		short.objects, _ = ranked(v.Objects, diskOfObject)
		summary = fmt.Sprintf("Vhost '%s' has the most data on disk, %s.", v.Name, sizeText(v.Disk))
		cause = describeObjects(short.objects, diskOfObject) + d.nextOnDisk(vhosts[1:])
	}
	if d.onlyUser == "" {
		cause += fmt.Sprintf(" All vhosts take %s, the trash %s, and reclaimable space %s.",
			sizeText(disk.VHosts), sizeText(disk.Trash), sizeText(disk.Reclaimable))
	}
	switch {
	case missing <= 0:
		fix.say("Follow the action of the finding about the disk. The broker frees reclaimable space by itself, except during a backup.")
	case disk.Trash+disk.Reclaimable-short.slack >= missing:
		fix.say("No message needs to be removed. The broker empties the trash before a disk alarm, and frees reclaimable space, except during a backup.")
	case disk.VHosts < missing:
		fix.say("The disk needs %s more, which removing messages cannot free. Delete other files, enlarge the disk, or lower limits.disk_free.", sizeText(missing))
	default:
		fix.say("The disk needs %s more.", sizeText(missing))
		d.adviseOn(short, &fix)
		contain(vhosts[0], quota.MaxBytes, &fix)
	}
	d.node("disk-usage", summary, strings.TrimSpace(cause), fix.format, fix.args...)
}

func (d *doctor) nextOnDisk(vhosts []*usage.VHost) string {
	var parts []string
	for _, v := range vhosts {
		if d.visible[v.Name] && len(parts) < maxNamed {
			parts = append(parts, fmt.Sprintf("'%s' (%s)", v.Name, sizeText(v.Disk)))
		}
	}
	if parts == nil {
		return ""
	}
	return " Other vhosts: " + strings.Join(parts, ", ") + "."
}

// missingDisk returns the bytes that the fullest node needs. It is not positive if free bytes are not
// the problem, as with a manual alarm, or if their number is unknown.
func (d *doctor) missingDisk() (missing int64) {
	toClear := func(limit, free int64) int64 { return limit + limit/20 - free } // as in flow.Plan
	limit, free := int64(d.Machine.DiskLimit), int64(d.Machine.DiskFree)-int64(d.Machine.DiskReserved)
	switch {
	case d.Machine.InodeAlarm:
		return 0
	case d.hasFound("journal-stalled"):
		missing = toClear(max(limit, journal.DefaultSegmentBytes), free)
	case d.hasFound("disk-alarm"):
		missing = toClear(limit, free)
	case d.hasFound("disk-low"):
		missing = limit + limit/4 - free
	}
	if d.Cluster == nil {
		return missing
	}
	for _, n := range d.Cluster.Nodes {
		switch {
		case n.Name == d.Cluster.Self || !n.Reachable:
		case n.InodeAlarm:
			return 0
		case n.DiskAlarm || n.BlocksPublishers:
			missing = max(missing, toClear(n.DiskFreeLimit, n.DiskFree-int64(n.LagBytes)))
		}
	}
	return missing
}
