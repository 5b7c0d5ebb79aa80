package cluster

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/datadir"
	"github.com/firemq/firemq/internal/dataformat"
	"github.com/firemq/firemq/internal/vfs"
)

// promotionRun moves leadership to a follower that has decoded the definitions at some earlier time.
type promotionRun struct {
	*brokerRun
	follower *simNode
	polled   []byte // the document that the follower has decoded
	queues   int    // confirmed declarations
}

func newPromotionRun(t *testing.T) *promotionRun {
	s := newSimulation(t, 1, threeNodes, map[string]int{})
	s.history.sampling = 100
	s.settle()
	w := &promotionRun{brokerRun: &brokerRun{s: s, ledger: newLedger(s.rng)}, follower: s.nodes[1]}
	w.format.Store(int64(dataformat.OfCluster(maxVersion)))
	w.elect(s.nodes[0])
	s.must(w.promote())
	w.declare()
	s.must(w.await(w.saveDefinitions))
	w.poll()
	return w
}

func (w *promotionRun) elect(next *simNode) {
	for range 1000 {
		w.s.round(func(n *simNode) {
			if n != next && n.core.lease != nil {
				n.core.raw.TransferLeader(next.id)
			}
		})
		if next.core.lease != nil {
			return
		}
	}
	w.s.must(fmt.Errorf("node %s is not elected", next.name))
}

func (w *promotionRun) declare() {
	w.s.must(w.await(func() error {
		_, e := w.client.conn.DeclareQueue(&broker.QueueDeclare{Name: fmt.Sprint(w.queues), Durable: true})
		return errors.Join(asError(e), w.client.fence())
	}))
	w.queues++
}

// document returns the follower's definitions.json after it has caught up.
func (w *promotionRun) document() []byte {
	w.s.settle()
	store := w.follower.core.disk.store
	f, _ := store.Lookup("definitions.json")
	var document bytes.Buffer
	w.s.must(store.Send(f, 0, &document))
	return document.Bytes()
}

func (w *promotionRun) poll() { w.polled = w.document() }

// decodedMark is a global parameter that a broker has only if it started from the decoded definitions.
const decodedMark = "decoded"

func (w *promotionRun) promoteFollower() error {
	w.elect(w.follower)
	decoded, err := datadir.Decode(w.polled)
	w.s.must(err)
	decoded.Snapshot.Globals = map[string]json.RawMessage{decodedMark: []byte("true")}
	w.beforeOpen = func(d *datadir.Dir) { d.Decoded = decoded }
	return w.promote()
}

// failOver checks that the follower uses its decoded definitions if and only if they are current, and
// reports which was the case.
func (w *promotionRun) failOver() (used bool) {
	if w.leader != nil {
		w.s.kill(w.leader)
		w.retire()
	}
	w.elect(w.follower)
	current := bytes.Equal(w.polled, w.document())
	w.s.must(w.promoteFollower())
	defer w.retire()
	used = w.broker.Globals()[decodedMark] != nil
	if used != current {
		w.s.t.Errorf("the decoded definitions were current: %v, and used: %v", current, used)
	}
	for i := range w.queues {
		if _, ok := w.broker.Queue("/", fmt.Sprint(i)); !ok {
			w.s.t.Errorf("queue %d is lost", i)
		}
	}
	return used
}

func TestPromotionDuringASave(t *testing.T) {
	for _, pollsAgain := range []bool{false, true} {
		var used []bool
		for steps, saved := 0, false; !saved; steps++ {
			w, left := newPromotionRun(t), steps
			w.declare()
			w.dir.FS = &vfs.Faults{FS: w.dir.FS, Check: func(vfs.Op) error {
				if left == 0 {
					return errPower
				}
				left--
				return nil
			}}
			saved = w.await(w.saveDefinitions) == nil
			if pollsAgain {
				w.poll()
			}
			used = append(used, w.failOver())
		}
		if !used[0] || slices.Contains(used, false) == pollsAgain {
			t.Errorf("with another poll: %v; decoded definitions used after each step: %v", pollsAgain, used)
		}
	}
}

func TestPromotionAfterARepair(t *testing.T) {
	for _, name := range []string{"definitions.json", "journal/catalog"} {
		w := newPromotionRun(t)
		w.retire()
		w.s.settle()
		store := w.follower.core.disk.store
		f, _ := store.Lookup(name)
		stored, err := w.follower.mem.OpenWrite(store.Path(f))
		w.s.must(err)
		_, err = stored.WriteAt([]byte{0}, f.Size/2)
		w.s.must(errors.Join(err, stored.Close()))
		w.s.injured = w.follower
		if w.promoteFollower() == nil {
			w.retire()
			t.Fatalf("the decoded definitions hide the damage of %s", name)
		}
		w.s.settle()
		if !w.failOver() || w.s.events["repair"] == 0 {
			t.Errorf("the decoded definitions are not used after a repair of %s: %v", name, w.s.events)
		}
	}
}

func TestPromotionAfterASnapshot(t *testing.T) {
	for _, pollsAgain := range []bool{false, true} {
		w := newPromotionRun(t)
		w.s.isolate(w.follower)
		for range 8 {
			w.declare()
			w.s.must(w.await(w.saveDefinitions))
			w.s.round(w.s.checkpoint)
		}
		before := w.s.events["snapshot"]
		w.retire() // after its checkpoint, only the definitions have the queues
		w.s.settle()
		if w.s.events["snapshot"] == before {
			t.Error("the follower caught up without a snapshot")
		}
		if pollsAgain {
			w.poll()
		}
		if used := w.failOver(); used != pollsAgain {
			t.Errorf("with another poll: %v; decoded definitions used: %v", pollsAgain, used)
		}
	}
}
