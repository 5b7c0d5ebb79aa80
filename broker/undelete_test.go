package broker

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/firemq/firemq/broker/auth"
	"github.com/firemq/firemq/broker/internal/deleted"
	"github.com/firemq/firemq/broker/internal/transcode"
	"github.com/firemq/firemq/broker/internal/trash"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/acl"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/testuser"
	"github.com/firemq/firemq/internal/vfs"
)

// dirNode is a testNode with a trash and a whole data directory, so its definitions pass through JSON.
type dirNode struct {
	*testNode
	files SimStore
	room  atomic.Int64
}

func newDirNode(t *testing.T) *dirNode {
	n := openDirNode(t, vfs.NewMem(), newClock())
	n.must(testuser.AddGuest(n.b))
	n.b.AddVHost("other") // a directory without vhosts would get a new "/"
	n.saveFiles()
	n.reconnect()
	t.Cleanup(n.shutDown)
	return n
}

func openDirNode(t *testing.T, disk *vfs.Mem, clock *clock) *dirNode {
	n := &dirNode{testNode: &testNode{test: t, disk: disk, clock: clock}}
	n.room.Store(1 << 40)
	n.must(disk.MakeDir("data"))
	n.open()
	return n
}

func (n *dirNode) options() Options {
	return Options{
		Now: n.clock.Load, Codecs: map[message.Encoding]message.Codec{message.AMQP: plainCodec{}},
		tuning: tuning{segmentBytes: 64 << 10, queueResident: 1, queueKeep: 1},
		Trash: TrashOptions{
			Limits: func() (bytes, memory, margin int64) { return 1 << 40, 1 << 40, trashHeadroom + n.room.Load() },
		},
	}
}

func (n *dirNode) open() {
	n.files = NewSimStore(&vfs.Faults{FS: n.disk, Check: func(op vfs.Op) error {
		if f := n.onChange.Load(); f != nil && op.Changes() {
			(*f)()
		}
		return nil
	}}, "data", true)
	b, recovered, err := n.files.Open(n.options())
	n.must(err)
	n.recovered = recovered
	n.attach(b)
	n.same("damage and notices", []any{recovered.Damaged, recovered.Notices}, "[[] []]")
}

// attach connects to "/" if that is possible. Otherwise the client serves only to reach the broker.
func (n *dirNode) attach(b *Broker) {
	if _, ok := b.users.Access("guest", "/"); ok {
		n.client = connect(n.test, b)
		return
	}
	c, _ := b.Administer(b.VHosts()[0])
	n.client = &client{Conn: c, t: n.test}
}

func (n *dirNode) reconnect() {
	n.Close()
	n.attach(n.b)
}

func (n *dirNode) saveFiles() {
	n.b.trash.saveLedger() // as in testNode.save
	s := n.b.Snapshot()
	n.must(n.b.Commit(&s))
	n.must(n.files.Save(&s))
	n.b.Saved(&s)
}

func (n *dirNode) shutDown() {
	n.Close()
	n.saveFiles()
	n.must(n.b.Close())
}

func (n *dirNode) reopen(edit func()) {
	n.shutDown()
	edit()
	n.open()
}

func (n *dirNode) kill() {
	n.commit()
	image := n.disk.Crash(1)
	n.reopen(func() { n.disk = image })
}

// turnOver writes enough for compaction to move the live records, and frees the old segments.
func (n *dirNode) turnOver() {
	n.saveFiles()
	c, _ := n.b.Administer("other")
	defer c.Close()
	var id RecordID
	for range 40 {
		id, _ = c.State().Update(make([]byte, 10<<10), id)
		<-c.State().Settled()
	}
	n.saveFiles()
	must.Eventually(n.t, "the end of the first segment", func() bool {
		n.b.store.Compact(true)
		_, _, _ = n.b.store.Checkpoint(false) // releases the stream records
		return !slices.Contains(must.Get(n.disk.List("data/journal"))(n.t), "0000000001.seg")
	})
}

