package ctl

import (
	"bufio"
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

	"github.com/firemq/firemq/cmd/firemq/internal/console"
	"github.com/firemq/firemq/internal/backup"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/internal/vfs"
	"github.com/firemq/firemq/mgmt/api"
)

// ArchiveBuffer is the buffer size for reading or writing a backup.
const ArchiveBuffer = 256 << 10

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
	response, err := x.send(ctx, ops.DownloadBackup.With(ops.BackupQuery{LocalOnly: localOnly}))
	if err != nil {
		return 0, err
	}
	defer response.Body.Close()
	total, _ := strconv.ParseInt(response.Header.Get(api.BackupSizeHeader), 10, 64)
	meter, out := console.NewMeter(ctx, x.t.err, "Backing up", response.Body, total), bufio.NewWriterSize(w, ArchiveBuffer)
	meter.OnRead = func() { idle.Reset(ctlTimeout) }
	err = backup.Verify(io.TeeReader(meter, out))
	meter.End()
	if writeErr := out.Flush(); writeErr != nil {
		return 0, fmt.Errorf("cannot write the backup: %w", writeErr)
	}
	if err != nil {
		return 0, fmt.Errorf("backup failed: %w; see the broker's log, and retry", err)
	}
	io.Copy(io.Discard, response.Body) // the broker accepts the next backup after the response's end
	return meter.Done, nil
}
