package forecast

import (
	"slices"

	"github.com/firemq/firemq/broker/internal/catalog"
	"github.com/firemq/firemq/broker/queue"
)

// An operator closes a connection during an incident, and a health report previews that for each hung
// consumer. Such a forecast therefore reads only a sample of the dead letters, and copies only the
// head of a long queue, unless the rest matters.

const (
	// maxSampledBytes bounds Forecast.letterBytes. Further letters have the attributes of the latest
	// sample of their lineage, so each lineage needs at most one more read.
	maxSampledBytes = 1 << 20
	// maxSampledLength is the number of ready messages up to which a trial has all of them.
	maxSampledLength = 4096
)

// reachable returns the targets of a letter that was not read: all queues that any dead letter of this
// queue can reach.
func (p *Queue) reachable() []Source {
	if p.targets == nil {
		all := NewRoutes(p.q.Topology(), Change{}).reachOf(routeOf(p.settings)).queues
		p.targets = slices.DeleteFunc(append([]Source{}, all...), func(q Source) bool { return p.f.deleted[q] })
	}
	return p.targets
}

// copyHead copies one page of a long queue, and lowers the limits in cfg by the other messages. It
// sets inOrder to the number of messages that leave before any uncopied one. The queue must be locked.
func (p *Queue) copyHead(sm *queue.Queue, cfg *queue.Config) {
	p.trial.Copy(sm)
	retries, bytes := sm.Retries()
	bytes += sm.Bytes()
	page := sm.NewTrial(p.f.now) // a trial shows its entries only by removing them
	page.Copy(sm)
	// The priorities of a quorum queue take turns, so an uncopied message can precede a copied one.
	takesTurns := cfg.Quorum && !cfg.StrictPriorities && hasNormalPriority(sm)
	p.uncopied = sm.Len() + retries
	empty(page, *cfg, func(batch []queue.Dead) {
		p.uncopied -= len(batch)
		for i := range batch {
			bytes -= int64(batch[i].Entry.Size)
			if !takesTurns || batch[i].Entry.Priority == 0 {
				p.inOrder++
			}
		}
	})
	lowerLimits(cfg, p.uncopied, bytes)
}

// hasNormalPriority reports whether a quorum queue has a ready message of its last level.
func hasNormalPriority(sm *queue.Queue) bool {
	var at queue.Place
	var found []queue.Entry
	more := sm.Browse(&at, 1, &found)
	return more || len(found) > 0
}

// lowerLimits reserves room for n messages that a trial does not have.
func lowerLimits(cfg *queue.Config, n int, bytes int64) {
	if cfg.MaxLength != queue.None {
		cfg.MaxLength = max(cfg.MaxLength-int64(n), 0)
	}
	if cfg.MaxBytes != queue.None {
		cfg.MaxBytes = max(cfg.MaxBytes-bytes, 0)
	}
}

// needsEveryLetter reports whether the loss in a target depends on the priority of each dead letter,
// so that no sample can stand for them.
func (p *Queue) needsEveryLetter() bool {
	return slices.ContainsFunc(p.reachable(), func(q Source) bool {
		s := p.f.SettingsOf(q)
		return Bounded(q, s) && sortsByPriority(&s.Config) && identityMatters(s)
	})
}

func sortsByPriority(cfg *queue.Config) bool { return cfg.Quorum || cfg.MaxPriority != queue.None }

// identityMatters reports whether a queue's loss depends on the sizes or routes of the messages that leave.
func identityMatters(s *catalog.Effective) bool {
	return s.Config.MaxBytes != queue.None || s.DeadLetterExchange != nil
}

// exceedsCopy reports whether the uncopied messages can leave, and their sizes or routes matter.
func (p *Queue) exceedsCopy() bool {
	return identityMatters(p.settings) && p.uncopied > 0 && p.arrivals.removed > p.inOrder
}
