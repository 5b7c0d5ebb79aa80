package metrics

import (
	"cmp"
	"slices"

	"github.com/firemq/firemq/internal/quota"
	"github.com/firemq/firemq/internal/usage"
)

// maxUsageRows is the number of vhosts, users, objects and limits of each kind that /metrics lists.
// Together they take up to about 3 MB. /metrics/per-object has no limit.
const maxUsageRows = 1000

var ownerFamilies = []rowFamily[usage.Owner]{
	{"", "connections", "gauge", "Open connections", func(o *usage.Owner) int64 { return int64(o.Connections) }},
	{"", "channels", "gauge", "Open channels", func(o *usage.Owner) int64 { return int64(o.Channels) }},
	{"", "consumers", "gauge", "Consumers", func(o *usage.Owner) int64 { return int64(o.Consumers) }},
	{"", "messages_published_total", "counter", "Messages received from publishers", func(o *usage.Owner) int64 { return int64(o.Published) }},
	{"", "messages_delivered_total", "counter", "Messages delivered to clients", func(o *usage.Owner) int64 { return int64(o.Delivered) }},
	{"", "published_bytes_total", "counter", "Size of the published bodies", func(o *usage.Owner) int64 { return int64(o.PublishedBytes) }},
	{"", "received_bytes_total", "counter", "Bytes received from the network", func(o *usage.Owner) int64 { return int64(o.Received) }},
	{"", "sent_bytes_total", "counter", "Bytes sent to the network", func(o *usage.Owner) int64 { return int64(o.Sent) }},
}

var vhostFamilies = []rowFamily[usage.VHost]{
	{"", "disk_bytes", "gauge", "Disk space of a vhost's messages, without the trash", func(v *usage.VHost) int64 { return v.Disk }},
	{"", "memory_bytes", "gauge", "Estimated memory of a vhost's messages, definitions and clients", func(v *usage.VHost) int64 { return v.Memory }},
	{"", "trash_bytes", "gauge", "Estimated size of a vhost's trash", func(v *usage.VHost) int64 { return v.Trash }},
	{"", "queues", "gauge", "Queues and streams", func(v *usage.VHost) int64 { return int64(v.Queues) }},
	{"", "exchanges", "gauge", "Exchanges, without the predeclared ones", func(v *usage.VHost) int64 { return int64(v.Exchanges) }},
	{"", "bindings", "gauge", "Bindings", func(v *usage.VHost) int64 { return int64(v.Bindings) }},
}

// usageWriter writes a usage.Report. It must not change the report, which the findings also read.
type usageWriter struct {
	*exposition
	all     bool // no limit on the rows
	omitted int
}

func writeUsage(e *exposition, g *Registry, r *usage.Report) {
	const disk = "firemq_disk_used_bytes"
	e.family(disk, "gauge", "Disk space of the journal and the streams, by use")
	e.int(disk, labels("use", "vhosts"), r.Disk.VHosts)
	e.int(disk, labels("use", "trash"), r.Disk.Trash)
	e.int(disk, labels("use", "reclaimable"), r.Disk.Reclaimable)
	e.int(disk, labels("use", "journal"), r.Disk.Journal)
	var definitions int64
	for i := range r.VHosts {
		definitions += r.VHosts[i].DefinitionMemory
	}
	e.one("firemq_definitions_memory_bytes", "gauge", "Estimated memory of queues, exchanges and bindings, without messages", definitions)
	e.one("firemq_definitions_memory_limit_bytes", "gauge", "Memory of definitions at which declarations fail, or 0 for none", r.MaxDefinitionMemory)
	if g.NoQueues {
		return
	}
	w := &usageWriter{exposition: e, all: g.Objects}
	w.vhosts(r.VHosts)
	w.objects(r.VHosts)
	if g.Users {
		w.users(r.Users)
	}
	e.one("firemq_metrics_usage_omitted", "gauge",
		"Vhosts, users, objects and limits without usage series in this scrape; /metrics/per-object lists all", int64(w.omitted))
}

// heaviest returns the rows that a scrape lists. Ties keep their order, so that the set changes little.
func heaviest[T any](w *usageWriter, rows []T, weight func(*T) float64) []*T {
	type entry struct {
		index  int
		weight float64
	}
	order := make([]entry, len(rows))
	for i := range rows {
		order[i] = entry{i, weight(&rows[i])}
	}
	if !w.all && len(rows) > maxUsageRows {
		slices.SortFunc(order, func(a, b entry) int { return cmp.Or(cmp.Compare(b.weight, a.weight), a.index-b.index) })
		order = order[:maxUsageRows]
		w.omitted += len(rows) - maxUsageRows
	}
	shown := make([]*T, len(order))
	for i, o := range order {
		shown[i] = &rows[o.index]
	}
	return shown
}

