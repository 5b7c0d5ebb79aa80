package forecast

import (
	"fmt"
	"math"
	"slices"
	"sort"

	"github.com/firemq/firemq/broker/internal/catalog"
	"github.com/firemq/firemq/broker/internal/inventory"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/broker/queue"
	"github.com/firemq/firemq/internal/moves"
)

// This file serves migrations, whose messages are not in the broker yet.

// readyLater counts the delayed messages that push others out when they are due.
func readyLater(sm *queue.Queue, cfg *queue.Config) (n int, bytes int64) {
	if cfg.Overflow != queue.DropHead {
		return 0, 0
	}
	retries, retryBytes := sm.Retries()
	return sm.Delayed() - retries, sm.DelayedBytes() - retryBytes
}

// maxMigrated bounds the messages that Migrate adds to a trial.
const maxMigrated = 1 << 16

// Migrate sets the room and the loss for the messages of another broker, which all have their average
// size. s has the queue's future settings. It ends the forecast.
func (f *Forecast) Migrate(q Source, s *catalog.Effective, a moves.Arrival, result *moves.Forecast) {
	if !Bounded(q, s) {
		return
	}
	later := measureRoom(q, &s.Config, a, result)
	// Only a limit that drops loses messages, and a trial has no delayed ones.
	overflows := result.Room < a.Messages && s.Config.Overflow == queue.DropHead
	if !overflows || result.NeedsBytes || later > 0 || a.Messages > maxMigrated {
		return
	}
	f.settings[q], f.samples, f.copiesHeads = s, map[uint16]sample{}, true
	p := f.Of(q)
	var source queue.Source // the routing keys are unknown, so their dead letters count as lost
	size := int(min(max(a.Bytes, 0)/int64(a.Messages), math.MaxInt32))
	for range a.Messages {
		p.noteArrival(nil, new(message.Attributes), size)
		p.enqueue(new(message.Attributes), size, source)
	}
	lost := 0
	f.Report(func(e inventory.Effect) { lost += e.Lost.Total() })
	if !slices.ContainsFunc(f.order, (*Queue).exceedsCopy) {
		result.Lost = &lost
	}
}

// measureRoom sets how many messages fit before any leaves. It returns the first result of readyLater.
func measureRoom(q Source, cfg *queue.Config, a moves.Arrival, f *moves.Forecast) (later int) {
	sm := q.LockState()
	defer q.UnlockState()
	later, laterBytes := readyLater(sm, cfg)
	f.NeedsBytes = a.Bytes == moves.None && cfg.MaxBytes != queue.None
	f.Room = sort.Search(a.Messages, func(before int) bool {
		n := before + 1
		bytes := int64(float64(n) / float64(a.Messages) * float64(a.Bytes))
		if f.NeedsBytes { // one message can take all the space
			bytes = cfg.MaxBytes + int64(before)
		}
		return !sm.HasRoom(cfg, later+n, laterBytes+bytes)
	})
	byLength := *cfg
	byLength.MaxBytes = queue.None
	switch {
	case !sm.HasRoom(&byLength, later+a.Messages, 0):
		f.Limit = fmt.Sprint("max-length of ", cfg.MaxLength)
	case f.Room < a.Messages:
		f.Limit = fmt.Sprint("max-length-bytes of ", cfg.MaxBytes)
	}
	return later
}
