package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/firemq/firemq/cmd/firemq/internal/cli"
	"github.com/firemq/firemq/cmd/firemq/internal/console"
	"github.com/firemq/firemq/cmd/firemq/internal/ctl"
	"github.com/firemq/firemq/internal/backup"
	"github.com/firemq/firemq/internal/bucket"
	"github.com/firemq/firemq/internal/points"
	"github.com/firemq/firemq/internal/shell"
	"github.com/firemq/firemq/server"
)

// maxCountedBytes is the largest point whose messages a restore counts. That second pass over the data
// takes about as long as the download, which has verified the checksums already.
const maxCountedBytes = 256 << 20

type restoreCommand struct {
	t                           terminal
	data                        string
	choice                      pointChoice
	takeOver, download, ifEmpty bool
	noResume                    bool
	overrides                   points.Overrides
	offsets                     offsetChoice
}

const keepOffsetsFlag = "keep-offsets"

// offsetChoice says how streams continue after a restore or a cluster's recovery.
type offsetChoice struct{ keep bool }

func (o *offsetChoice) addFlag(t terminal, c *cobra.Command) {
	f := pflag.NewFlagSet("", pflag.ContinueOnError) // its own, because an archive refuses the bucket's variables
	f.BoolVar(&o.keep, keepOffsetsFlag, false, "continue streams without a gap in their offsets; safe only if no message is lost")
	withEnv(f, keepOffsetsFlag)
	c.Flags().AddFlagSet(f)
	c.PreRunE = func(*cobra.Command, []string) error { return cli.FromEnv(t.env, f) }
}

// apply follows the completion of the directory, so an interruption leaves the safe choice.
func (o *offsetChoice) apply(dir string) error {
	if !o.keep {
		return nil
	}
	return backup.KeepOffsets(dir)
}

func newRestore(t terminal) *cobra.Command {
	r := &restoreCommand{t: t}
	c := &cobra.Command{
		Use:   "restore FILE|URL",
		Short: "Restore a backup into an empty data directory",
		Long: `Restore verifies a backup and extracts it into a new or empty data directory. Run it as the user
that runs the broker.

FILE is an archive from "firemq ctl backup", or - for standard input. It takes only --data,
--if-empty and --keep-offsets.

URL is a continuous backup, as s3://BUCKET/PREFIX or file:///PATH. The bucket's settings come from
the same flags, environment and configuration file as the broker's. Without --take-over, restore
only reads the bucket. Offloaded stream segments stay there, unless you add --download. After an
interruption, repeat the command to continue the download.

Streams continue at much higher offsets, so that running consumers skip no new message.

The result is a standalone directory. "firemq cluster init" converts it for a cluster.`,
		Example: `  firemq restore backup.tar --data /var/lib/firemq
  firemq restore s3://acme/mq --data /var/lib/firemq --take-over
  firemq restore s3://acme/mq --data drill --at 2027-01-05T09:30:00Z`,
		Args: argsBetween(1, 1),
		RunE: func(c *cobra.Command, a []string) error { return r.run(c, a[0]) },
	}
	f := c.Flags()
	f.Var(&settingFlag{kind: "directory"}, "data", "new or empty data `directory`")
	r.choice.addFlags(f)
	f.BoolVar(&r.takeOver, "take-over", false, "make the directory the bucket's owner, to replace a broker that is lost")
	ctl.AddOverrides(f, &r.overrides)
	f.BoolVar(&r.download, "download", false, "also download offloaded stream segments, so that the directory needs no bucket")
	f.BoolVar(&r.noResume, "no-resume", false, "discard the download of an interrupted restore, and leave none after an error")
	f.BoolVar(&r.ifEmpty, "if-empty", false, "succeed without a change if the directory has data, or the bucket has no restore points")
	r.offsets.addFlag(t, c)
	addBucketSettings(f)
	return c
}