// eachInterruption runs f with each event that the trash must survive.
func eachInterruption(t *testing.T, f func(n *dirNode, interrupt func())) {
	const file = "data/definitions.json"
	for name, interrupt := range map[string]func(*dirNode){
		"none":       func(n *dirNode) { n.commit() },
		"crash":      (*dirNode).kill,
		"clean stop": func(n *dirNode) { n.reopen(func() {}) },
		"compaction and a crash": func(n *dirNode) {
			n.turnOver()
			n.kill()
		},
		"edited definitions": func(n *dirNode) {
			n.reopen(func() {
				document := must.Get(vfs.ReadFile(n.disk, file, 1<<30))(n.t)
				n.must(vfs.WriteFile(n.disk, file, bytes.Replace(document, []byte(`"deleted"`), []byte(`"ignored"`), 1)))
			})
		},
		"repair": func(n *dirNode) {
			n.reopen(func() {
				n.must(vfs.WriteFile(n.disk, file, []byte("{")))
				n.must(NewSimStore(n.disk, "data", true).RepairAll(n.options()))
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			n := newDirNode(t)
			f(n, func() { interrupt(n) })
		})
	}
}

func (n *dirNode) same(what string, got, want any) {
	n.test.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		n.test.Fatalf("%s:\n got %v\nwant %v", what, got, want)
	}
}

func (n *dirNode) fails(e *Error, text string) {
	n.test.Helper()
	if e == nil || !strings.Contains(e.Text, text) {
		n.test.Fatalf("got the error %v, want one with %q", e, text)
	}
}

func rowsOf(entries []TrashEntry) string {
	var rows []string
	for _, e := range entries {
		rows = append(rows, fmt.Sprint(e.Reason, " ", e.Kind, " ", e.Name, " ", e.Messages))
	}
	return strings.Join(rows, ", ")
}

func (n *dirNode) expectRows(want string) {
	n.test.Helper()
	n.same("the trash", rowsOf(n.b.trash.Entries(TrashFilter{})), want)
	if want == "" {
		n.same("its usage", n.b.trash.account.Usage(), trash.Usage{})
	}
}

func (n *dirNode) tryUndelete(f TrashFilter, to string) (TrashRestored, *Error) {
	defer n.commit()
	return n.b.trash.Restore(n.Conn, f, &Transfer{Browse: Browse{From: Before(StageReady), Limit: 1000}, To: to})
}

func (n *dirNode) undelete(name, to string) TrashRestored {
	n.test.Helper()
	r, e := n.tryUndelete(TrashFilter{Name: name}, to)
	n.ok(e)
	return r
}

func (n *dirNode) deleteVHost() {
	n.commit()
	n.ok(n.b.DeleteVHost("/"))
	n.reconnect()
}

func (n *dirNode) undeleteVHost(id uint64) TrashRestored {
	n.test.Helper()
	for {
		r, e := n.b.trash.RestoreVHost("/", id, nil)
		n.ok(e)
		if !r.More {
			n.reconnect()
			n.commit()
			return r
		}
	}
}

func (n *dirNode) dropTopic(name string) { n.ok(n.PlanDeleteKafkaTopic(n.KafkaTopic(name)).Run()) }

func (n *dirNode) permit(user, configure, write, read string) {
	must.Get(n.b.users.SetPermissions(auth.Permission{User: user, VHost: "/", Configure: configure, Write: write, Read: read}))(n.t)
	n.b.UsersChanged(user)
}

func (n *dirNode) deny(user, topic string, op acl.Operation) (lift func()) {
	list, e := n.b.ACLs("/").Create([]*acl.ACL{{
		Resource: acl.Topic, Name: topic, Pattern: acl.Literal, Principal: "User:" + user, Host: "*", Operation: op, Permission: acl.Deny,
	}})
	n.ok(e)
	return func() { n.b.ACLs("/").Delete(list) }
}

// definitions describes the vhost "/" without the ids of queues.
func (n *dirNode) definitions() string {
	s := n.b.Snapshot()
	lines := []string{fmt.Sprint(s.VHostMeta["/"], s.VHostLimits, s.Topics, s.Users.Permissions, s.Users.Topics)}
	add := func(parts ...any) { lines = append(lines, fmt.Sprint(parts...)) }
	for _, q := range s.Queues {
		if q.VHost == "/" {
			add(q.Name, q.AutoDelete, q.Paused, q.User, table.Append(nil, q.Args))
		}
	}
	for _, x := range slices.Concat(s.Exchanges, s.NonDurableExchanges) {
		add(x.Name, x.Type, x.Durable, x.Args.Map())
	}
	for _, r := range s.Bindings {
		add(r)
	}
	for _, p := range s.Policies {
		add(p.Name, p.Pattern, p.Operator, p.Definition)
	}
	for _, p := range s.Parameters {
		add(p.Component, p.Name, p.Value, p.Owner)
	}
	for _, a := range s.ACLs["/"] {
		add(*a)
	}
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}

