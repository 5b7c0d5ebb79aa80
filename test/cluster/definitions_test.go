//go:build linux

package cluster

import (
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"testing"

	"github.com/firemq/firemq/internal/must"
)

// newestDefinitions returns the stored name of definitions.json, which each save changes.
func (n *node) newestDefinitions() string {
	files := must.Get(filepath.Glob(filepath.Join(n.data, "raft", "files", "*-definitions.json")))(n.c.t)
	return filepath.Base(slices.Max(files))
}

func TestHandoverSavesOnlyChangedDefinitions(t *testing.T) {
	t.Parallel()
	c := newCluster(t).start()
	nodes := c.healthy()
	transferTo := func(n *node) {
		n.run("cluster", "transfer", n.name)
		n.connect().isOpen()
	}
	// declareDuring declares queues from just before a handover until it closes the connection.
	var confirmed []string
	declareDuring := func(leader *node, handOver func()) {
		ch, ended := leader.connect(), make(chan struct{})
		declare := func() error {
			q, err := ch.QueueDeclare(fmt.Sprint("q", len(confirmed)), true, false, false, false, nil)
			if err == nil {
				confirmed = append(confirmed, q.Name)
			}
			return err
		}
		must.Succeed(t, declare())
		go func() {
			defer close(ended)
			for declare() == nil {
			}
		}()
		handOver()
		must.Receive(t, ended)
	}

	declareDuring(nodes[0], func() { transferTo(nodes[1]) })
	saved := nodes[1].newestDefinitions()
	c.healthy()
	transferTo(nodes[2])
	c.healthy()
	transferTo(nodes[0])
	if got := nodes[0].newestDefinitions(); got != saved {
		t.Errorf("two transfers without a change replaced %s with %s", saved, got)
	}

	declareDuring(nodes[0], nodes[0].stop)
	var queues []struct{ Name string }
	c.await("another node leads", func() bool { return nodes[1].api("GET", "/queues?columns=name", "", &queues) == http.StatusOK })
	for _, name := range confirmed {
		if !slices.Contains(queues, struct{ Name string }{name}) {
			t.Errorf("queue %s is lost", name)
		}
	}
}
