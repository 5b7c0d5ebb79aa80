package commit

import (
	"fmt"
	"reflect"
	"testing"

	"pgregory.net/rapid"

	"github.com/firemq/firemq/broker/internal/base"
	"github.com/firemq/firemq/internal/seeded"
)

// transcript is a Sink that expands combined confirms, as a client does.
type transcript struct {
	confirms, responses []string
	last                uint64
}

func (s *transcript) Confirm(seq uint64, multiple bool) {
	for i := s.last + 1; multiple && i < seq; i++ {
		s.confirms = append(s.confirms, fmt.Sprint("ack ", i))
	}
	s.confirms = append(s.confirms, fmt.Sprint("ack ", seq))
	s.last = seq
}

func (s *transcript) Nack(seq uint64, _ *base.Error) {
	s.confirms = append(s.confirms, fmt.Sprint("nack ", seq))
	s.last = seq
}

func (s *transcript) Committed()          { s.responses = append(s.responses, "commit-ok") }
func (s *transcript) Answer(frame []byte) { s.responses = append(s.responses, string(frame)) }

// The model is a list that merges nothing and sends its committed prefix.
func TestNoReplyIsEarlyOrLate(t *testing.T) {
	seeded.Check(t, func(t *rapid.T) {
		var replies Replies
		var model []Reply
		var got, want transcript
		var seq, committed uint64
		position := func() Position { return rapid.Uint64Range(0, committed+5).Draw(t, "position") }
		add := func(r Reply) {
			if !r.Tx && r.Frame == nil {
				seq++
				r.Seq = seq
			}
			replies.Add(r)
			model = append(model, r)
		}
		t.Repeat(map[string]func(*rapid.T){
			"publish":     func(*rapid.T) { add(Reply{Pos: position()}) },
			"refuse":      func(*rapid.T) { add(Reply{Pos: position(), Err: new(base.Error)}) },
			"transaction": func(*rapid.T) { add(Reply{Pos: position(), Tx: true}) },
			"request":     func(*rapid.T) { add(Reply{Pos: position(), Frame: fmt.Append(nil, seq, len(model))}) },
			"disk full":   func(*rapid.T) { add(Reply{Pos: Unwritten}) },
			"disk free": func(*rapid.T) {
				for i := range model {
					if model[i].Pos == Unwritten {
						model[i].Pos = position()
						replies.Resolve(model[i])
					}
				}
			},
			"commit": func(t *rapid.T) {
				committed += rapid.Uint64Range(1, 4).Draw(t, "advance")
				replies.Send(committed, &got)
				if n := replies.Unconfirmed(); n != seq-got.last {
					t.Fatalf("%d unconfirmed publishes, want %d", n, seq-got.last)
				}
				for ; len(model) > 0 && model[0].Pos < committed; model = model[1:] {
					switch r := model[0]; {
					case r.Tx:
						want.Committed()
					case r.Frame != nil:
						want.Answer(r.Frame)
					case r.Err != nil:
						want.Nack(r.Seq, r.Err)
					default:
						want.Confirm(r.Seq, false)
					}
				}
				if !reflect.DeepEqual(got, want) || replies.Last() != want.last || replies.Empty() != (len(model) == 0) {
					t.Fatalf("sent %v, want %v; state %+v", got, want, replies)
				}
			},
		})
	})
}

func TestFencesAreNotCountedAsPublishes(t *testing.T) {
	var replies Replies
	replies.Add(Reply{Seq: 2, Pos: 5})
	replies.Add(Reply{Seq: 3, Pos: 5})
	replies.CountFence()
	confirmed, _ := replies.Send(6, new(transcript))
	if confirmed != 2 || replies.Last() != 3 {
		t.Errorf("confirmed %d publishes up to %d, want 2 up to 3", confirmed, replies.Last())
	}
}

func TestResponseWaitsForBackgroundWork(t *testing.T) {
	var replies Replies
	var purge Work
	expect := func(committed Position, want int) {
		t.Helper()
		_, frames := replies.Send(committed, new(transcript))
		if frames != want {
			t.Errorf("%d responses at position %d, want %d", frames, committed, want)
		}
	}
	purge.Begin()
	replies.Add(Reply{Frame: []byte("purge-ok"), Work: &purge})
	expect(5, 0)
	purge.Appended(9)
	purge.Appended(7)
	purge.End()
	expect(9, 0)
	expect(10, 1)
}

func TestListThatNeverEmptiesStaysSmall(t *testing.T) {
	var replies Replies
	var sink transcript
	for seq := uint64(1); seq < 1000; seq++ {
		replies.Add(Reply{Seq: seq, Pos: seq + 3})
		replies.Send(seq, &sink)
	}
	if replies.Unconfirmed() != 4 || replies.Memory() > 1024 {
		t.Errorf("%d unconfirmed publishes take %d bytes", replies.Unconfirmed(), replies.Memory())
	}
}