func (n *dirNode) bodiesOf(queue string) string {
	return strings.ReplaceAll(n.takeAll(queue), "*", "") // a crash flags all messages
}

func (n *dirNode) streamFiles() []string {
	n.commit()
	n.b.streams.Sweep()
	names, _ := n.disk.List("data/" + StreamDir)
	return names
}

func TestDeletedQueueReturns(t *testing.T) {
	eachInterruption(t, func(n *dirNode, interrupt func()) {
		n.quorum("q", number("x-max-length", 10))
		n.ok(n.BindQueue("q", "amq.headers", "", table.Table{number("n", 1)}))
		before := n.definitions()
		n.ok(n.DeclareExchange(&ExchangeDeclare{Name: "brief", Type: "fanout", Durable: true, AutoDelete: true}))
		n.ok(n.BindQueue("q", "brief", "", nil))
		n.put("q", "a b c")
		n.fetch("q")
		n.deleteStream("q")
		n.reconnect()
		interrupt()
		n.expectRows("deleted queue q 3")
		n.same("queues and messages", []any{n.b.Objects().Queues, n.recovered.Queues, n.recovered.Messages, n.b.Totals().Ready}, "[0 0 0 0]")

		r := n.undelete("q", "")
		n.same("result", []any{r.Done, r.Objects, len(r.Notes)}, "[3 [{queue / q}] 1]")
		interrupt()
		n.same("definitions", n.definitions(), before)
		n.same("messages", n.bodiesOf("q"), "a b c")
		n.expectRows("")
	})
}

func TestAutomaticallyDeletedQueuesReturn(t *testing.T) {
	n := newDirNode(t)
	n.classic("expires", number("x-expires", 1000))
	n.put("expires", "a")
	n.elapse(1000)
	n.declare(QueueDeclare{Name: "auto", Durable: true, AutoDelete: true})
	n.put("auto", "b")
	n.consume(ConsumeArgs{Queue: "auto"})
	n.receive(1)
	n.reconnect()
	n.expectRows("deleted queue auto 1, deleted queue expires 1")
	n.undelete("expires", "")
	n.undelete("auto", "")
	n.expect("expires", "a")
	n.expect("auto", "b")
}

func TestDeletedQueueJoinsItsSuccessor(t *testing.T) {
	n := newDirNode(t)
	for _, body := range []string{"a", "b"} {
		n.classic("q")
		n.put("q", body)
		n.deleteStream("q")
	}
	n.quorum("q")
	n.put("q", "new")
	n.same("restored objects", n.undelete("q", "").Objects, "[]")
	n.expect("q", "new a b")
	n.expectRows("")
}

func TestEarlierEntriesOutliveTheEntryOfADeletion(t *testing.T) {
	eachInterruption(t, func(n *dirNode, interrupt func()) {
		n.classic("q")
		n.put("q", "purged")
		n.PurgeQueue("q")
		n.put("q", "deleted")
		n.deleteStream("q")
		emptied, e := n.b.trash.Empty(n.Conn, TrashFilter{Reason: trash.Deleted})
		n.ok(e)
		n.same("emptied", emptied, 1)
		interrupt()
		n.expectRows("purged queue q 1")
		n.undelete("q", "")
		n.expect("q", "purged")
		n.expectRows("")
	})
}

func TestDeletedStreamReturns(t *testing.T) {
	eachInterruption(t, func(n *dirNode, interrupt func()) {
		n.classic("s", streamType, segmentPerCommit)
		n.ok(n.BindQueue("s", "amq.topic", "#", nil))
		before := n.definitions()
		n.ok(n.b.PutPolicy(policyOf(n.t, "age", "s", "all", 0, false, table.Table{word("max-age", "1h")})))
		n.putEach("s", "a b")
		later := n.clock.Add(60_000)
		n.put("s", "c")
		n.ok(n.StoreOffset("s", "reader", 1))
		n.deleteStream("s")
		interrupt()
		n.clock.Add(7200_000)
		n.b.streams.Sweep()
		n.expectRows("deleted stream s 3")
		n.expectTopics("")
		page, e := n.b.trash.Browse(n.Conn, TrashFilter{Name: "s"}, &Browse{From: Before(StageReady), Limit: 10},
			func(*Browsed, TrashLabel, int64) bool { return true })
		n.ok(e)
		n.same("browsed", page.Shown, 3)

		n.ok(n.b.DeletePolicy("/", "age", false))
		n.same("restored", n.undelete("s", "").Done, 3)
		n.put("s", "d")
		interrupt()
		n.same("definitions", n.definitions(), before)
		n.same("from offset 1", n.replayFrom("s", 1), "b c d")
		n.expectStream("s", "c d", table.Field{Name: transcode.OffsetHeader, Value: table.TimeValue(later / 1000)})
		offset, _, _ := n.StoredOffset("s", "reader")
		n.same("stored offset", offset, 1)
		n.expectRows("")
	})
}

