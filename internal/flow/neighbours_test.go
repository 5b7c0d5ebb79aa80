package flow

import (
	"testing"
	"time"
)

func TestOnlyANeighbourKeepsCommitsSmall(t *testing.T) {
	// B and C are bulk turns of two publishers. b is a wait of B itself, n of another channel, and
	// a of no channel. A dot lets half of NeighbourMillis pass.
	for events, wantAlone := range map[string]bool{
		"BbBbB":     true,
		"naBB":      true,
		"BBnCC":     true, // B has ended before C begins
		"BnB":       false,
		"BaB":       false,
		"BCB":       false,
		"BnB.B":     false,
		"BnB.B.B":   true,
		"BnB.nB.B":  false,
		"BnB.C":     false, // the neighbour probably returns
		"BnB..BnBB": false,
	} {
		b := NewBacklog(10 * time.Millisecond)
		var accounts [2]Account
		var now int64
		for _, event := range events {
			switch event {
			case 'B', 'C':
				b.NoteBulk(&accounts[event-'B'], ChannelWaiter(uint32(event-'B'), 0), now)
			case 'b':
				b.NoteWait(ChannelWaiter(0, 0))
			case 'n':
				b.NoteWait(ChannelWaiter(0, 1))
			case 'a':
				b.NoteWait(Anonymous)
			case '.':
				now += NeighbourMillis / 2
			}
		}
		if alone := b.BulkTarget() > b.Target(); alone != wantAlone {
			t.Errorf("%s: the publisher is alone: %t", events, alone)
		}
	}
}

func TestLoneBacklogIsBoundedInTimeAndSize(t *testing.T) {
	const delay = 10 * time.Millisecond
	for _, disk := range []modelDisk{{time.Millisecond, 60}, {time.Millisecond, 125}, {time.Millisecond / 10, 2000}} {
		b := NewBacklog(delay)
		disk.saturate(b, 400)
		b.NoteBulk(new(Account), ChannelWaiter(1, 1), 0)
		if limit := b.BulkLimit(300_000); limit > MaxBacklog || disk.write(limit) > LoneFactor*delay {
			t.Errorf("%+v: a limit of %d bytes takes %v", disk, limit, disk.write(limit))
		}
	}
}
