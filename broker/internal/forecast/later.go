package forecast

import (
	"cmp"

	"github.com/firemq/firemq/broker/internal/catalog"
	"github.com/firemq/firemq/broker/internal/inventory"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/broker/queue"
)

// This file reports the messages that timers, restarts or clients can remove after the action.

// Warn notes that n messages are at risk. Their number is the first argument of format. The risks of
// a queue overlap, so it counts the largest.
func (p *Queue) Warn(n int, format string, args ...any) {
	if n > 0 {
		p.AtRisk = max(p.AtRisk, n)
		p.Note(format, append([]any{inventory.Messages(n)}, args...)...)
	}
}

// SettingsOf returns the settings of a queue after the action.
func (f *Forecast) SettingsOf(q Source) *catalog.Effective {
	return cmp.Or(f.settings[q], q.Settings())
}

// progress counts the messages that the action itself moves.
type progress struct {
	Added    int // they enter the queue, or it begins to retain them
	Removed  int // ready messages that leave it
	Retained int // retained dead letters whose fate the forecast has reported
}

// progressOf does not include the queue in the report.
func (f *Forecast) progressOf(q Source) progress {
	o := progress{Retained: f.unblocked[q]}
	if p := f.queues[q]; p != nil {
		o.Added = p.added + p.retained
		o.Removed = p.added - p.notDue - p.growth
		o.Retained += p.Lost[inventory.DeadLetters]
	}
	return o
}

// endangersArrivals reports whether the action can make a queue lose messages when others arrive or
// become ready.
func (f *Forecast) endangersArrivals(q Source) bool {
	p := f.queues[q]
	return p != nil && (p.losesRoom() || p.expiresSooner())
}

func (p *Queue) losesRoom() bool {
	old, cfg := &p.q.Settings().Config, &p.settings.Config
	tighter := lowered(old.MaxLength, cfg.MaxLength) || lowered(old.MaxBytes, cfg.MaxBytes) || old.Overflow != cfg.Overflow
	keepsLonger := old.MessageTTL != cfg.MessageTTL || old.ExpireAnywhere && !cfg.ExpireAnywhere
	return p.Bounded() && (tighter || keepsLonger || p.added > 0)
}

func (p *Queue) expiresSooner() bool {
	old, s := p.q.Settings(), p.settings
	if p.Kind == inventory.Stream { // its retention is not in Config
		return !SamePolicies(&old.Governing, &s.Governing)
	}
	return lowered(old.Config.MessageTTL, s.Config.MessageTTL) || lowered(old.Config.Expires, s.Config.Expires)
}

// expectArrivals reports the risk of endangersArrivals, if up to n messages arrive from other objects.
func (p *Queue) expectArrivals(n int) {
	if p.expiresSooner() {
		p.Warn(n, "Its new settings can remove up to %s that will arrive from other objects.")
	}
	if !p.losesRoom() {
		return
	}
	cfg := &p.settings.Config
	if p.expiresSooner() {
		n += displaced(p.q, cfg, n)
	}
	if cfg.Overflow == queue.DropHead || cfg.MessageTTL == 0 {
		held := p.q.Contents().Messages
		n += held[inventory.Delayed] + held[inventory.Retrying] + held[inventory.Unacked]
	}
	sm := p.q.LockState()
	fits := cfg.MaxBytes == queue.None && cfg.MessageTTL != 0 && sm.HasRoom(cfg, p.growth+n, 0)
	p.q.UnlockState()
	if !fits {
		p.Warn(n, "The limit can drop more later, because up to %s can still become ready or arrive from other objects.")
	}
}

// displaced bounds the ready messages that n arrivals push out of a queue before they expire there. The
// queue can lose both.
func displaced(q Source, cfg *queue.Config, n int) int {
	if cfg.Overflow != queue.DropHead || cfg.MessageTTL == queue.None || cfg.MaxLength == queue.None && cfg.MaxBytes == queue.None {
		return 0
	}
	return min(n, q.Contents().Messages[inventory.Ready])
}

// LosesPersistence reports whether only the first of two queues stores transient messages.
func LosesPersistence(from, to Source) bool {
	return from.Settings().Config.Quorum && !to.Settings().Config.Quorum && to.Object().Kind == inventory.Queue
}

// Inspect notes what limits the life of an added message. m is nil if it was not read, and expires
// says whether it can have a TTL of its own.
func (p *Queue) Inspect(from Source, m *message.Message, expires bool) {
	if expires && p.Kind == inventory.Queue {
		p.expiring++
	}
	if LosesPersistence(from, p.q) && (m == nil || !m.Durable()) {
		p.transient++
	}
}

// noteLifetime warns of settings that remove the added messages later.
func (p *Queue) noteLifetime() {
	cfg := &p.settings.Config
	warnAll := func(format string, args ...any) {
		p.AtRisk = max(p.AtRisk, p.added)
		p.Note(format, args...)
	}
	if cfg.MessageTTL > 0 {
		warnAll("Its messages expire after %d ms.", cfg.MessageTTL)
	} else {
		p.Warn(p.expiring, "A per-message TTL can remove up to %s.")
	}
	if cfg.Expires != queue.None {
		warnAll("It is deleted once it is unused for %d ms.", cfg.Expires)
	}
	if p.q.AutoDelete() {
		warnAll("It is deleted when its last consumer leaves.")
	}
	if p.f.Guarded() && p.q.IsLimitedStream() {
		warnAll("Its size limit can then remove older messages, as after any publish.")
	}
	if p.q.Durable() {
		p.Warn(p.transient, "It is a classic queue, so a restart deletes %s with delivery mode 1.")
	} else {
		warnAll("It is not durable, so a restart deletes its messages.")
	}
}

// noteDelayedExcess warns if the messages of AddDelayed will push others out.
func (p *Queue) noteDelayedExcess() {
	if p.notDue == 0 {
		return
	}
	cfg := &p.settings.Config
	sm := p.q.LockState()
	n, bytes := readyLater(sm, cfg)
	n += p.growth + p.notDue
	fits := sm.HasRoom(cfg, n, bytes+p.growthBytes+p.notDueBytes)
	held := sm.Len() + n
	p.q.UnlockState()
	if !fits {
		p.Warn(held, "Its length limit can remove up to %s when the delayed ones are due.")
	}
}
