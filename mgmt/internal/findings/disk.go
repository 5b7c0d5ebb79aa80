package findings

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/firemq/firemq/mgmt/internal/metrics"
)

// largestQueues is how many queues the finding disk-usage names.
const largestQueues = 3

// diskUsage explains earlier findings of disk space. It names only queues of the reader's vhosts.
func (d *doctor) diskUsage(vhosts []string) {
	codes := []string{"disk-alarm", "disk-low", "cluster-disk-alarm", "journal-stalled", "compaction-behind"}
	if !slices.ContainsFunc(d.counts, func(f metrics.FindingCount) bool { return slices.Contains(codes, f.Code) }) {
		return
	}
	j, _ := d.Broker.JournalStats()
	if j.LiveSize+j.Reclaimable == 0 {
		return
	}
	cause := fmt.Sprintf("Live messages take %s, and %s is reclaimable.", bytesText(uint64(j.LiveSize)), bytesText(uint64(j.Reclaimable)))
	if trash := d.Broker.Trash().Stats(); trash.Bytes > 0 {
		cause += fmt.Sprintf(" The trash has %s, which it gives up before a disk alarm.", bytesText(uint64(trash.Bytes)))
	}
	if names := d.largestOnDisk(vhosts); len(names) > 0 {
		cause += " Largest queues: " + strings.Join(names, ", ") + "."
	}
	d.node("disk-usage", fmt.Sprintf("The journal uses %s of the disk.", bytesText(uint64(j.Bytes))), cause,
		"Consume or purge the largest queues. The broker frees reclaimable space by itself, except during a backup.")
}

func (d *doctor) largestOnDisk(vhosts []string) (names []string) {
	type usage struct {
		vhost, queue string
		bytes        int64
	}
	var all []usage
	for _, vhost := range vhosts {
		for _, q := range d.Broker.Queues(vhost) {
			c := q.Counts()
			if bytes := c.JournalBytes(); bytes > 0 {
				all = append(all, usage{vhost, q.Name(), bytes})
			}
		}
	}
	slices.SortStableFunc(all, func(a, b usage) int { return cmp.Compare(b.bytes, a.bytes) })
	for _, u := range all[:min(len(all), largestQueues)] {
		names = append(names, fmt.Sprintf("'%s' in vhost '%s' (%s)", u.queue, u.vhost, bytesText(uint64(u.bytes))))
	}
	return names
}
