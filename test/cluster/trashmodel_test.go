//go:build linux

package cluster

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/internal/seeded"
	"github.com/firemq/firemq/test/internal/brokertest"
)

const (
	modelActions = 150
	// deniedUser has all permissions, and a Deny on the topic "pay".
	deniedUser = "shop"
	// tapQueue is the only queue that is ever bound to that topic.
	tapQueue = "tap"
	// headerBytes is the size of the largest header.
	headerBytes = 8000
	// recordBytes bounds the size of a record without its header and its body.
	recordBytes = 1000
	// alarmMiB is an amount of free space below the disk alarm.
	alarmMiB = 20
)

var (
	modelVHosts = []string{"/", "eu", "us"}
	modelQueues = []string{"orders", tapQueue}
)

type modelQueue struct{ vhost, name string }

// modelEntry is a purge or a deletion that has printed an undo command.
type modelEntry struct {
	modelQueue
	id      string
	undo    []string
	pending messageIDs // removed, and not restored yet
	covered bool       // by the Deny
	erased  bool
	// unfinished follows a failed restore. The entry can exceed the trash's room for five minutes.
	unfinished bool
	// kept is the number of messages in the trash at the last check.
	kept int
}

// lossModel knows where each confirmed message must be. It cannot predict evictions, so it allows them
// while the disk is tight, and requires that the undo command reports them.
type lossModel struct {
	*node
	t       *testing.T
	rng     *rand.Rand
	queues  map[modelQueue]messageIDs // those that exist
	entries []*modelEntry
	nextID  int
	tight   bool
	history []string
	seen    map[string]int // outcomes
}

func TestUndoReportsEveryLossAsRoot(t *testing.T) {
	if !brokertest.Isolate(t) {
		return
	}
	seen := map[string]int{}
	seeded.Each(t, 1, 2, func(t *testing.T, seed uint64) {
		m := newLossModel(t, seed, seen)
		actions := []func(){
			m.publish, m.publish, m.remove, m.remove, m.remove, m.removeCovered, m.erase, m.restart, m.fillDisk, m.freeDisk,
			m.undoAsAdministrator, m.undoAsAdministrator, m.undoAsAdministrator, m.undoAsAdministrator, m.undoAsDeniedUser, m.undoAsDeniedUser,
		}
		for range modelActions {
			pickOne(m.rng, actions)()
			m.checkTrash()
		}
		m.freeDisk()
		for _, e := range m.entries {
			m.undo(e, "app")
		}
		m.checkQueues()
	})
	t.Log(seen)
}

func pickOne[T any](rng *rand.Rand, list []T) T { return list[rng.IntN(len(list))] }

func newLossModel(t *testing.T, seed uint64, seen map[string]int) *lossModel {
	c := newSingle(t)
	c.flags = append(c.flags, "--trash-size=10GiB") // only the free space limits the trash
	m := &lossModel{
		node: c.mountDisks(1500).start().nodes[0], t: t, rng: rand.New(rand.NewPCG(seed, 0)),
		queues: map[modelQueue]messageIDs{}, seen: seen,
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("actions:\n%s", strings.Join(m.history, "\n"))
		}
	})
	m.mustCtl("add-user", deniedUser, deniedUser, "--tags=management")
	for _, vhost := range modelVHosts {
		if vhost != "/" {
			m.mustCtl("add-vhost", vhost)
		}
		for _, line := range []string{
			"set-permissions app", "set-permissions " + deniedUser, "declare-super-stream pay --partitions 1",
			"add-kafka-acl " + deniedUser + " deny all topic pay",
		} {
			m.mustCtl(append(strings.Fields(line), "--vhost", vhost)...)
		}
	}
	return m
}

func (m *lossModel) note(format string, args ...any) {
	m.history = append(m.history, strings.TrimSpace(fmt.Sprintf(format, args...)))
}

// command runs a verb on a queue as the administrator.
func (m *lossModel) command(q modelQueue, args ...string) string {
	m.t.Helper()
	output := m.mustCtl(append(args, "--vhost", q.vhost)...)
	m.note("%s in %s: %s", args, q.vhost, output)
	return output
}