func writeTable[T any](e *exposition, prefix string, families []rowFamily[T], rows []*T) {
	for _, f := range families {
		writeRows(e, prefix+f.name, f.kind, f.help, rows, func(row **T) int64 { return f.value(*row) })
	}
}

func (w *usageWriter) vhosts(all []usage.VHost) {
	shown := heaviest(w, all, func(v *usage.VHost) float64 { return float64(v.Stored.Total() + v.Memory) })
	const stored = "firemq_vhost_stored_bytes"
	w.family(stored, "gauge", "Bytes that count toward max-bytes, by state")
	var owners []*usage.Owner
	var text []byte
	w.labels.reset()
	for _, v := range shown {
		owners = append(owners, &v.Owner)
		w.labels.add("vhost", v.Name)
		for state, n := range v.Stored {
			text = appendLabels(text[:0], "vhost", v.Name, "state", usage.State(state).String())
			w.int(stored, text, n)
		}
	}
	writeTable(w.exposition, "firemq_vhost_", vhostFamilies, shown)
	writeTable(w.exposition, "firemq_vhost_", ownerFamilies, owners)
	var limits []limitRow
	for i := range all {
		limits = appendLimits(limits, &all[i].Owner)
	}
	w.limits(quota.VHost, limits)
}

func (w *usageWriter) users(all []usage.Owner) {
	shown := heaviest(w, all, func(u *usage.Owner) float64 { return float64(u.Connections) })
	w.labels.reset()
	for _, u := range shown {
		w.labels.add("user", u.Name)
	}
	writeTable(w.exposition, "firemq_user_", ownerFamilies, shown)
	var limits []limitRow
	for i := range all {
		limits = appendLimits(limits, &all[i])
	}
	w.limits(quota.User, limits)
}

type objectRow struct {
	vhost string
	*usage.Object
}

var objectFamilies = []rowFamily[objectRow]{
	{"", "stored_bytes", "gauge", "Bytes that a queue, stream or exchange stores, in all states", func(o *objectRow) int64 { return o.Stored.Total() }},
	{"", "disk_bytes", "gauge", "Disk space of a queue, stream or exchange", func(o *objectRow) int64 { return o.Disk }},
}

func (w *usageWriter) objects(vhosts []usage.VHost) {
	var all []objectRow
	for i := range vhosts {
		for j := range vhosts[i].Objects {
			all = append(all, objectRow{vhosts[i].Name, &vhosts[i].Objects[j]})
		}
	}
	shown := heaviest(w, all, func(o *objectRow) float64 { return float64(o.Stored.Total()) })
	w.labels.reset()
	for _, o := range shown {
		w.labels.add("vhost", o.vhost, "kind", string(o.Kind), "name", o.Name)
	}
	writeTable(w.exposition, "firemq_object_", objectFamilies, shown)
}

type limitRow struct {
	owner string
	*quota.Status
}

func appendLimits(rows []limitRow, o *usage.Owner) []limitRow {
	for i := range o.Limits {
		rows = append(rows, limitRow{o.Name, &o.Limits[i]})
	}
	return rows
}

// limits has its own ranking, because alerts need a full limit even if its owner is small.
func (w *usageWriter) limits(kind quota.Kind, all []limitRow) {
	shown := heaviest(w, all, func(l *limitRow) float64 { return float64(bit(l.Reached)) + float64(l.Used)/float64(max(l.Max, 1)) })
	w.labels.reset()
	for _, l := range shown {
		w.labels.add(string(kind), l.owner, "limit", l.Name)
	}
	write := func(suffix, metricType, help string, value func(*limitRow) (n float64, applies bool)) {
		name := "firemq_" + string(kind) + "_limit_" + suffix
		w.family(name, metricType, help)
		for i, l := range shown {
			if n, applies := value(l); applies {
				w.float(name, w.labels.of(i), n)
			}
		}
	}
	write("max", "gauge", "Value of a limit", func(l *limitRow) (float64, bool) { return float64(l.Max), true })
	write("used", "gauge", "Use of a limit, except for rates", func(l *limitRow) (float64, bool) { return float64(l.Used), !quota.IsRate(l.Name) })
	write("reached", "gauge", "1 if clients wait or are refused at a limit", func(l *limitRow) (float64, bool) { return float64(bit(l.Reached)), true })
	write("throttled_seconds_total", "counter", "Time for which connections have waited at a limit on the publish rate",
		func(l *limitRow) (float64, bool) { return l.Throttled.Seconds(), quota.IsRate(l.Name) })
	if kind == quota.VHost {
		write("blocked_connections", "gauge", "Connections that wait at a limit on stored bytes",
			func(l *limitRow) (float64, bool) {
				return float64(l.Blocked), quota.CountsBytes(l.Name) && !quota.IsRate(l.Name)
			})
	}
}