func TestDeletedTopicReturns(t *testing.T) {
	eachInterruption(t, func(n *dirNode, interrupt func()) {
		n.createTopic("t", 2)
		n.classic("copy")
		n.ok(n.BindQueue("copy", "t", "1", nil))
		n.put("t-1", "a b")
		before := n.definitions()
		n.deleteStream("t-1")
		n.ok(n.DeleteSuperStream("t"))
		interrupt()
		n.expectRows("deleted topic t 0, deleted stream t-1 2")
		n.undelete("t", "")
		n.expectTopics("t[t-0 ?]")
		n.undelete("t-1", "")
		n.same("definitions", n.definitions(), before)

		n.dropTopic("t")
		n.createTopic("t", 1)
		_, e := n.tryUndelete(TrashFilter{Name: "t"}, "")
		n.fails(e, "has a topic named 't'; choose another name")
		_, e = n.tryUndelete(TrashFilter{Name: "t"}, "amq.t")
		n.fails(e, "must not start with 'amq.'")
		n.undelete("t", "old")
		interrupt()
		n.expectTopics("old[old-0 old-1] t[t]")
		n.publish("old", "1", "c")
		n.commit()
		n.expectStream("old-1", "a b c")
		n.expect("copy", "")
		n.expectRows("")
	})
}

// furnish gives the vhost one object of each kind.
func (n *dirNode) furnish() {
	b := n.b
	n.ok(b.PutPolicy(policyOf(n.t, "p", "^q$", "all", 0, true, table.Table{number("max-length", 9)})))
	n.ok(b.SetVHostLimit("/", MaxQueues, 50))
	n.ok(b.ChangeVHostMeta("/", func(m *VHostMeta) { m.Description = "shop" }))
	b.PutParameter(Parameter{VHost: "/", Component: "federation-upstream", Name: "far", Value: `{"uri":"amqp://"}`})
	n.deny("nobody", "t", acl.Read)
	must.Get(b.users.SetTopicPermission(auth.TopicPermission{User: "guest", VHost: "/", Exchange: "amq.topic", Write: "a", Read: "b"}))(n.t)
	b.UsersChanged("guest")
	keys := table.Table{number("x-cache-size", 5), word("x-cache-persistence", "disk")}
	n.ok(n.DeclareExchange(&ExchangeDeclare{Name: "once", Type: "x-message-deduplication", Durable: true, Args: keys}))
	n.declareDelayed(routeWhenDue)
	n.bindDelayed("q")
	n.createTopic("t", 2)
	n.put("q", "a b")
	n.put("t-1", "c")
	n.putDelayed("later", "", "due")
	_, e := n.State().Update([]byte("session"))
	n.ok(e)
	n.commit()
}

func (n *dirNode) expectFurnished() {
	n.test.Helper()
	n.same("messages", n.bodiesOf("q"), "a b")
	n.expectStream("t-1", "c")
	n.same("protocol state", readState(n.test, n.b), "map[1:session]")
	n.expectHeld(1)
}

