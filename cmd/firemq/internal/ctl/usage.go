package ctl

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/firemq/firemq/internal/apiclient"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/internal/quota"
)

func (x *ctl) usageVerb() *cobra.Command {
	var top int
	c := x.verb("usage", "Show the storage, memory, connections and limits of vhosts and users", func([]string) error {
		if x.c.Flags().Changed("vhost") {
			return showUsage(x, ops.GetVHostUsage.With(ops.VHostUsageQuery{Top: cmp.Or(top, 20)}, x.vhost), printVHostUsage)
		}
		return showUsage(x, ops.GetUsage.With(ops.UsageQuery{Top: top}), printUsage)
	})
	c.Long = c.Short + `.
With --vhost, it shows that vhost's largest objects.

STORED is the bytes of each queue's copy of a message, with its properties, in memory or on disk.
The limit max-bytes applies to it, and list queues shows it as SIZE.
DISK is the share of the data directory, which has one copy for all queues.`
	c.Example = "  firemq ctl usage\n  firemq ctl usage --vhost shop --top 100"
	c.Flags().IntVar(&top, "top", 0, "maximum `count` of vhosts and of users (default all), or with --vhost of objects (default 20)")
	return c
}

func showUsage[T any](x *ctl, call ops.Call, write func(io.Writer, *T)) error {
	p, err := x.call(call)
	if err != nil {
		return err
	}
	if x.asJSON {
		return x.raw(p)
	}
	var response T
	if err := apiclient.Decode(p, &response); err != nil {
		return err
	}
	w := tabwriter.NewWriter(x.t.out, 0, 0, 2, ' ', 0) // an empty line begins a new table
	write(w, &response)
	return w.Flush()
}

func printUsage(w io.Writer, u *ops.Usage) {
	printVHostRows(w, u.VHosts...)
	if u.VHostsOmitted > 0 {
		printRow(w, "and "+count(u.VHostsOmitted, "other vhost"))
	}
	if d := u.Disk; d != nil {
		fmt.Fprintln(w, "\nDATA DIRECTORY\tSIZE")
		printRow(w, "messages of vhosts", roundSize(d.VHosts))
		printRow(w, "trash", roundSize(d.Trash))
		printRow(w, "reclaimable", roundSize(d.Reclaimable))
		printRow(w, "rest of the journal", roundSize(d.Journal))
		printRow(w, "other files", roundSize(d.Other))
		printRow(w, "total", roundSize(d.Total))
	}
	if len(u.Users) > 0 {
		fmt.Fprintln(w, "\nUSER\tCONNECTIONS\tCHANNELS\tPUBLISHED\tPUBLISHED-BYTES\tDELIVERED\tAT-LIMIT")
	}
	for _, o := range u.Users {
		printRow(w, o.Name, o.Connections, o.Channels, o.Published, roundSize(int64(o.PublishedBytes)), o.Delivered, reachedLimits(o.Limits))
	}
	if u.UsersOmitted > 0 {
		printRow(w, "and "+count(u.UsersOmitted, "other user"))
	}
}

func printVHostRows(w io.Writer, vhosts ...ops.VHostUsage) {
	fmt.Fprintln(w, "VHOST\tSTORED\tMAX-BYTES\tDISK\tTRASH\tMEMORY\tQUEUES\tEXCHANGES\tBINDINGS\tCONNECTIONS\tAT-LIMIT")
	for _, v := range vhosts {
		limit := ""
		if i := slices.IndexFunc(v.Limits, func(l ops.LimitUsage) bool { return l.Name == quota.MaxBytes }); i >= 0 {
			limit = roundSize(v.Limits[i].Max)
		}
		printRow(w, v.Name, roundSize(v.Stored), limit, roundSize(v.Disk), roundSize(v.Trash), roundSize(v.Memory),
			v.Queues, v.Exchanges, v.Bindings, v.Connections, reachedLimits(v.Limits))
	}
}

func printVHostUsage(w io.Writer, v *ops.VHostUsageDetails) {
	printVHostRows(w, v.VHostUsage)
	objects := v.Objects
	if v.ObjectsOmitted > 0 {
		objects = append(objects, ops.ObjectUsage{Name: "(" + count(v.ObjectsOmitted, "other") + ")", SizeUsage: v.Omitted})
	}
	if len(objects) > 0 {
		fmt.Fprintln(w, "\nTYPE\tNAME\tMESSAGES\tSTORED\tDISK\tMEMORY\tSTATES")
	}
	for _, o := range objects {
		printRow(w, o.Type, o.Name, o.Messages, roundSize(o.Stored), roundSize(o.Disk), roundSize(o.Memory), bytesByState(o.SizeUsage))
	}
	if len(v.Limits) > 0 {
		fmt.Fprintln(w, "\nLIMIT\tUSED\tMAX\tSTATE")
	}
	for _, l := range v.Limits {
		printLimit(w, l)
	}
	if len(v.Users) > 0 {
		fmt.Fprintln(w, "\nUSER\tCONNECTIONS\tCHANNELS\tCONSUMERS\tEXCLUSIVE-QUEUES")
	}
	for _, u := range v.Users {
		printRow(w, u.Name, u.Connections, u.Channels, u.Consumers, u.ExclusiveQueues)
	}
}

func printLimit(w io.Writer, l ops.LimitUsage) {
	amount := func(n int64) string { return fmt.Sprint(n) }
	if quota.CountsBytes(l.Name) {
		amount = roundSize
	}
	state := "ok"
	if l.Reached {
		state = "reached"
	}
	if l.Blocked > 0 {
		state += ", " + count(l.Blocked, "connection") + " blocked"
	}
	if l.Throttled > 0 {
		state += fmt.Sprintf(", throttled for %.1fs in total", l.Throttled)
	}
	if l.Used == nil {
		printRow(w, l.Name, "", amount(l.Max)+"/s", state)
	} else {
		printRow(w, l.Name, amount(*l.Used), amount(l.Max), state)
	}
}

func reachedLimits(limits []ops.LimitUsage) string {
	var names []string
	for _, l := range limits {
		if l.Reached {
			names = append(names, l.Name)
		}
	}
	return strings.Join(names, ",")
}

func bytesByState(s ops.SizeUsage) string {
	var parts []string
	for _, state := range slices.Sorted(maps.Keys(s.ByState)) {
		parts = append(parts, roundSize(s.ByState[state])+" "+strings.ReplaceAll(state, "_", " "))
	}
	if s.Offloaded > 0 {
		parts = append(parts, "and "+roundSize(s.Offloaded)+" only in the bucket")
	}
	return strings.Join(parts, ", ")
}

// printRow writes an empty cell as a dash.
func printRow(w io.Writer, cells ...any) {
	for i, c := range cells {
		fmt.Fprint(w, separator(i), cmp.Or(printable(fmt.Sprint(c)), "-"))
	}
	fmt.Fprintln(w)
}

func roundSize(n int64) string {
	text := fmt.Sprintf("%d B", n)
	for i, name := range []string{"KiB", "MiB", "GiB", "TiB"} {
		if unit := int64(1024) << (10 * i); n >= unit {
			text = fmt.Sprintf("%.1f %s", float64(n)/float64(unit), name)
		}
	}
	return text
}
