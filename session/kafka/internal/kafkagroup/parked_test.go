package kafkagroup

import (
	"fmt"
	"testing"
	"time"

	"github.com/firemq/firemq/broker"
)

// playWithTrash runs a test with each event that can follow a deletion or a restore.
func playWithTrash(t *testing.T, test func(s *scene, interrupt func())) {
	for name, interrupt := range map[string]func(*scene){
		"nothing": func(*scene) {},
		"sweep":   func(s *scene) { s.sweep(s.broker.Now(), time.Now()) },
		"crash":   (*scene).crash,
	} {
		t.Run(name, func(t *testing.T) {
			play(t, onDisk, func(s *scene) {
				s.stop()
				s.trash.Enabled = func() bool { return true }
				s.start()
				test(s, func() {
					<-s.broker.Settled()
					interrupt(s)
				})
			})
		})
	}
}

func (s *scene) trashStream() {
	s.administer(func(c *broker.Conn) { c.DeleteQueue("t", false, false) })
}

func (s *scene) restoreStream(to string) {
	s.administer(func(c *broker.Conn) {
		a := &broker.Transfer{Browse: broker.Browse{From: broker.Before(broker.StageReady)}, To: to}
		if _, e := s.broker.Trash().Restore(c, broker.TrashFilter{Name: "t"}, a); e != nil {
			s.Fatal(e)
		}
	})
}

func (s *scene) positions() (list []string) {
	for _, o := range s.Offsets("g") {
		list = append(list, fmt.Sprint(o.Topic, "@", o.Next))
	}
	return list
}

func TestOffsetsReturnWithTheirTopic(t *testing.T) {
	playWithTrash(t, func(s *scene, interrupt func()) {
		s.commitAs("", -1, 7)
		s.trashStream()
		interrupt()
		s.equal("after the deletion", s.positions(), "[]")
		s.restoreStream("")
		s.equal("after the restore", s.positions(), "[t@7]")

		s.createStream()
		s.commitAs("", -1, 1)
		interrupt()
		s.equal("with a new topic", s.positions(), "[t@1]")
		s.restoreStream("old")
		for range 2 {
			interrupt()
			s.equal("under another name", s.positions(), "[old@7 t@1]")
		}

		s.trashStream()
		interrupt()
		s.administer(func(c *broker.Conn) { s.broker.Trash().Empty(c, broker.TrashFilter{}) })
		s.sweep(s.broker.Now(), time.Now())
		s.equal("records and parked bytes", []int{len(s.state.Records()), s.parked.memory}, "[1 0]")
	})
}

func TestTransactionsEndInADeletedTopic(t *testing.T) {
	playWithTrash(t, func(s *scene, interrupt func()) {
		s.commitAs("", -1, 1)
		early, aborted, late := s.writer("t"), s.writer("aborted"), s.writer("late")
		for _, w := range []*writer{early, aborted, late} {
			w.write("t", w.id)
		}
		early.sendOffset(5)
		s.trashStream()
		interrupt()
		s.succeed(s.EndTransaction(early.id, early.Producer, true))
		s.succeed(s.EndTransaction(aborted.id, aborted.Producer, false))
		s.restoreStream("")
		interrupt()
		s.succeed(s.EndTransaction(late.id, late.Producer, true))
		s.equal("committed records", s.readCommitted("t"), "map[0:t 2:late]")
		s.equal("offsets", s.positions(), "[t@5]")
	})
}

func TestGroupsReturnWithTheirVHost(t *testing.T) {
	playWithTrash(t, func(s *scene, interrupt func()) {
		s.commitAs("", -1, 7)
		w := s.writer("w")
		w.write("t", "open")
		s.broker.DeleteVHost("/")
		interrupt()
		if _, e := s.broker.Trash().RestoreVHost("/", 0, nil); e != nil {
			s.Fatal(e)
		}
		state, _ := s.broker.State("/")
		s.Coordinator = s.hub.Coordinator("/", state)
		s.equal("offsets", s.positions(), "[t@7]")
		s.succeed(s.EndTransaction(w.id, w.Producer, true))
		s.equal("committed records", s.readCommitted("t"), "map[0:open]")
	})
}
