package points

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/firemq/firemq/internal/bucket"
	"github.com/firemq/firemq/internal/vfs"
)

// This file has the checks that precede a take-over, by a running broker or by a restore.

// Overrides turn off the checks of a take-over.
type Overrides struct {
	Force            bool // another broker may be running
	DiscardOffloaded bool // offloaded segments may be lost
}

// ErrRefused reports a take-over that needs one of the Overrides. It has changed nothing.
var ErrRefused = errors.New("the take-over is refused")

// takeOverCheck is the state of those checks.
type takeOverCheck struct {
	Overrides
	before *History
	known  func() claims // of the directory that takes over
	notify func(text string)

	rivals []*Point // the newest point of each other directory
	guests []marker
	// original is the last point before the session, if that may be a clone whose original has yet to respond.
	original *Point
}

// findRivals skips the traces that a later point owns, because its writer has succeeded theirs. selected
// is a point that need not be read again, or nil.
func (c *takeOverCheck) findRivals(ctx context.Context, selected *Point) error {
	owned := maps.Clone(c.known())
	for _, id := range slices.Backward(c.before.Points) {
		if owned.cover(id) {
			continue
		}
		p := selected
		if p == nil || p.ID != id {
			var err error
			p, err = c.before.load(ctx, id)
			if err != nil && !isUnusable(err) { // otherwise p has the intact part of the chain
				return err
			}
		}
		if p.files == nil { // an earlier chain must stand in
			continue
		}
		c.rivals = append(c.rivals, p)
		owned.add(id.Writer, id.Sequence)
		for writer, sequence := range p.known {
			owned.add(writer, sequence)
		}
	}
	for _, m := range c.before.markers {
		if m.kind == guestMarker && !owned.cover(m.id()) {
			c.guests = append(c.guests, m)
		}
	}
	return nil
}

// findOriginal covers the first minutes of a clone, in which it owns every trace. s may be nil.
func (c *takeOverCheck) findOriginal(ctx context.Context, s *session) (err error) {
	if s == nil || time.Since(s.opened) > 2*pollInterval {
		return nil
	}
	known := c.known()
	for _, id := range slices.Backward(c.before.Points) {
		if id.Writer != s.writer && known.cover(id) {
			c.original, err = c.before.load(ctx, id)
			break
		}
	}
	if isUnusable(err) {
		return nil
	}
	return err
}

// writers returns the last point of each writer that may still be running.
func (c *takeOverCheck) writers() []*Point {
	if c.original == nil {
		return c.rivals
	}
	return append(slices.Clip(c.rivals), c.original)
}

// acceptRisks takes clauses that name offloaded messages.
func (c *takeOverCheck) acceptRisks(risks []string) error {
	if len(risks) == 0 {
		return nil
	}
	text := strings.Join(risks, "; ")
	if !c.DiscardOffloaded {
		return fmt.Errorf("%w, because it would lose messages: %s; to give them up, add --discard-offloaded", ErrRefused, text)
	}
	c.notify("the take-over gives up messages: " + text)
	return nil
}

// responseTime returns how long a running broker can take to respond to a challenge, or 0 if no wait is needed.
func (c *takeOverCheck) responseTime(ctx context.Context) (time.Duration, error) {
	if c.Force || len(c.writers())+len(c.guests) == 0 {
		return 0, nil
	}
	stopped, err := listStopped(ctx, c.before.store)
	var poll time.Duration
	for _, p := range c.writers() {
		// Even an idle writer starts a new chain within maxChainAge.
		if !stopped[p.ID.Writer] && time.Since(p.ID.Time) < 2*maxChainAge {
			poll = max(poll, cmp.Or(p.poll, pollInterval))
		}
	}
	for _, m := range c.guests {
		poll = max(poll, m.poll)
	}
	if poll == 0 {
		return 0, err
	}
	poll = min(poll, pollInterval)
	const minWriteTime = 5 * time.Second
	return poll + max(poll/4, minWriteTime), err
}