func (r *restoreCommand) run(c *cobra.Command, source string) (err error) {
	r.data = c.Flag("data").Value.String()
	if r.data == "" {
		return usagef("--data is required: see %s --help", c.CommandPath())
	}
	c.Flags().Visit(func(f *pflag.Flag) {
		if !bucket.IsURL(source) && f.Name != "data" && f.Name != "if-empty" && f.Name != keepOffsetsFlag {
			err = usagef("--%s does not apply to an archive: remove it, or give a bucket as s3://BUCKET/PREFIX or file:///PATH", f.Name)
		}
	})
	if err != nil {
		return err
	}
	if !r.takeOver && r.overrides != (points.Overrides{}) {
		return usagef("--force and --discard-offloaded apply only to --take-over")
	}
	if r.ifEmpty {
		used, err := backup.HoldsData(r.data)
		if err != nil {
			return fmt.Errorf("cannot check whether %s is empty: %w", r.data, err)
		}
		if used {
			_, err = fmt.Fprintf(r.t.out, "Nothing was restored: %s already has data.\n", r.data)
			return err
		}
	}
	if bucket.IsURL(source) {
		return withHistory(c, r.t, []string{source}, r.fromBucket)
	}
	err = extract(c.Context(), r.t, source, r.data)
	if err != nil {
		return fmt.Errorf("%s was not restored: %w", source, err)
	}
	if err := r.offsets.apply(r.data); err != nil {
		return err
	}
	return reportRestored(r.t, r.data, "Restored ", " to "+r.data)
}

func (r *restoreCommand) fromBucket(ctx context.Context, o server.BucketOptions, h *points.History) error {
	url := o.URL
	if o.LenientOwnership {
		r.overrides = points.Overrides{Force: true, DiscardOffloaded: true}
	}
	p, err := h.Select(ctx, r.choice.at.Time, r.choice.writer)
	if errors.Is(err, points.ErrNoPoints) && r.ifEmpty && !r.choice.given() {
		_, err = fmt.Fprintf(r.t.out, "Nothing was restored: %s has no restore points, so this is a new installation.\n", url)
		return err
	}
	if err == nil && r.choice.at.After(time.Now()) {
		fmt.Fprintf(r.t.err, "warning: --at is in the future, because it is now %s; check its time zone\n", pointTime(time.Now()))
	}
	if err == nil {
		meter := console.NewMeter(ctx, r.t.err, "Restoring", nil, 0)
		err = h.Restore(ctx, p, r.data, points.RestoreOptions{
			TakeOver: r.takeOver, Overrides: r.overrides, URL: url,
			Notify:   func(text string) { fmt.Fprintln(r.t.err, "note:", text) },
			Download: r.download, Resume: !r.noResume, Progress: meter.Update,
		})
		meter.End()
	}
	if err != nil && backup.WasInterrupted(r.data) {
		fmt.Fprintf(r.t.err, "note: %s has an incomplete download. Repeat the command to continue it.\n", r.data)
	}
	if err != nil {
		return fmt.Errorf("%s was not restored: %w", url, cmp.Or(context.Cause(ctx), err))
	}
	if err := r.offsets.apply(r.data); err != nil {
		return err
	}
	size := p.Size()
	segments, offloaded := p.Offloaded()
	if r.download {
		size, segments = size+offloaded, 0
	}
	fmt.Fprintf(r.t.out, "Restored the point of %s (%s) to %s.\n", pointTime(p.ID.Time), byteSize(size), r.data)
	if size <= maxCountedBytes {
		err = reportRestored(r.t, r.data, "It has ", "")
	} else {
		printOffloaded(r.t, url, segments, offloaded)
		fmt.Fprintf(r.t.out, "To count its queues and messages, run: %s\n", shell.Join("firemq", "doctor", "--data", r.data))
	}
	next := "The bucket was not changed. For a drill, start a broker with --no-links and without --bucket.\n"
	if segments > 0 {
		next = `The bucket was not changed. For a drill, start a broker with --no-links, --bucket and read-only keys. It is a guest, and
can read those segments only as long as the bucket's owner keeps them. --download makes an independent copy.
`
	}
	next += "Add --no-expiry, or the broker removes the messages that are now beyond their TTL or retention.\n"
	next += `To replace the original broker, start it with --bucket and run "firemq ctl bucket take-over".`
	if r.takeOver {
		next = `The directory now owns the bucket. Keep the original broker stopped, and start this one with --bucket.
For a cluster, run "firemq cluster init" first.`
	}
	fmt.Fprintln(r.t.out, next)
	return err
}
