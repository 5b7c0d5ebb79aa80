package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/firemq/firemq/internal/backup"
	"github.com/firemq/firemq/internal/offload"
	"github.com/firemq/firemq/internal/points"
	"github.com/firemq/firemq/internal/vfs"
	"github.com/firemq/firemq/server"
	"github.com/spf13/cobra"
)

func newRepair(t terminal) *cobra.Command {
	var data string
	var assign []string
	var at pastTime
	var o server.RepairOptions
	c := &cobra.Command{
		Use:   "repair",
		Short: "Repair a data directory that the broker refuses to open",
		Long: `Repair rebuilds the definitions of a stopped broker so that they match its journal. Run it as
the user that runs the broker.

Messages whose queue is not defined anywhere are restored to queues named queue-ID in the vhost
lost+found. Use --assign to choose other names; "firemq doctor --data" lists the ids. Messages are
deleted only with a --discard flag. An unusable definitions.json is kept as
definitions.json.replaced.

With --bucket, repair also rebuilds a damaged, missing or outdated index of offloaded stream segments
from the directory's newest restore point. It only reads the bucket.`,
		Example: `  firemq repair --data /var/lib/firemq --dry-run
  firemq repair --data /var/lib/firemq --assign 7=/:orders
  firemq repair --data /var/lib/firemq --bucket s3://acme/mq`,
		Args: noArgs,
		RunE: func(c *cobra.Command, _ []string) (err error) {
			if data == "" {
				return usagef("--data is required: see %s --help", c.CommandPath())
			}
			if o.Assign, err = parseAssignments(assign); err != nil {
				return err
			}
			switch online := c.Flag("bucket").Value.String() != ""; {
			case online && o.DiscardOffloaded:
				return usagef("--discard-offloaded is for a bucket that is lost: remove it or --bucket")
			case !online && !at.IsZero():
				return usagef("--at needs --bucket")
			case !online:
				return repairData(t, data, o)
			}
			return withHistory(c, t, nil, func(ctx context.Context, b server.BucketOptions, h *points.History) error {
				o.BucketURL = b.URL
				o.InBucket = func() ([]offload.File, error) {
					return h.Segments(ctx, vfs.OS{}, filepath.Join(data, backup.OwnerFile), at.Time)
				}
				return repairData(t, data, o)
			})
		},
	}
	f := c.Flags()
	f.StringVar(&data, "data", "", "data `directory` of a stopped broker")
	f.StringArrayVar(&assign, "assign", nil, "name an unknown queue, as `ID=VHOST:QUEUE`; repeatable")
	f.BoolVar(&o.DiscardUnknown, "discard-unknown", false, "delete unknown queues that --assign does not name")
	f.BoolVar(&o.DryRun, "dry-run", false, "print the steps without changing anything")
	f.Var(&at, "at", "rebuild the index from the last restore point at or before this time")
	f.BoolVar(&o.DiscardOffloaded, "discard-offloaded", false, "give up all offloaded messages, if both their index and the bucket are lost")
	addBucketSettings(f)
	showBucketFlag(c, "`URL` of the bucket from which to rebuild the index of offloaded stream segments")
	return c
}

func repairData(t terminal, data string, o server.RepairOptions) error {
	damaged := false
	o.OnDamage = func(d server.Damage) {
		damaged = true
		printDamage(t, d)
	}
	steps, err := server.Repair(data, o)
	if errors.Is(err, offload.ErrDamaged) {
		return fmt.Errorf("%w; if the bucket is lost for good, use --discard-offloaded", err)
	}
	if err != nil {
		return err
	}
	for _, step := range steps {
		fmt.Fprintln(t.out, printable(step))
	}
	switch {
	case len(steps) == 0:
		fmt.Fprintln(t.out, "The definitions match the journal. Nothing was changed.")
	case o.DryRun:
		fmt.Fprintln(t.out, "Dry run. Nothing was changed.")
	default:
		fmt.Fprintln(t.out, "Repaired.")
	}
	if damaged {
		fmt.Fprintln(t.out, "Repair cannot recover damaged or missing records. The broker skips them. "+
			"Restore a backup or republish their messages.")
	}
	return nil
}

func parseAssignments(values []string) (map[uint64]server.QueueName, error) {
	const maxName = 255 // bytes of an AMQP short string
	names := map[uint64]server.QueueName{}
	for _, v := range values {
		number, target, _ := strings.Cut(v, "=")
		vhost, name, _ := strings.Cut(target, ":")
		id, err := strconv.ParseUint(number, 10, 64)
		if err != nil || vhost == "" || name == "" || max(len(vhost), len(name)) > maxName || !utf8.ValidString(v) {
			return nil, usagef("invalid --assign %q: use ID=VHOST:QUEUE, for example 7=/:orders", v)
		}
		if _, duplicate := names[id]; duplicate {
			return nil, usagef("invalid --assign %q: queue id %d is assigned twice", v, id)
		}
		names[id] = server.QueueName{VHost: vhost, Name: name}
	}
	return names, nil
}

func printDamage(t terminal, d server.Damage) {
	fmt.Fprintf(t.out, "DAMAGE %s offset %d, %d bytes: %s\n", d.File, d.Offset, d.Bytes, printable(d.Reason))
}