// challenge asks the running brokers for a new trace. It also proves that the credentials can write.
func (c *takeOverCheck) challenge(ctx context.Context) (withdraw func(), _ error) {
	key := marker{kind: challengeMarker, writer: newWriterID()}.key()
	withdraw = func() {
		// A take-over needs no permission to delete, and the owner's cleanup removes a remaining marker.
		_ = c.before.store.Delete(bucket.Persist(ctx, 0, nil), key)
	}
	return withdraw, putMarker(ctx, c.before.store, key)
}

// awaitSilence fails as soon as another broker leaves a trace.
func (c *takeOverCheck) awaitSilence(ctx context.Context, wait time.Duration) error {
	const listings = 15
	if wait == 0 {
		return nil
	}
	c.notify(fmt.Sprintf("waiting up to %v for a response from another broker, which may still be running; --force skips this", wait))
	var from int64 = 1 << sequenceBits
	for _, p := range c.writers() {
		from = min(from, p.ID.Sequence)
	}
	for end := time.Now().Add(wait); time.Now().Before(end); {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(wait / listings):
		}
		h, err := listFrom(ctx, c.before.store, from)
		if err != nil {
			return err
		}
		if err := c.refuseNewTraces(h); err != nil {
			return err
		}
	}
	return nil
}

func (c *takeOverCheck) refuseNewTraces(h *History) error {
	seen := maps.Clone(c.known())
	for _, id := range c.before.traces() {
		seen.add(id.Writer, id.Sequence)
	}
	traces := seen.foreign(h)
	if c.Force || len(traces) == 0 {
		return nil
	}
	return fmt.Errorf("%w, because another broker is running on this prefix (writer %s); stop it, or add --force", ErrRefused, traces[0].Writer)
}

// checkTakeOver runs beside the writer's goroutine, so that the backup continues during the wait.
func (w *Writer) checkTakeOver(ctx context.Context, overrides Overrides) error {
	o := &w.o
	owner, err := readOwnership(o.FS, o.OwnerFile)
	if err != nil && !errors.Is(err, errDamagedOwnership) {
		return err
	}
	h, err := List(ctx, o.Store)
	if err != nil {
		return err
	}
	c := &takeOverCheck{Overrides: overrides, before: h, notify: func(text string) { o.Log.Warn(text) }}
	c.known = func() claims {
		if s := w.currentSession(); s != nil {
			return s.known()
		}
		return owner.Known
	}
	if err := c.findRivals(ctx, nil); err != nil {
		return err
	}
	if err := c.findOriginal(ctx, w.currentSession()); err != nil {
		return err
	}
	risks, err := o.risksOfTakeOver(ctx, c, &owner)
	if err != nil {
		return err
	}
	if err := c.acceptRisks(risks); err != nil {
		return err
	}
	wait, err := c.responseTime(ctx)
	if err != nil || wait == 0 {
		return err
	}
	withdraw, err := c.challenge(ctx)
	if err != nil {
		return err
	}
	defer withdraw()
	return c.awaitSilence(ctx, wait)
}

// risksOfTakeOver covers the rivals' offloaded segments, and in a wrong bucket also the broker's own.
func (o *Options) risksOfTakeOver(ctx context.Context, c *takeOverCheck, owner *ownership) ([]string, error) {
	disk, err := o.Source.Capture()
	if err != nil {
		return nil, fmt.Errorf("cannot list the data directory: %w", err)
	}
	own := holdings{local: fileSet{}}
	for _, f := range disk.Files() {
		own.local[f.Name] = file{Size: f.Size}
	}
	disk.Release()
	index := o.offloadedNow() // a segment enters it before it leaves the disk
	own.offloaded = func(name string) file {
		f, _ := index.Lookup(name)
		return fileOf(f)
	}
	risks, err := c.before.atRisk(ctx, c.rivals, own)
	if err != nil {
		return nil, err
	}
	err = o.checkBucket(ctx, c.before, owner)
	if !isWrongBucket(err) {
		return risks, err
	}
	missing, err := o.missingSegments(ctx, index)
	if len(missing) > 0 {
		// Without the file, the streams have their IDs as names.
		definitions, _ := vfs.ReadFile(o.FS, filepath.Join(filepath.Dir(o.OwnerFile), definitionsFile), maxTextBytes)
		risks = append(risks, "this bucket lacks this broker's offloaded messages of "+missing.describe(bytes.NewReader(definitions)))
	}
	return risks, err
}
