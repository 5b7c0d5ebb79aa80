//go:build linux

package qualify

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// archive is a queue without clients whose messages the operator has removed, and will want back.
type archive struct {
	*tenant
	queue string
	sink  *sink

	removed int
	undo    []string // the arguments of the command that the removal has printed; nil if it printed none
	fills   int      // of the round, at the removal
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
	a := &archive{tenant: t, queue: r.freeArchiveName(), fills: r.fills}
	length := a.fill(min(size, 100<<20))
	command := pick(r.campaign, removals...)(a.queue, length)
	r.note("  %v with %d messages in %s", command, length, t.name)

	var preview api.Preview
	r.await("the trash has noticed the free space", func() error {
		text := a.mustRun(append(command, "--dry-run", "--json")...).Stdout
		preview = api.Preview{}
		must.Succeed(r, json.Unmarshal([]byte(text), &preview))
		if t == r.quiet && (preview.Undo == nil || len(preview.Undo.Limits) > 0) {
			return errors.New(text)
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
	if match := undoLine.FindStringSubmatch(result.Stderr); match != nil {
		a.undo = strings.Fields(match[1])
		if i := slices.Index(a.undo, "--url"); i >= 0 { // ctl adds its own, with the login
			a.undo = slices.Delete(a.undo, i, i+2)
		}
	}
	r.archives = append(r.archives, a)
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

func (a *archive) run(args ...string) brokertest.Result {
	return brokertest.Run(a, "", nil, a.ctl(args...)...)
}

func (a *archive) mustRun(args ...string) brokertest.Result {
	a.Helper()
	result := a.run(args...)
	if result.Code != 0 {
		a.Fatalf("%v: exit status %d: %s", args, result.Code, result.Stderr)
	}
	return result
}

// fill publishes about size bytes, and returns the number of messages.
func (a *archive) fill(size int) int {
	s := a.load.newSource(a.newName("archived"), false)
	s.padding = strings.Repeat("x", min(maxPadding, size/100))
	a.sink = a.load.newSink(s.name+" in "+a.queue, anyOrder, s)
	a.declare(a.queue, nil)
	a.bind(loadExchange, a.queue, s.routingKey())
	var messages []message
	for len(messages)*(len(s.padding)+1000) < size {
		messages = append(messages, s.batch()...)
	}
	ctx, cancel := context.WithTimeout(a.Context(), *patience)
	defer cancel()
	err := onChannel(func(_ context.Context, ch *amqp.Channel) error {
		if err := ch.Confirm(false); err != nil {
			return err
		}
		confirms := ch.NotifyPublish(make(chan amqp.Confirmation, len(messages)))
		if err := sendAMQP(ch, messages); err != nil {
			return err
		}
		for range messages {
			if !(<-confirms).Ack {
				return errors.New("a confirm is missing")
			}
		}
		return nil
	})(ctx, pick(a.campaign, a.nodes...))
	if err != nil {
		a.Fatalf("isolation: the vhost %s is within its limit, but cannot publish: %v", a.name, err)
	}
	confirm(messages...)
	return len(messages)
}

func (a *archive) length() int { return a.lengthOf(a.queue) }

// lengthOf is 0 for a deleted queue.
func (a *archive) lengthOf(queue string) int {
	var queues []struct {
		Name     string
		Messages int
	}
	a.await("the queues are listed", func() error { return a.healthy().api().TryGet(a.path("queues", ""), &queues) })
	for _, q := range queues {
		if q.Name == queue {
			return q.Messages
		}
	}
	return 0
}

// undo runs the undo command of a removal, and follows its advice. Each message must return, unless the
// command fails and counts it as lost.
func (r *round) undo() {
	if len(r.archives) == 0 {
		return
	}
	i := r.rng.IntN(len(r.archives))
	a := r.archives[i]
	r.archives = slices.Delete(r.archives, i, i+1)
	r.healthy().call("DELETE", a.path("policies", a.queue), nil)
	before := a.length()
	kept, lost := 0, a.removed
	if a.undo != nil {
		kept = a.countInTrash()
		lost = a.restore()
	}
	restored := a.length() - before
	r.note("  the trash had %d of %d messages of %s, and %d are restored", kept, a.removed, a.queue, restored)
	if restored != a.removed-lost {
		r.Errorf("report: %v has restored %d of %d messages, and reported %d as lost", a.undo, restored, a.removed, lost)
	}
	if restored < kept {
		r.Errorf("loss: %v has restored only %d of the %d messages that the trash had", a.undo, restored, kept)
	}
	if lost > 0 && a.tenant == r.quiet && a.fills == r.fills {
		r.Errorf("isolation: the quiet vhost has lost %d messages from its share of the trash", lost)
	}
	a.sink.excuse(a.removed - restored)
	a.declare(a.queue, nil)
	r.load.readAll(nil, a.nodes, []reader{{a.sink, consumeAMQP(a.queue, a.sink)}})
	r.healthy().call("DELETE", a.path("queues", a.queue), nil)
}

// restore returns the number of messages that the undo command reports as lost.
func (a *archive) restore() (lost int) {
	a.await("the undo succeeds or reports a loss", func() error {
		result := a.run(a.undo...)
		a.note("  %v: status %d: %s", a.undo, result.Code, strings.TrimSpace(result.Stdout+result.Stderr))
		if match := lostInUndo.FindStringSubmatch(result.Stderr); match != nil {
			lost = must.Get(strconv.Atoi(match[1]))(a)
		}
		if result.Code == 0 || lost > 0 && a.countInTrash() == 0 {
			return nil
		}
		a.releaseDisks()
		return errors.New(result.Stderr)
	})
	return lost
}

// countInTrash returns the number of messages that the undo command selects.
func (a *archive) countInTrash() int { return a.countSelected(a.undo[2:]...) }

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

// trespass lets a user who may only use a queue of its own try each way to the messages of the others.
func (r *round) trespass() {
	const guest = "visitor"
	t, queue := r.archival, "drops"
	if len(r.archives) > 0 && r.rng.IntN(2) == 0 {
		a := pick(r.campaign, r.archives...)
		t, queue = a.tenant, a.queue
	}
	own := "^" + guest + "$"
	r.healthy().call("PUT", "/api/users/"+guest, arguments{"password": guest, "tags": "management"})
	t.put("permissions", guest, arguments{"configure": own, "write": own, "read": own})
	t.declare(guest, nil)
	for _, command := range [][]string{
		{"browse", queue}, {"get", queue}, {"trash", "browse", queue}, {"trash", "restore", queue, "--to", guest},
		{"copy", queue, guest, "--all"}, {"move", queue, guest, "--all"}, {"browse", guest},
	} {
		args := slices.Concat([]string{"ctl"}, command,
			[]string{"--vhost", t.name, "--url", "http://" + r.members[0].Addr("http"), "--user", guest, "--pass", guest})
		result := brokertest.Run(r, "", nil, args...)
		if result.Code == 2 {
			r.Fatalf("%v is not a valid command: %s", command, result.Stderr)
		}
		if strings.Contains(result.Stdout, paddingHeader) {
			r.Fatalf("access: %v shows a message to a user who may not read %s", command, queue)
		}
	}
}