func (m *lossModel) declared(name string) modelQueue {
	q := modelQueue{pickOne(m.rng, modelVHosts), name}
	if m.queues[q] == nil {
		m.command(q, "declare-queue", q.name)
		m.queues[q] = messageIDs{}
	}
	return q
}

func (m *lossModel) freeMiB() int {
	var fs syscall.Statfs_t
	must.Succeed(m.t, syscall.Statfs(m.data, &fs))
	return int(int64(fs.Bavail) * fs.Frsize >> 20)
}

func (m *lossModel) publish() {
	q := m.declared(pickOne(m.rng, modelQueues))
	m.publishThrough(q, "", q.name)
}

func (m *lossModel) publishThrough(q modelQueue, exchange, key string) {
	if m.freeMiB() < 150 { // an alarm would block the publisher
		m.freeDisk()
	}
	count := 1 + m.rng.IntN(60)
	message := amqp.Publishing{Body: make([]byte, pickOne(m.rng, []int{0, 84, 10_000, 100_000}))}
	if m.rng.IntN(3) == 0 {
		message.Headers = amqp.Table{"trace": strings.Repeat("h", headerBytes)}
	}
	m.publishNumbered(q.vhost, exchange, key, m.nextID, count, message)
	m.note("publish %d messages of %d bytes to %v", count, len(message.Body), q)
	for range count {
		m.queues[q][m.nextID] = 1
		m.nextID++
	}
}

func (m *lossModel) remove() {
	q := m.declared(pickOne(m.rng, modelQueues))
	if len(m.queues[q]) == 0 && m.rng.IntN(4) > 0 {
		m.publishThrough(q, "", q.name)
	}
	m.removeFrom(q, false)
}

// removeCovered leaves messages of the denied topic in the trash, without a route that shows their origin.
func (m *lossModel) removeCovered() {
	q := m.declared(tapQueue)
	m.command(q, "bind", "pay", q.name, "--key=0")
	m.publishThrough(q, "pay", "0")
	m.removeFrom(q, true)
	if m.queues[q] != nil {
		m.command(q, "unbind", "pay", q.name, "--key=0")
	}
}

func (m *lossModel) removeFrom(q modelQueue, covered bool) {
	e := &modelEntry{modelQueue: q, pending: m.queues[q], covered: covered, kept: len(m.queues[q])}
	verb := pickOne(m.rng, []string{"purge", "delete-queue"})
	output := m.command(q, verb, q.name)
	m.queues[q] = messageIDs{}
	if verb == "delete-queue" {
		delete(m.queues, q)
	}
	m.checkQueue(q)
	if e.undo = printedUndo(output); e.undo == nil {
		if e.kept > 0 && !(m.tight && strings.Contains(output, "cannot be undone")) {
			m.t.Fatal("the removal has no undo command, and no reason for that")
		}
		m.seen["removal without undo"]++
		return
	}
	e.id = e.undo[slices.Index(e.undo, "--id")+1]
	if slices.ContainsFunc(m.entries, func(earlier *modelEntry) bool { return earlier.id == e.id }) {
		m.t.Fatalf("the ID %s is used again", e.id)
	}
	m.entries = append(m.entries, e)
}

// recentEntry prefers the entries that are likely to have messages. It returns nil if there is none.
func (m *lossModel) recentEntry() *modelEntry {
	if len(m.entries) == 0 {
		return nil
	}
	return pickOne(m.rng, m.entries[max(len(m.entries)-pickOne(m.rng, []int{2, 5, modelActions}), 0):])
}

func (m *lossModel) erase() {
	if e := m.recentEntry(); e != nil {
		m.command(e.modelQueue, "trash", "empty", e.name, "--id", e.id)
		e.erased = e.erased || !m.tight // a crash can revert an eviction that preceded the command
		e.kept = 0
	}
}

func (m *lossModel) restart() {
	m.note("kill and restart")
	m.kill()
	m.c.start()
	for _, e := range m.entries {
		e.unfinished = false
	}
	m.checkQueues()
}

