//go:build linux

package qualify

import (
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/quota"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// archive is a queue without clients whose messages the operator has removed, and will want back.
type archive struct {
	*tenant
	queue string
	args  arguments
	sink  *sink
	// forwards marks the queue of a lane. It dead-letters what it drops, so its sink still gets that.
	forwards bool

	size      int // about the bytes of its messages
	removed   int
	undo      []string // the arguments of the command that the removal has printed; nil if it printed none
	shortages int      // of the round, at the removal
}

// removals return the arguments of a command that removes messages from a queue with some length.
var removals = []func(queue string, length int) []string{
	func(queue string, _ int) []string { return []string{"purge", queue} },
	func(queue string, _ int) []string { return []string{"delete-queue", queue} },
	func(queue string, length int) []string {
		return []string{"set-policy", queue, "^" + queue + "$", fmt.Sprintf(`{"max-length":%d}`, length/4)}
	},
}

var (
	undoLine   = regexp.MustCompile(`undo within \S+ firemq ctl (.*)`)
	lostInUndo = regexp.MustCompile(`the trash has lost (?:at least )?(\d+) message`)
)

// removeMessages fills a queue and removes its messages. The preview must not be below the loss, and
// --max-lost must hold.
func (r *round) removeMessages() {
	r.releaseDisks() // an alarm would block the filling
	t, size := r.archival, r.trashSize*pick(r.campaign, 2, 6, 12)/10
	if r.rng.IntN(3) == 0 {
		t, size = r.quiet, r.trashSize/32 // within its share
	}
	a := &archive{tenant: t, queue: r.freeArchiveName(), shortages: r.shortages}
	length := a.fill(min(size, 100<<20))
	command := pick(r.campaign, removals...)(a.queue, length)
	r.note("  %v with %d messages in %s", command, length, t.name)

	var preview api.Preview
	r.await("the trash has noticed the free space", func() error {
		preview = a.preview(command...)
		if t == r.quiet && (preview.Undo == nil || len(preview.Undo.Limits) > 0) {
			return fmt.Errorf("the preview's undo is %+v", preview.Undo)
		}
		return nil
	})
	if a.run(append(command, "--max-lost", fmt.Sprint(preview.Lost-1))...).Code == 0 || a.length() != length {
		r.Fatalf("report: %v has ignored --max-lost %d, or changed the queue", command, preview.Lost-1)
	}
	result := a.mustRun(append(command, "--max-lost", fmt.Sprint(preview.Lost))...)
	r.await("the removal is complete", func() error {
		if a.removed = length - a.length(); a.removed < preview.Lost {
			return fmt.Errorf("it has removed %d of %d messages", a.removed, preview.Lost)
		}
		return nil
	})
	if a.removed > preview.Lost {
		r.Fatalf("report: %v has removed %d messages, and its preview said %d", command, a.removed, preview.Lost)
	}
	a.undo = undoCommand(result)
	r.archives = append(r.archives, a)
}

func (t *tenant) preview(command ...string) (p api.Preview) {
	text := t.mustRun(append(command, "--dry-run", "--json")...).Stdout
	must.Succeed(t, json.Unmarshal([]byte(text), &p))
	return p
}

// undoCommand returns the arguments of the undo command that a removal has printed, if any.
func undoCommand(removal brokertest.Result) []string {
	match := undoLine.FindStringSubmatch(removal.Stderr)
	if match == nil {
		return nil
	}
	args := strings.Fields(match[1])
	if i := slices.Index(args, "--url"); i >= 0 { // ctl adds its own, with the login
		args = slices.Delete(args, i, i+2)
	}
	return args
}

// freeArchiveName reuses the names of earlier archives, whose entries can still be in the trash.
func (r *round) freeArchiveName() string {
	for i := 0; ; i++ {
		name := fmt.Sprint("archive-", i)
		if !slices.ContainsFunc(r.archives, func(a *archive) bool { return a.queue == name }) {
			return name
		}
	}
}

// fill publishes about size bytes, and returns the number of messages.
func (a *archive) fill(size int) int {
	a.size = size
	s := a.load.newSource(a.newName("archived"), false)
	s.padding = strings.Repeat("x", min(maxPadding, size/100))
	a.sink = a.load.newSink(s.name+" in "+a.queue, anyOrder, s)
	a.declare(a.queue, a.args)
	a.bind(loadExchange, a.queue, s.routingKey())
	messages := s.take(size/(len(s.padding)+1000) + 1)
	a.publishWithinLimit(messages)
	return len(messages)
}

func (a *archive) length() int { return a.lengthOf(a.queue) }

func (r *round) undo() {
	if len(r.archives) == 0 {
		return
	}
	i := r.rng.IntN(len(r.archives))
	a := r.archives[i]
	r.archives = slices.Delete(r.archives, i, i+1)
	a.undoAndRead()
}

// undoInLittleSpace lets another program take the space that the largest removal does not need to stay
// in the trash. A random amount would rarely come near that bound.
func (r *round) undoInLittleSpace() {
	const emptyTrashMiB = 48 + 128 // the free space of the disk alarm, and the trash's distance from it
	if len(r.archives) == 0 {
		return
	}
	a := slices.MaxFunc(r.archives, func(a, b *archive) int { return a.size - b.size })
	r.archives = slices.DeleteFunc(r.archives, func(other *archive) bool { return other == a })
	r.fillDisks(int64(emptyTrashMiB + a.size>>20 + r.rng.IntN(64)))
	a.undoAndRead()
}

// undoAndRead runs the undo command, and follows its advice. Each message must return, unless the
// command fails and counts it as lost.
func (a *archive) undoAndRead() {
	r := a.round
	r.healthy().call("DELETE", a.path("policies", a.queue), nil)
	before := a.length()
	kept, lost := 0, a.removed
	if a.undo != nil {
		resume := r.pausePublishersOnFilledDisks()
		kept = a.settledCountInTrash()
		lost = a.restore()
		resume()
	}
	restored := a.length() - before
	r.note("  the trash had %d of %d messages of %s, and %d are restored", kept, a.removed, a.queue, restored)
	if restored != a.removed-lost {
		r.Errorf("report: %v has restored %d of %d messages, and reported %d as lost", a.undo, restored, a.removed, lost)
	}
	if restored < kept {
		r.Errorf("loss: %v has restored only %d of the %d messages that the trash had", a.undo, restored, kept)
	}
	if lost > 0 && a.tenant == r.quiet && a.shortages == r.shortages {
		r.Errorf("isolation: the quiet vhost has lost %d messages from its share of the trash", lost)
	}
	a.sink.excuse(a.removed - restored)
	a.declare(a.queue, a.args)
	r.load.readAll(nil, a.nodes, []reader{{a.sink, consumeAMQP(a.queue, a.sink)}})
	r.healthy().call("DELETE", a.path("queues", a.queue), nil)
}

// restore returns the number of messages that the undo command reports as lost.
func (a *archive) restore() (lost int) {
	command := a.undo
	a.await("the undo succeeds or reports a loss", func() error {
		result := a.run(command...)
		a.note("  %v: status %d: %s", command, result.Code, strings.TrimSpace(result.Stdout+result.Stderr))
		if a.forwards && strings.Contains(result.Stderr, "add --allow-drops") {
			command = slices.Concat(a.undo, []string{"--allow-drops"})
		}
		lost = max(lost, a.reportedLoss(result))
		if result.Code == 0 || lost > 0 && a.countInTrash() == 0 {
			return nil
		}
		a.releaseDisks()
		return errors.New(result.Stderr)
	})
	return lost
}

func (a *archive) reportedLoss(undo brokertest.Result) int {
	if match := lostInUndo.FindStringSubmatch(undo.Stderr); match != nil {
		return must.Get(strconv.Atoi(match[1]))(a)
	}
	return 0
}

// countInTrash returns the number of messages that the undo command selects.
func (a *archive) countInTrash() int { return a.countSelected(a.undo[2:]...) }

// settledCountInTrash waits for the evictions that earlier writes have caused.
func (a *archive) settledCountInTrash() int {
	// A node reports its free space within 250 ms, and the trash samples it within another 100 ms.
	const evictionDelay = 500 * time.Millisecond
	count, changed := a.countInTrash(), time.Now()
	a.await("the trash has stopped evicting", func() error {
		if latest := a.countInTrash(); latest != count {
			count, changed = latest, time.Now()
		}
		if time.Since(changed) < evictionDelay {
			return fmt.Errorf("its count has just become %d", count)
		}
		return nil
	})
	return count
}

// countSelected returns the number of messages that "trash list" finds with the arguments.
func (a *archive) countSelected(args ...string) (messages int) {
	selection := slices.Concat([]string{"trash", "list"}, args, []string{"--json"})
	var trash struct{ Entries []struct{ Messages int } }
	must.Succeed(a, json.Unmarshal([]byte(a.mustRun(selection...).Stdout), &trash))
	for _, entry := range trash.Entries {
		messages += entry.Messages
	}
	return messages
}

// deleteVHost undoes the deletion of a vhost after a fault.
func (r *round) deleteVHost() {
	r.releaseDisks() // an alarm would block the filling
	a := &archive{tenant: r.newTenant("temporary", quota.MaxBytes, 64<<20), queue: r.newName("archive")}
	a.removed = a.fill(r.trashSize * pick(r.campaign, 1, 4) / 10)
	r.await("the trash has noticed the free space", func() error {
		if undo := a.preview("delete-vhost", a.name).Undo; undo == nil || !undo.Possible {
			return fmt.Errorf("the preview's undo is %+v", undo)
		}
		return nil
	})
	a.undo = undoCommand(a.mustRun("delete-vhost", a.name))
	r.injectFault()
	r.healthy()
	result := a.run(a.undo...)
	r.note("  %v: status %d: %s", a.undo, result.Code, strings.TrimSpace(result.Stdout+result.Stderr))
	lost := a.reportedLoss(result)
	if restored := a.length(); restored != a.removed-lost || (result.Code == 0) != (lost == 0) {
		r.Fatalf("report: %v has restored %d of %d messages, and reported %d as lost", a.undo, restored, a.removed, lost)
	}
	a.sink.excuse(lost)
	r.load.readAll(nil, a.nodes, []reader{{a.sink, consumeAMQP(a.queue, a.sink)}})
	a.mustRun("delete-vhost", a.name)
}
