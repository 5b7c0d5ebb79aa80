package points

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/firemq/firemq/internal/bucket"
	"github.com/firemq/firemq/internal/vfs"
)

// This file makes a restored directory the owner of its prefix.

// duringRestore calls download if the take-over is possible, and meanwhile waits for running brokers.
func (c *takeOverCheck) duringRestore(ctx context.Context, p *Point, download func(context.Context) error) error {
	wait, err := c.beforeDownload(ctx, p)
	if err != nil {
		return explainTakeOver(err)
	}
	withdraw, err := c.challenge(ctx)
	if err != nil {
		return explainTakeOver(err)
	}
	defer withdraw()
	both, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	steps := []func() error{
		func() error { return explainTakeOver(c.awaitSilence(both, wait)) },
		func() error { return download(both) },
	}
	err = inParallel(len(steps), len(steps), func(i int) error {
		err := steps[i]()
		if err != nil {
			fail(err)
		}
		return err
	})
	return cmp.Or(context.Cause(both), err)
}

// beforeDownload returns the responseTime.
func (c *takeOverCheck) beforeDownload(ctx context.Context, p *Point) (time.Duration, error) {
	// This empty listing tests a permission that finishRestore needs.
	err := c.before.store.List(ctx, dataDir, dataDir+sortable(1<<sequenceBits), func(bucket.Object) error { return nil })
	if err != nil {
		return 0, err
	}
	if err := c.findRivals(ctx, p); err != nil {
		return 0, err
	}
	others := slices.DeleteFunc(slices.Clone(c.rivals), func(rival *Point) bool { return rival == p })
	own := holdings{local: p.files, offloaded: func(name string) file { return p.offloaded[segmentPath(name)] }}
	risks, err := c.before.atRisk(ctx, others, own)
	if err != nil {
		return 0, err
	}
	if err := c.acceptRisks(risks); err != nil {
		return 0, err
	}
	return c.responseTime(ctx)
}

// finishRestore repeats p as the newest point. That point is foreign to the previous owner, which then
// deletes nothing, and the directory's first writer continues from it.
func (c *takeOverCheck) finishRestore(ctx context.Context, p *Point, url, ownerFile string) error {
	store := c.before.store
	objects, err := listObjects(ctx, store)
	if err != nil {
		return err
	}
	current, err := List(ctx, store) // the download may have taken hours
	if err != nil {
		return err
	}
	if err := c.refuseNewTraces(current); err != nil {
		return err
	}
	owner := ownership{Known: claims{}, Point: pointTime(time.Now()), Bucket: url}
	owner.takeOver(current, objects)
	owner.Sequence++
	id := ID{Sequence: owner.Sequence, Base: owner.Sequence, Writer: newWriterID(), Time: owner.Point}
	owner.Known.add(id.Writer, id.Sequence)
	if err := owner.save(vfs.OS{}, ownerFile); err != nil {
		return err
	}
	if err := putMarker(ctx, store, stoppedDir+id.Writer); err != nil {
		return err
	}
	_, err = putPoint(ctx, store, id, header{Known: owner.Known}, fileSet{}.changesTo(p.files))
	return err
}

func explainTakeOver(err error) error {
	if err == nil || errors.Is(err, ErrRefused) {
		return err
	}
	return fmt.Errorf("cannot take over: %w; a restore without --take-over only reads the bucket", err)
}