func TestDeletedVHostReturns(t *testing.T) {
	eachInterruption(t, func(n *dirNode, interrupt func()) {
		n.furnish()
		before := n.definitions()
		must.Get(n.b.users.PutUser(auth.User{Name: "leaver"}))(n.t)
		n.permit("leaver", ".*", ".*", ".*")
		n.classic("earlier")
		n.put("earlier", "e")
		n.deleteStream("earlier")
		n.deleteVHost()
		n.b.DeleteUser("leaver")
		interrupt()
		n.expectRows("deleted vhost / 4, deleted queue earlier 1")

		n.b.AddVHost("/")
		n.permit("guest", ".*", ".*", ".*")
		n.reconnect()
		n.classic("q")
		n.same("the new vhost's trash", n.b.trash.List(n.Conn, TrashFilter{}), "[]")
		for _, name := range []string{"q", "t", "earlier"} {
			n.same("restored in the new vhost", n.undelete(name, "q").Done, 0)
		}
		n.b.trash.Empty(n.Conn, TrashFilter{})
		_, e := n.b.trash.RestoreVHost("/", 0, nil)
		n.fails(e, "a vhost has that name")
		n.deleteStream("q")
		n.ok(n.b.DeleteVHostWithReview("/", &Review{Permanent: true}))

		n.same("notes", n.undeleteVHost(0).Notes, "[]")
		n.same("records for the protocols", n.State().Recovered(), "[1]")
		interrupt()
		n.same("definitions", n.definitions(), before)
		n.expectFurnished()
		n.expectWhenDue("q", "due")
		n.same("restored", n.undelete("earlier", "").Done, 1)
		n.expectRows("")
	})
}

func TestDeletedVHostReplacesTheDefaultOfAStart(t *testing.T) {
	n := newDirNode(t)
	n.furnish()
	n.ok(n.b.DeleteVHost("other"))
	n.ok(n.b.DeleteVHost("/"))
	n.reopen(func() {})
	n.same("vhosts", n.b.VHosts(), "[/]")
	n.undeleteVHost(0)
	n.kill()
	n.expectFurnished()
}

func TestDeletedObjectsLeaveNothingBehind(t *testing.T) {
	for name, remove := range map[string]func(*dirNode){
		"time": func(n *dirNode) {
			n.deleteVHost()
			n.kill()
			n.clock.Add(n.b.trash.keep() + 1000)
			n.b.trash.enforce()
		},
		"emptied": func(n *dirNode) {
			n.deleteVHost()
			messages, e := n.b.trash.EmptyVHost("/", 0, nil)
			n.ok(e)
			n.same("emptied", messages, 4)
		},
		"permanent": func(n *dirNode) { n.ok(n.b.DeleteVHostWithReview("/", &Review{Permanent: true})) },
		"no room": func(n *dirNode) {
			n.room.Store(0)
			n.reopen(func() {})
			n.b.trash.enforce()
			n.deleteVHost()
		},
	} {
		t.Run(name, func(t *testing.T) {
			n := newDirNode(t)
			n.furnish()
			n.reopen(func() {})
			n.same("stream files", len(n.streamFiles()), 1)
			n.dropTopic("t")
			remove(n)
			for range 2 {
				n.expectRows("")
				n.same("stream files", n.streamFiles(), "[]")
				stats, _ := n.b.JournalStats()
				n.same("live records and queues", []any{stats.Live, n.b.queuesByID()}, "[0 []]")
				n.kill()
			}
		})
	}
}

func TestDeletionsOnALowDiskAreCounted(t *testing.T) {
	for name, c := range map[string]struct {
		remove func(*dirNode)
		want   int
	}{
		"queue":     {func(n *dirNode) { n.deleteStream("q") }, 2},
		"stream":    {func(n *dirNode) { n.deleteStream("log") }, 3},
		"topic":     {func(n *dirNode) { n.dropTopic("t") }, 1},
		"vhost":     {(*dirNode).deleteVHost, 6},
		"preview":   {func(n *dirNode) { n.dryRun(n.queueDeletion("q")) }, 0},
		"permanent": {func(n *dirNode) { n.ok(n.b.DeleteVHostWithReview("/", &Review{Permanent: true})) }, 0},
	} {
		t.Run(name, func(t *testing.T) {
			n := newDirNode(t)
			n.classic("q")
			n.classic("log", streamType)
			n.createTopic("t", 2)
			n.put("q", "a b")
			n.put("log", "a b c")
			n.put("t-0", "a")
			n.b.SetAlarm(false, true)
			c.remove(n)
			n.same("messages that the trash has not accepted", n.b.trash.Stats().Left[trash.LowDisk], c.want)
		})
	}
}