// fillDisk aims at a room for the trash between nothing and twice its content.
func (m *lossModel) fillDisk() {
	m.freeDisk()
	m.tight = true
	size, limit := m.c.trashSpace()
	room := size * int64(m.rng.IntN(5)) / 2
	free := max(m.freeMiB()-int((limit-room)>>20), alarmMiB)
	if m.rng.IntN(6) == 0 {
		free = alarmMiB
	}
	m.setFree(free)
	m.c.await("the trash gives way", func() bool {
		size, limit = m.c.trashSpace()
		if free > alarmMiB {
			return limit < 500<<20 && size <= limit+m.unfinishedBytes()
		}
		return limit == 0 && size == 0
	})
	m.note("fill the disk until %d MiB are free; the trash has %d of %d bytes", free, size, limit)
}

// unfinishedBytes bounds the disk space of the entries that wait for the repetition of a restore.
func (m *lossModel) unfinishedBytes() (bytes int64) {
	for _, listed := range m.trashEntries() {
		if slices.ContainsFunc(m.entries, func(e *modelEntry) bool { return e.unfinished && e.id == fmt.Sprint(listed.ID) }) {
			bytes += listed.Bytes + int64(listed.Messages)*(headerBytes+recordBytes)
		}
	}
	return bytes
}

func (m *lossModel) trashEntries() []ops.TrashEntry {
	var list ops.Trash
	apiAt(m.address(m.http)).Get(m.t, "/api/trash?count=10000", &list)
	return list.Entries
}

func (m *lossModel) freeDisk() {
	if !m.tight {
		return
	}
	m.note("free the disk")
	m.setFree(1200)
	m.c.await("the trash has room", func() bool { return m.c.trashRoom() > 500 })
	m.checkTrash()
	m.tight = false
}

func (m *lossModel) checkQueues() {
	for _, vhost := range modelVHosts {
		for _, name := range modelQueues {
			m.checkQueue(modelQueue{vhost, name})
		}
	}
}

func (m *lossModel) checkQueue(q modelQueue) {
	m.t.Helper()
	if got, want := m.queuedIDs(q.vhost, q.name), m.queues[q]; !maps.Equal(got, want) || (got == nil) != (want == nil) {
		m.t.Fatalf("the queue %v (exists: %t) has the messages %v, want %v", q, got != nil, got, want)
	}
}

// checkTrash requires that only a tight disk evicts messages.
func (m *lossModel) checkTrash() {
	m.t.Helper()
	listed := map[string]int{}
	for _, e := range m.trashEntries() {
		listed[fmt.Sprint(e.ID)] += e.Messages
	}
	for _, e := range m.entries {
		got := listed[e.id]
		if got > len(e.pending) || got > 0 && e.erased || got < e.kept && !m.tight {
			m.t.Fatalf("entry %s has %d messages. It had %d of %d (erased: %t)", e.id, got, e.kept, len(e.pending), e.erased)
		}
		e.kept = got
	}
}

func (m *lossModel) undoAsAdministrator() {
	if e := m.recentEntry(); e != nil {
		m.undo(e, "app")
	}
}

var browsedID = regexp.MustCompile(`"message_id":"(\d+)"`)

func (m *lossModel) undoAsDeniedUser() {
	e := m.recentEntry()
	if e == nil {
		return
	}
	shown := m.ctlAs(deniedUser, "trash", "browse", e.name, "--vhost", e.vhost, "--count=10000", "--truncate=0", "--json").Stdout
	for _, match := range browsedID.FindAllStringSubmatch(shown, -1) {
		id := must.Get(strconv.Atoi(match[1]))(m.t)
		if slices.ContainsFunc(m.entries, func(e *modelEntry) bool { return e.covered && e.pending[id] > 0 }) {
			m.t.Fatalf("the denied user can browse message %d in the trash of %v", id, e.modelQueue)
		}
	}
	m.undo(e, deniedUser)
}

var (
	restoredCount = regexp.MustCompile(`(\d+) messages? (?:were |was )?restored`)
	missingCount  = regexp.MustCompile(`has lost (?:at least )?(\d+) message`)
)

