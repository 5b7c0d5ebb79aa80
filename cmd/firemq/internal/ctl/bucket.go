package ctl

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/firemq/firemq/internal/apiclient"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/internal/points"
	"github.com/firemq/firemq/mgmt/api"
)

const takeOverEffect = `This broker's data will become the newest restore point. The other broker's points will expire
after %s, and data that only they hold is then lost. To get that data instead, use firemq restore.
Stop the other broker first. Giving up its offloaded stream segments needs --discard-offloaded.`

// AddOverrides defines the flags that turn off the checks of a take-over.
func AddOverrides(flags *pflag.FlagSet, o *points.Overrides) {
	flags.BoolVar(&o.Force, "force", false, "take over without checking that no other broker is running")
	flags.BoolVar(&o.DiscardOffloaded, "discard-offloaded", false, "take over even if offloaded stream messages are lost")
}

func (x *ctl) bucketVerb() *cobra.Command {
	var yes bool
	var overrides points.Overrides
	var timeout time.Duration
	status := x.verb("status", "Show the state of continuous backup and tiered storage", func([]string) error {
		return x.showBucket(x.readBucket())
	})
	sync := x.verb("sync", "Write a restore point with everything that is confirmed, and wait for it", func([]string) error {
		b, err := x.awaitBucket(ops.SyncBucket.With(ops.BucketWait{Timeout: int(timeout / time.Second)}), timeout)
		if err == nil && b.Offload != nil && b.Offload.LostObjects > 0 {
			return errors.New("the point was written, but the bucket lacks offloaded messages: see firemq ctl diagnose")
		}
		return err
	})
	takeOver := x.verb("take-over", "Make this broker the writer of a prefix that has another broker's restore points", func([]string) error {
		if !yes {
			err := x.confirmTakeOver()
			if err != nil {
				return err
			}
		}
		if !overrides.Force {
			fmt.Fprintln(x.t.err, "note: checking that no other broker is running can take 75 seconds")
		}
		in := ops.BucketTakeOver{Timeout: int(timeout / time.Second), Force: overrides.Force, DiscardOffloaded: overrides.DiscardOffloaded}
		_, err := x.awaitBucket(ops.TakeOverBucket.With(in), timeout)
		return err
	})
	takeOver.Long = "Take-over ends the states guest and conflict.\n\n" + fmt.Sprintf(takeOverEffect, "--bucket-keep")
	takeOver.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation")
	AddOverrides(takeOver.Flags(), &overrides)
	for _, c := range []*cobra.Command{sync, takeOver} {
		c.Flags().Var(newSeconds(&timeout, 10*time.Minute), "timeout", "fail after this time; the upload continues")
	}
	root := &cobra.Command{
		Use: "bucket", Short: "Show or control continuous backup", Args: noArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			return usagef("specify status, sync or take-over: see %s --help", c.CommandPath())
		},
	}
	root.AddCommand(status, sync, takeOver)
	return root
}

func (x *ctl) readBucket() (api.BucketStatus, error) { return x.callBucket(ops.GetBucket.At()) }

func (x *ctl) callBucket(call ops.Call) (status api.BucketStatus, err error) {
	body, err := x.call(call)
	if apiclient.IsNotFound(err) {
		return status, errors.New("this broker does not support continuous backup: upgrade it")
	}
	if err != nil {
		return status, err
	}
	err = apiclient.Decode(body, &status)
	return status, err
}

func (x *ctl) awaitBucket(call ops.Call, timeout time.Duration) (api.BucketStatus, error) {
	if timeout < time.Second || timeout > 24*time.Hour {
		return api.BucketStatus{}, usagef("--timeout must be between 1s and 24h")
	}
	x.brokerWait = timeout
	b, err := x.callBucket(call)
	return b, x.showBucket(b, err)
}

func (x *ctl) confirmTakeOver() error {
	b, err := x.readBucket()
	if err != nil {
		return err
	}
	if b.State == api.BucketOff {
		return errors.New("continuous backup is off: start the broker with --bucket")
	}
	fmt.Fprintf(x.t.err, takeOverEffect+"\n", shortDuration(b.KeepSeconds))
	if o := b.Offload; o != nil && o.BucketError != "" {
		fmt.Fprintf(x.t.err, "WARNING: this bucket is outdated or wrong, and may lack this broker's %s. Check the URL.\n",
			count(o.Segments, "offloaded segment"))
	}
	fmt.Fprintf(x.t.err, "Take over %s? [y/N] ", printable(b.URL))
	answer, _ := bufio.NewReader(x.t.in).ReadString('\n') // no answer declines
	if !slices.Contains([]string{"y", "yes"}, strings.ToLower(strings.TrimSpace(answer))) {
		return errors.New("nothing was changed: answer yes, or use --yes")
	}
	return nil
}

