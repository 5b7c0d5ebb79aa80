package main

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/firemq/firemq/internal/backup"
	"github.com/firemq/firemq/internal/vfs"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/server"
)

const archiveBuffer = 256 << 10

func (x *ctl) backupVerb() *cobra.Command {
	var keep int
	var localOnly bool
	c := x.verb("backup FILE", "Save the definitions and stored messages of a running broker; - is standard output", func(a []string) error {
		if x.c.Flags().Changed("vhost") {
			return usagef("a backup covers all vhosts: remove --vhost")
		}
		rotate := x.c.Flags().Changed("keep")
		if rotate && (keep < 1 || a[0] == "-") {
			return usagef("--keep needs a file and a count of at least 1")
		}
		if a[0] == "-" {
			_, err := x.download(x.t.out, localOnly)
			return err
		}
		if info, err := os.Stat(a[0]); err == nil && !info.Mode().IsRegular() {
			return usagef("%s is not a regular file: name a file, or use - for standard output", a[0])
		}
		if rotate {
			removeAbandonedBackups(a[0])
		}
		// An earlier backup is replaced only by a complete and verified one.
		f, err := os.CreateTemp(filepath.Dir(a[0]), filepath.Base(a[0])+partialSuffix+"*")
		if err != nil {
			return fmt.Errorf("cannot write %s: %w", a[0], err)
		}
		defer os.Remove(f.Name())
		size, err := x.download(f, localOnly)
		if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
			return err
		}
		if rotate {
			if err := rotateBackups(a[0], keep); err != nil {
				return fmt.Errorf("cannot rotate the earlier backups: %w", err)
			}
		}
		if err := errors.Join(os.Rename(f.Name(), a[0]), vfs.OS{}.SyncDir(filepath.Dir(a[0]))); err != nil {
			return err
		}
		if x.asJSON {
			return json.NewEncoder(x.t.out).Encode(map[string]any{"file": a[0], "bytes": size})
		}
		_, err = fmt.Fprintf(x.t.out, "Backup saved to %s (%d bytes).\n", a[0], size)
		return err
	})
	c.Flags().IntVar(&keep, "keep", 0, "keep this `number` of archives, the earlier ones as FILE.1, FILE.2 and so on")
	c.Flags().BoolVar(&localOnly, "local-only", false, "omit offloaded stream segments, which a restored broker then reads from the bucket")
	return c
}

// download copies a backup to w and verifies it on the way.
func (x *ctl) download(w io.Writer, localOnly bool) (size int64, err error) {
	ctx, stop := interruptible(x.c.Context())
	defer stop()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	idle := time.AfterFunc(ctlTimeout, cancel)
	defer idle.Stop()
	path := api.Path("backup")
	if localOnly {
		path += "?local_only=true"
	}
	response, err := x.send(ctx, "POST", path)
	if err != nil {
		return 0, err
	}
	defer response.Body.Close()
	total, _ := strconv.ParseInt(response.Header.Get(api.BackupSizeHeader), 10, 64)
	meter, out := newMeter(ctx, x.t, "Backing up", response.Body, total), bufio.NewWriterSize(w, archiveBuffer)
	meter.onRead = func() { idle.Reset(ctlTimeout) }
	err = backup.Verify(io.TeeReader(meter, out))
	meter.end()
	if writeErr := out.Flush(); writeErr != nil {
		return 0, fmt.Errorf("cannot write the backup: %w", writeErr)
	}
	if err != nil {
		return 0, fmt.Errorf("backup failed: %w; see the broker's log, and retry", err)
	}
	io.Copy(io.Discard, response.Body) // the broker accepts the next backup after the response's end
	return meter.done, nil
}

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
	meter := newMeter(ctx, t, "Restoring", source, total)
	defer meter.end()
	return backup.Restore(bufio.NewReaderSize(meter, archiveBuffer), data)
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

func printOffloaded(t terminal, url string, segments int, bytes int64) {
	if segments > 0 {
		fmt.Fprintf(t.out, "Offloaded to %s: %s (%s). A broker needs --bucket to read them.\n",
			printable(url), count(segments, "stream segment"), byteSize(bytes))
	}
}

// meter shows the progress of a reader on standard error.
type meter struct {
	*progress
	ctx         context.Context
	label       string
	source      io.Reader
	done, total int64 // total is 0 if unknown
	onRead      func()
}

func newMeter(ctx context.Context, t terminal, label string, source io.Reader, total int64) *meter {
	return &meter{newProgress(t.err, isTerminal(t.err), nil), ctx, label, source, 0, total, func() {}}
}

func (m *meter) Read(p []byte) (int, error) {
	n, err := m.source.Read(p)
	m.onRead()
	m.update(m.done+int64(n), m.total)
	return n, cmp.Or(err, m.ctx.Err())
}

// update also serves a meter without a source.
func (m *meter) update(done, total int64) {
	m.done, m.total = done, total
	if !m.now().After(m.due) {
		return
	}
	line := fmt.Sprintf("%s: %d MiB", m.label, done>>20)
	if total > 0 {
		line += fmt.Sprintf(" of %d (%d%%)", total>>20, min(100, 100*done/total))
	}
	m.start()
	if m.tty {
		m.shown = true
		fmt.Fprint(m.w, "\r\x1b[K", line)
	} else {
		fmt.Fprintln(m.w, line)
	}
}