// reported returns the number in an output, or 0.
func reported(pattern *regexp.Regexp, output string) (count int) {
	if match := pattern.FindStringSubmatch(output); match != nil {
		count, _ = strconv.Atoi(match[1])
	}
	return count
}

// undo runs the printed command, and compares its output and status with the movement of the messages.
func (m *lossModel) undo(e *modelEntry, user string) {
	t := m.t
	missingBefore := len(e.pending) - len(m.trashedIDs(e.vhost, e.name, e.id))
	r := m.ctlAs(user, e.undo...)
	output := r.Stdout + r.Stderr
	m.note("undo %s of %v as %s: status %d: %s", e.id, e.modelQueue, user, r.Code, output)

	restored := m.applyRestore(e)
	trashed := m.trashedIDs(e.vhost, e.name, e.id)
	for id, copies := range trashed {
		if copies != e.pending[id] {
			t.Fatalf("message %d is in the trash %d times, want %d", id, copies, e.pending[id])
		}
	}
	e.kept = len(trashed)
	e.unfinished = r.Code != 0
	missing := len(e.pending) - len(trashed)
	switch claimed := reported(restoredCount, output); {
	case claimed != restored:
		t.Fatalf("the command reports %d restored messages, but the queue has gained %d", claimed, restored)
	case user == deniedUser && e.covered && restored > 0:
		t.Fatalf("the denied user has restored %d covered messages", restored)
	case missing != missingBefore && !m.tight:
		t.Fatalf("%d messages were missing before the restore, and %d after it", missingBefore, missing)
	case r.Code == 0 && len(e.pending) > 0:
		t.Fatalf("status 0, but %d messages are in the trash and %d are missing", len(trashed), missing)
	case r.Code != 0 && r.Code != 1:
		t.Fatalf("status %d", r.Code)
	}
	m.seen[m.outcome(e, user, r, missingBefore, missing)]++
}

// applyRestore moves the messages that have arrived in the queue out of the entry, and counts them.
func (m *lossModel) applyRestore(e *modelEntry) (restored int) {
	queued := m.queuedIDs(e.vhost, e.name)
	if queued != nil && m.queues[e.modelQueue] == nil {
		m.queues[e.modelQueue] = messageIDs{}
	}
	for id := range queued {
		if e.pending[id] > 0 {
			delete(e.pending, id)
			m.queues[e.modelQueue][id] = 1
			restored++
		}
	}
	if want := m.queues[e.modelQueue]; !maps.Equal(queued, want) {
		m.t.Fatalf("the queue has the messages %v, want %v", queued, want)
	}
	return restored
}

// outcome names the result of an undo command, and fails unless its error is true. A tight disk can evict
// messages at any time, so the count may be any between those before and after the command.
func (m *lossModel) outcome(e *modelEntry, user string, r brokertest.Result, missingBefore, missing int) string {
	says := func(text string) bool { return strings.Contains(r.Stderr, text) }
	claimed := reported(missingCount, r.Stderr)
	inexact := says("at least") || says("an unknown number")
	switch {
	case r.Code == 0:
		return "complete"
	case user == deniedUser && e.name == tapQueue && says("a Kafka ACL denies"):
		return "denied"
	case m.tight && says("publishing is blocked"):
		return "refused during an alarm"
	case claimed > missing || claimed < missingBefore && !inexact:
		m.t.Fatalf("the command reports %d missing messages, but %d were missing before it and %d after it", claimed, missingBefore, missing)
	case says("has lost") && !says("erased") && !says("free disk space was low") && !inexact:
		m.t.Fatal("the command gives a wrong cause of the loss")
	case m.tight && says("stay in the trash"):
		return "stopped for disk space"
	case m.queues[e.modelQueue] == nil && says("no queue"):
		return "queue is gone"
	case e.kept > 0:
		m.t.Fatalf("%d messages stay in the trash without a reason", e.kept)
	case inexact:
		return "loss without an exact count"
	case says("has lost") && says("erased"):
		return "erased"
	case says("has lost"):
		return "evicted"
	}
	m.t.Fatal("the command has failed without a reason")
	return ""
}