var bucketStates = map[string]string{
	api.BucketStarting: "starting (the broker has not listed and accepted the bucket yet)",
	api.BucketGuest:    "guest (NOT backed up, because the prefix has another broker's points; see firemq ctl diagnose)",
	api.BucketConflict: "conflict (another broker uses the prefix too; see firemq ctl diagnose)",
}

// showBucket takes the results of callBucket.
func (x *ctl) showBucket(b api.BucketStatus, err error) error {
	switch {
	case err != nil:
		return err
	case x.asJSON:
		return x.printJSON(b)
	case b.State == api.BucketOff && b.Offload != nil:
		return x.printFacts(append([][2]string{{"State", "off"}}, offloadFacts(b.Offload)...))
	case b.State == api.BucketOff:
		return x.say("continuous backup is off: start the broker with --bucket")
	}
	var points, lag, size, missing string
	if b.State != api.BucketGuest {
		lag = age(int64(b.AgeSeconds * 1000))
	}
	if b.Writer != "" { // otherwise the broker has not listed the objects
		points = "none yet, so nothing can be restored"
		size = fmt.Sprintf("%s stored, %s pending", byteSize(b.StoredBytes), byteSize(b.PendingBytes))
	}
	if b.Points > 0 {
		points = fmt.Sprintf("%d, from %s to %s", b.Points, pointTime(b.OldestPoint), pointTime(b.NewestPoint))
	}
	if b.MissingObjects > 0 {
		missing = count(b.MissingObjects, "object") + "; see firemq bucket verify"
	}
	if b.Offload != nil && b.Offload.BucketError == b.Error {
		b.Error = "" // offloadFacts has it
	}
	return x.printFacts(append([][2]string{
		{"Bucket", b.URL},
		{"State", cmp.Or(bucketStates[b.State], b.State)},
		{"Writer", b.Writer},
		{"Other writer", b.OtherWriter},
		{"Schedule", fmt.Sprintf("every %s, kept for %s", shortDuration(b.IntervalSeconds), shortDuration(b.KeepSeconds))},
		{"Points", points},
		{"Age", lag},
		{"Size", size},
		{"Error", b.Error},
		{"Cleanup error", b.CleanupError},
		{"Missing", missing},
		{"Damaged files", strings.Join(b.DamagedFiles, ", ")},
	}, offloadFacts(b.Offload)...))
}

// offloadFacts is empty until a stream uses tiered storage. o may be nil.
func offloadFacts(o *api.OffloadStatus) [][2]string {
	if o == nil || o.Segments == 0 && o.Requests == 0 && o.Paused == "" {
		return nil
	}
	var lost string
	if o.LostObjects > 0 {
		lost = count(o.LostObjects, "object") + " of offloaded segments; see firemq ctl diagnose"
	}
	return [][2]string{
		{"Offloaded", fmt.Sprintf("%s in %s", byteSize(o.Bytes), count(o.Segments, "segment"))},
		{"Cold reads", fmt.Sprintf("%s, %s (%d failed), %s waiting",
			byteSize(o.ColdReadBytes), count(int(o.Requests), "request"), o.FailedRequests, count(o.WaitingReaders, "reader"))},
		{"Cache", fmt.Sprintf("%s of %s", byteSize(o.CacheBytes), byteSize(o.CacheLimit))},
		{"Wrong bucket", o.BucketError},
		{"Offloading paused", o.Paused},
		{"Read error", o.ReadError},
		{"Lost", lost},
	}
}

// printFacts prints the names that have a value.
func (x *ctl) printFacts(rows [][2]string) error {
	w := tabwriter.NewWriter(x.t.out, 0, 0, 2, ' ', 0)
	for _, row := range rows {
		if row[1] != "" {
			fmt.Fprintf(w, "%s\t%s\n", row[0], printable(row[1]))
		}
	}
	return w.Flush()
}
