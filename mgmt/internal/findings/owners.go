package findings

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/firemq/firemq/internal/usage"
	"github.com/firemq/firemq/mgmt/internal/metrics"
)

// This file ranks the vhosts, users and objects of the usage report. A scrape reads the same report
// at the same time, so nothing here sorts it in place.

// maxNamed is how many vhosts or objects a finding names.
const maxNamed = 3

// askOperator is the action for a reader who cannot see the vhost that causes a problem.
const askOperator = "Ask a user with the monitoring or administrator tag to identify the vhost."

func (d *doctor) readUsage(vhosts []string) {
	if d.Usage != nil {
		d.account = *d.Usage
	} else {
		d.account = *d.Broker.Usage().Report()
	}
	d.visible = make(map[string]bool, len(vhosts))
	for _, name := range vhosts {
		d.visible[name] = true
	}
}

func (d *doctor) hasFound(codes ...string) bool {
	return slices.ContainsFunc(d.counts, func(f metrics.FindingCount) bool { return slices.Contains(codes, f.Code) })
}

// ranked returns the items with a positive size, the largest first, and the sum of the sizes.
func ranked[T any](items []T, size func(*T) int64) (list []*T, sum int64) {
	for i := range items {
		if n := size(&items[i]); n > 0 {
			list = append(list, &items[i])
			sum += n
		}
	}
	slices.SortStableFunc(list, func(a, b *T) int { return cmp.Compare(size(b), size(a)) })
	return list, sum
}

// largestUser returns a sentence about the user with the most of something in a vhost, or "".
func (d *doctor) largestUser(v *usage.VHost, noun string, size func(usage.Clients) int) string {
	var user string
	var most int
	for name, clients := range v.ByUser {
		if n := size(clients); n > most || n == most && name < user {
			user = name
			most = n
		}
	}
	switch {
	case most == 0:
		return ""
	case !d.sees(user):
		return fmt.Sprintf(" Another user has the most %ss.", noun)
	}
	return fmt.Sprintf(" User '%s' has %s in the vhost.", user, count(most, noun, noun+"s"))
}

func connectionsOf(c usage.Clients) int     { return c.Connections }
func channelsOf(c usage.Clients) int        { return c.Channels }
func exclusiveQueuesOf(c usage.Clients) int { return c.ExclusiveQueues }

// mainState returns the state with the most bytes.
func mainState(b usage.Bytes) usage.State { return usage.State(slices.Index(b[:], slices.Max(b[:]))) }

var stateNotes = [usage.States]string{
	usage.Unacked: ", mostly unacknowledged", usage.Delayed: ", mostly delayed",
	usage.DeadLetters: ", mostly dead letters", usage.Held: " of delayed messages",
}

func objectName(o *usage.Object) string {
	if o.Kind == usage.ProtocolState {
		return "protocol state"
	}
	return fmt.Sprintf("%s '%s'", o.Kind, o.Name)
}

// describeObjects returns a sentence that names the first of ranked objects, and sums the others.
func describeObjects(objects []*usage.Object, size func(*usage.Object) int64) string {
	if len(objects) == 0 {
		return ""
	}
	var parts []string
	var rest int64
	for i, o := range objects {
		if i < maxNamed {
			parts = append(parts, fmt.Sprintf("%s (%s%s)", objectName(o), sizeText(size(o)), stateNotes[mainState(o.Stored)]))
		} else {
			rest += size(o)
		}
	}
	if rest > 0 {
		parts = append(parts, fmt.Sprintf("and %d more with %s in total", len(objects)-maxNamed, sizeText(rest)))
	}
	return " Largest objects: " + strings.Join(parts, ", ") + "."
}

// sizeText is bytesText for sizes that can be small.
func sizeText(n int64) string {
	switch {
	case n < 1<<10:
		return count(int(n), "byte", "bytes")
	case n < 1<<20:
		return fmt.Sprintf("%.1f KiB", float64(n)/(1<<10))
	}
	return bytesText(uint64(n))
}
