package broker

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/firemq/firemq/broker/internal/catalog"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/vfs"
)

// declareIdle adds queues without messages, half of which have had one.
func (n *dirNode) declareIdle(count int) {
	for i := range count {
		name := fmt.Sprint("idle-", i)
		n.classic(name)
		n.ok(n.BindQueue(name, "amq.direct", name, nil))
		if i%2 == 0 {
			n.put(name, "consumed")
			n.commit()
			n.same("consumed", n.bodiesOf(name), "consumed")
		}
	}
}

func (n *dirNode) deletedVHost() keptObject { return n.b.trash.deletedVHosts("/", 0)[0] }

func (n *dirNode) expectShrunk(queues string) {
	n.test.Helper()
	n.b.trash.shrinkVHosts(nil)
	o := n.deletedVHost()
	var names []string
	for _, q := range o.queues {
		names = append(names, q.name)
	}
	slices.Sort(names)
	n.same("kept queues", names, queues)
	if memory := n.b.trash.Stats().Memory; !o.Defs.IsEncoded() || memory < int64(o.Defs.EncodedBytes()) {
		n.t.Fatalf("the account has %d bytes, and the encoded definitions have %d", memory, o.Defs.EncodedBytes())
	}
}

func TestDeletedVHostKeepsOnlyQueuesWithContents(t *testing.T) {
	eachInterruption(t, func(n *dirNode, interrupt func()) {
		n.declareIdle(20)
		n.classic("orders")
		n.put("orders", "a b")
		n.classic("log", streamType)
		before := n.definitions()
		n.deleteVHost()
		n.same("queues after the deletion", len(n.b.queuesByID()), 2)
		interrupt()
		n.expectShrunk("[log orders]")
		n.same("notes", n.undeleteVHost(0).Notes, "[]")
		interrupt()
		n.same("definitions", n.definitions(), before)
		n.same("messages", n.bodiesOf("orders"), "a b")
		n.same("consumed messages", n.bodiesOf("idle-0"), "")
		n.expectRows("")
	})
}

// Release 0.4.0 keeps all queues, as does a crash before the record that forgets the empty ones.
func TestStartShrinksADeletedVHost(t *testing.T) {
	n := newDirNode(t)
	n.declareIdle(5)
	n.classic("orders")
	n.put("orders", "a")
	n.commit()
	before := n.definitions()
	n.b.vhostChange.Lock()
	n.b.topo.Lock()
	keep := n.b.trash.planKeep(deleter{}, Object{Kind: "vhost", VHost: "/", Name: "/"}, n.vhost.allQueues()...)
	n.b.topo.log(keep[0])
	n.b.topo.log(&change{Op: catalog.OpDeleteVHost, VHost: "/"})
	n.b.topo.Unlock()
	n.b.vhostChange.Unlock()
	n.ok(n.b.trash.syncTopology())
	for range 2 {
		n.kill()
		n.expectShrunk("[orders]")
	}
	n.same("notes", n.undeleteVHost(0).Notes, "[]")
	n.same("definitions", n.definitions(), before)
	n.same("messages", n.bodiesOf("orders"), "a")
}

func TestDamagedDefinitionsOfADeletedVHost(t *testing.T) {
	n := newDirNode(t)
	n.declareIdle(1)
	n.classic("orders")
	n.put("orders", "a")
	n.deleteVHost()
	n.shutDown()
	intact := must.Get(vfs.ReadFile(n.disk, "data/definitions.json", 1<<30))(t)
	damaged := bytes.Replace(intact, []byte(`"op":"bind"`), []byte(`"op":"bind"?`), 1)
	store := func(document []byte) {
		n.must(vfs.WriteFile(n.disk, "data/definitions.json", document))
		n.must(vfs.WriteFile(n.disk, "data/journal/catalog", fmt.Appendf(nil, "%s\n%x\n", document, sha256.Sum256(document))))
	}

	n.must(vfs.WriteFile(n.disk, "data/definitions.json", damaged))
	_, _, err := NewSimStore(n.disk, "data", true).Open(n.options())
	if err == nil || !strings.Contains(err.Error(), "definitions.json is damaged") {
		t.Fatalf("a start with an edited file returned %v", err)
	}

	store(damaged) // only a matching checksum defers the error
	n.open()
	_, e := n.b.trash.RestoreVHost("/", 0, nil)
	n.fails(e, "cannot restore vhost '/': definitions of a deleted object: invalid character")
	n.expectRows("deleted vhost / 1")
	n.reopen(func() { store(intact) })
	n.undeleteVHost(0)
	n.same("messages", n.bodiesOf("orders"), "a")
}
