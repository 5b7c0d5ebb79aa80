package broker

import (
	"math/rand/v2"
	"slices"
	"sync"
	"testing"

	"github.com/firemq/firemq/broker/internal/trash"
	"github.com/firemq/firemq/internal/seeded"
	"github.com/firemq/firemq/internal/vfs"
)

// undeleteImage is the disk before one of its changes, with the step that was running.
type undeleteImage struct {
	disk *vfs.Mem
	step int
}

var simulatedObjects = []string{"/", "q", "t", "spare", "spare-stream"}

// placeOf says whether an object exists, is in the trash, or is gone.
func (n *dirNode) placeOf(name string) string {
	_, exists := n.b.Queue("/", name)
	switch {
	case exists, n.b.HasVHost(name), n.b.KafkaTopic("/", name) != nil:
		return "live"
	case len(n.b.trash.namedObjects(nil, &TrashFilter{Name: name})) > 0:
		return "deleted"
	case !n.b.HasVHost("/"):
		return "unknown"
	}
	return "gone"
}

func (n *dirNode) places() (list []string) {
	for _, name := range simulatedObjects {
		list = append(list, n.placeOf(name))
	}
	return list
}

// advance moves an object to its next place. The spare ones are evicted, and the others restored.
func (n *dirNode) advance(name string) {
	switch place := n.placeOf(name); {
	case !n.b.HasVHost("/"):
		n.undeleteVHost(0)
	case name == "/":
		n.deleteVHost()
	case place == "live" && name == "t":
		n.dropTopic(name)
	case place == "live":
		n.deleteStream(name)
	case name == "q", name == "t":
		n.undelete(name, "")
	case place == "deleted":
		id := n.b.trash.Entries(TrashFilter{Name: name})[0].ID
		candidates := n.b.trash.objectCandidates()
		candidates[slices.IndexFunc(candidates, func(c trash.Candidate) bool { return c.ID == id })].Evict(trash.Everything, trash.SizeBound)
	}
}

// Each step is atomic and durable, and a restore after the crash returns each message once.
func TestDeletedObjectsSurviveACrashAtEveryStep(t *testing.T) {
	seeded.Each(t, 1, 30, func(t *testing.T, seed uint64) {
		rng, n := rand.New(rand.NewPCG(seed, 0)), newDirNode(t)
		n.furnish()
		definitions := n.definitions()
		n.classic("spare")
		n.classic("spare-stream", streamType)
		n.put("spare", "x")
		n.put("spare-stream", "y")

		var mu sync.Mutex
		var images []undeleteImage
		history := [][]string{n.places()}
		n.onChange.Store(new(func() {
			mu.Lock()
			defer mu.Unlock()
			images = append(images, undeleteImage{n.disk.Crash(seed + uint64(len(images))), len(history) - 1})
		}))
		for range 16 {
			n.advance(simulatedObjects[rng.IntN(len(simulatedObjects))])
			n.streamFiles()
			places := n.places()
			mu.Lock()
			history = append(history, places)
			mu.Unlock()
			if rng.IntN(5) == 0 {
				n.saveFiles()
				_, _, err := n.b.store.Checkpoint(false)
				n.must(err)
			}
		}
		n.onChange.Store(nil)
		mu.Lock()
		defer mu.Unlock()
		for _, image := range images {
			verifyUndeleteImage(t, image.disk, history[image.step:min(image.step+2, len(history))], definitions)
		}
	})
}

func verifyUndeleteImage(t *testing.T, disk *vfs.Mem, possible [][]string, definitions string) {
	n := openDirNode(t, disk, newClock())
	defer n.shutDown()
	places := n.places()
	if !slices.ContainsFunc(possible, func(p []string) bool { return slices.Equal(p, places) }) {
		t.Fatalf("%q are %v, want one of %v", simulatedObjects, places, possible)
	}
	for len(n.b.trash.deletedVHosts("/", 0)) > 0 {
		n.undeleteVHost(0)
	}
	for _, name := range simulatedObjects[1:] {
		if n.placeOf(name) == "deleted" || name == "q" { // its messages may be on their way
			n.undelete(name, "")
		}
	}
	n.expectRows("")
	n.expectFurnished()
	for _, name := range []string{"spare", "spare-stream"} {
		if n.placeOf(name) == "live" {
			messages, _ := n.DeleteQueue(name, false, false)
			n.same("messages of "+name, messages, 1)
		}
	}
	n.same("definitions", n.definitions(), definitions)
}

// A restore can overtake the deletion that it undoes, and a checkpoint can fall between their steps.
func TestDeletedObjectsUnderConcurrentRequests(t *testing.T) {
	n := newDirNode(t)
	n.furnish()
	b, definitions := n.b, n.definitions()
	restore := func(c *Conn) {
		for _, name := range []string{"q", "t"} {
			b.trash.Restore(c, TrashFilter{Name: name}, &Transfer{Browse: Browse{From: Before(StageReady), Limit: 9}})
		}
	}
	var running sync.WaitGroup
	for _, request := range []func(*Conn){restore, restore, func(c *Conn) {
		c.DeleteQueue("q", false, false)
		c.DeleteSuperStream("t")
	}, func(*Conn) {
		n.saveFiles()
		_, _, _ = b.store.Checkpoint(false) // a queue can be too busy
	}} {
		running.Go(func() {
			for range 100 {
				c, _ := b.Administer("/")
				request(c)
				c.EndTurn()
				c.Close()
				<-b.Settled()
			}
		})
	}
	running.Wait()
	n.kill()
	b = n.b
	restore(n.Conn)
	n.commit()
	n.same("definitions", n.definitions(), definitions)
	n.expectFurnished()
}