func TestVHostOutlivesAStreamThatExceedsTheTrash(t *testing.T) {
	n := newDirNode(t)
	n.room.Store(100_000)
	n.furnish()
	n.classic("large", streamType)
	n.put("large", strings.Repeat("x", 200_000))
	n.reopen(func() {}) // samples the room after the write
	r := new(Review)
	n.ok(n.b.DeleteVHostWithReview("/", r))
	n.same("limits", n.b.trash.Undo(r).Limits, "[The trash does not keep streams that exceed its size.]")
	n.b.trash.enforce()
	n.same("notes", n.undeleteVHost(n.b.trash.Undo(r).ID).Notes, "['large' is empty, because the trash did not keep its messages.]")
	n.expectFurnished()
	n.expectStream("large", "")
}

func TestReviewsOfDeletedObjects(t *testing.T) {
	n := newDirNode(t)
	for name, remove := range map[string]func(){
		"q": func() {
			n.classic("q")
			n.DeleteQueue("q", false, false)
		},
		"t": func() {
			n.createTopic("t", 2)
			n.DeleteSuperStream("t")
		},
	} {
		undo := func(r Review) *TrashUndo {
			r.Attach(n.Conn)
			remove()
			n.review = nil
			return n.b.trash.Undo(&r)
		}
		n.same("preview", undo(Review{DryRun: true}), "&{true [] 0 86400000}")
		n.same("permanent", undo(Review{Permanent: true}), "&{false [The removal is permanent.] 0 86400000}")
		n.expectRows("")
		f := TrashFilter{Name: name, ID: undo(Review{}).ID}
		n.same("user", n.b.trash.List(n.Conn, f)[0].By, "guest")
		before := n.definitions()
		n.dryRun(func(*Review) *Error {
			_, e := n.tryUndelete(f, "")
			return e
		})
		n.same("definitions after a preview", n.definitions(), before)
		n.ok(n.b.SetVHostLimit("/", MaxQueues, 0))
		_, e := n.tryUndelete(f, "")
		n.fails(e, "queue limit")
		n.ok(n.b.SetVHostLimit("/", MaxQueues, -1))
		n.same("restored objects", len(n.undelete(name, "").Objects), 1)
	}
}

func TestRestoringAnObjectNeedsPermissions(t *testing.T) {
	n := newDirNode(t)
	n.createTopic("t", 2)
	n.classic("copy")
	n.ok(n.BindQueue("copy", "t", "0", nil))
	n.ok(n.BindQueue("copy", "amq.fanout", "", nil))
	n.publish("t", "0", "secret")
	n.commit()
	n.deleteStream("copy")
	n.dropTopic("t")
	refused := func(text string) {
		t.Helper()
		for _, attempt := range [][2]string{{"copy", ""}, {"t", ""}, {"t", "renamed"}} {
			_, e := n.tryUndelete(TrashFilter{Name: attempt[0]}, attempt[1])
			n.fails(e, text)
		}
	}
	n.permit("guest", "", ".*", ".*")
	refused("configure access")
	n.permit("guest", ".*", "", ".*")
	refused("write access")
	n.permit("guest", ".*", ".*", "^(copy|t-.)$")
	refused("read access to exchange")
	n.permit("guest", ".*", ".*", "")
	refused("read access to queue")
	n.same("listed", n.b.trash.List(n.Conn, TrashFilter{}), "[]")
	n.permit("guest", ".*", ".*", ".*")

	lift := n.deny("guest", "t", acl.Read)
	refused("a Kafka ACL denies")
	n.same("listed", n.b.trash.List(n.Conn, TrashFilter{}), "[]")
	for _, name := range []string{"copy", "t-0"} {
		_, e := n.b.trash.Browse(n.Conn, TrashFilter{Name: name}, &Browse{From: Before(StageReady)}, nil)
		n.fails(e, "a Kafka ACL denies")
	}
	lift()
	n.deny("guest", "t", acl.Delete)
	_, e := n.tryUndelete(TrashFilter{Name: "t"}, "renamed")
	n.fails(e, "a Kafka ACL denies")
	n.b.trash.Empty(n.Conn, TrashFilter{})
	n.expectRows("deleted topic t 1")
}

func TestChurnOfEmptyQueuesEvictsNoMessages(t *testing.T) {
	n := newDirNode(t)
	n.classic("orders")
	n.put("orders", "a")
	n.deleteStream("orders")
	for range 2 * deleted.MaxEmpty {
		n.classic("brief")
		n.deleteStream("brief")
	}
	n.kill()
	if kept := len(n.b.queuesByID()); kept > deleted.MaxEmpty+1 {
		t.Fatalf("the trash keeps %d queues", kept)
	}
	n.same("restored", n.undelete("orders", "").Done, 1)
}
