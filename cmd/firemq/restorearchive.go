package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/firemq/firemq/cmd/firemq/internal/console"
	"github.com/firemq/firemq/cmd/firemq/internal/ctl"
	"github.com/firemq/firemq/internal/backup"
	"github.com/firemq/firemq/internal/private"
	"github.com/firemq/firemq/server"
)

func extract(ctx context.Context, t terminal, name, data string) error {
	source, total := t.in, int64(0)
	if name != "-" {
		f, err := os.Open(name)
		if err != nil {
			return err
		}
		defer f.Close()
		if info, err := f.Stat(); err == nil {
			total = info.Size()
		}
		source = f
		var stop func()
		ctx, stop = interruptible(ctx) // a read from standard input could not be interrupted
		defer stop()
	}
	meter := console.NewMeter(ctx, t.err, "Restoring", source, total)
	defer meter.End()
	return backup.Restore(bufio.NewReaderSize(meter, ctl.ArchiveBuffer), data)
}

// reportRestored reads every record, which finds damage that the original disk already had. It
// prints the numbers of queues and messages between prefix and suffix.
func reportRestored(t terminal, data, prefix, suffix string) error {
	report, err := server.Diagnose(data)
	if err = errors.Join(err, report.Refusal); err != nil {
		return fmt.Errorf("the backup was extracted, but a broker cannot open it: %w", err)
	}
	messages := 0
	for _, q := range report.Queues {
		messages += q.Messages
	}
	fmt.Fprintf(t.out, "%s%s and %s%s.\n", prefix, count(len(report.Queues), "queue"), count(messages, "message"), suffix)
	printTrashed(t, private.Of(&report.Inspection).Trashed())
	segments, bytes := report.Offloaded.Totals()
	printOffloaded(t, report.Offloaded.Bucket(), segments, bytes)
	for _, d := range report.Damaged {
		printDamage(t, d)
	}
	if len(report.Damaged) > 0 {
		return errors.New("the journal or a stream was damaged before the backup; a broker skips the damaged records")
	}
	return nil
}

func printTrashed(t terminal, messages int) {
	if messages > 0 {
		fmt.Fprintf(t.out, "The trash has %s more.\n", count(messages, "message"))
	}
}

func printOffloaded(t terminal, url string, segments int, bytes int64) {
	if segments > 0 {
		fmt.Fprintf(t.out, "Offloaded to %s: %s (%s). A broker needs --bucket to read them.\n",
			printable(url), count(segments, "stream segment"), byteSize(bytes))
	}
}
