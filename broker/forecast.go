package broker

import (
	"runtime"
	"time"

	"github.com/firemq/firemq/broker/internal/inventory"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/broker/queue"
)

// forecastTime bounds the reading of dead letters for one preview. Those that remain count as lost.
const forecastTime = 20 * time.Second

// forecast computes which messages new settings or new messages push out of queues, and follows the
// dead letters to their targets. It runs the queues' own code on copies, and changes nothing. It
// assumes that no consumer takes a message meanwhile. It belongs to one goroutine, which holds no lock.
type forecast struct {
	b        *Broker
	now      int64 // Unix ms
	deadline time.Time
	settings map[*Queue]*effective // of the queues whose policies change
	queues   map[*Queue]*queueForecast
	order    []*queueForecast
}

// queueForecast is the future of one queue.
type queueForecast struct {
	Effect
	f        *forecast
	q        *Queue
	settings *effective
	trial    *queue.Trial // nil until a message may have to leave
	// busy means that the forecast does not follow dead letters into it. It is either part of a cycle,
	// which would recurse once for each message, or a bounded queue that a transfer is emptying.
	busy bool

	added       int // messages that the action puts into it
	growth      int // added, minus those that have left the trial
	growthBytes int64
}

func newForecast(b *Broker) *forecast {
	return &forecast{
		b: b, now: b.opt.Now(), deadline: time.Now().Add(forecastTime),
		settings: map[*Queue]*effective{}, queues: map[*Queue]*queueForecast{},
	}
}

func (f *forecast) of(q *Queue) *queueForecast {
	p := f.queues[q]
	if p == nil {
		p = &queueForecast{Effect: Effect{Object: objectOf(q)}, f: f, q: q, settings: f.settings[q]}
		if p.settings == nil {
			p.settings = q.settings.Load()
		}
		f.queues[q] = p
		f.order = append(f.order, p)
	}
	return p
}

// report adds all effects to a review.
func (f *forecast) report(r *Review) {
	for _, p := range f.order {
		if p.added > 0 {
			p.Note("It receives %s.", inventory.Messages(p.added))
			p.noteLifetime()
		}
		r.Add(p.Effect)
	}
}

// noteLifetime warns of settings that remove the added messages later.
func (p *queueForecast) noteLifetime() {
	if ttl := p.settings.Config.MessageTTL; ttl > 0 {
		p.Note("Its messages expire after %d ms.", ttl)
	}
	if !p.q.durable {
		p.Note("It is not durable, so a restart deletes its messages.")
	}
}

// isBounded reports whether a queue with the settings can refuse a message, or remove one for it.
func isBounded(q *Queue, s *effective) bool {
	return !q.IsStream() && q.role != roleHolder && s.Config.Bounded()
}

// shrinks reports whether new settings may remove messages from a queue. No lock is held.
func shrinks(q *Queue, s *effective) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.sm.Shrinks(&s.Config)
}

// startTrial copies the queue and applies its settings, unless that is done.
func (p *queueForecast) startTrial() {
	if p.trial != nil {
		return
	}
	q := p.q
	q.mu.Lock()
	p.trial = q.sm.NewTrial(p.f.now)
	for p.trial.Copy(&q.sm) {
		q.mu.Unlock()
		runtime.Gosched() // lets the queue's clients have the lock
		q.mu.Lock()
	}
	q.mu.Unlock()
	p.trial.Reconfigure(p.settings.Config, p.remove)
}

// hasRoom reports whether one more message fits within the length limits.
func (p *queueForecast) hasRoom(size int) bool {
	if !isBounded(p.q, p.settings) {
		return true
	}
	p.q.mu.Lock()
	defer p.q.mu.Unlock()
	return p.q.sm.HasRoom(&p.settings.Config, p.growth+1, p.growthBytes+int64(size))
}

// add counts a message that the queue accepts without removing one.
func (p *queueForecast) add(size int) {
	p.added++
	p.growth++
	p.growthBytes += int64(size)
}

// force is add for a message that may push others out.
func (p *queueForecast) force(a *message.Attributes, size int) {
	p.add(size)
	if isBounded(p.q, p.settings) {
		p.startTrial()
		p.trial.Publish(a, size, p.remove)
	}
}

// remove accounts for messages that have left the trial.
func (p *queueForecast) remove(batch []queue.Dead) {
	if len(batch) > 1 {
		runtime.Gosched() // as in pacer.count
	}
	p.growth -= len(batch)
	for i := range batch {
		p.growthBytes -= int64(batch[i].Entry.Size)
	}
	if p.settings.DeadLetterExchange == nil {
		p.Lost[inventory.Ready] += len(batch)
		return
	}
	p.busy = true
	for i := range batch {
		forwarded, certain := p.deadLetter(&batch[i])
		if forwarded || certain && p.settings.AtLeastOnce() { // which retains it until a target accepts it
			p.DeadLettered++
			continue
		}
		p.Lost[inventory.Ready]++
		if !certain {
			p.Uncertain++
		}
	}
	p.busy = false
}

// deadLetter routes a message as its queue would. It follows only a message's first death, because it
// keeps no copies with new headers.
func (p *queueForecast) deadLetter(d *queue.Dead) (forwarded, certain bool) {
	place, existed := p.trial.Original(&d.Entry)
	if !existed || time.Now().After(p.f.deadline) {
		return false, false
	}
	m := p.q.browser().MessageAt(place)
	if m == nil {
		return false, false
	}
	defer m.Release()
	d.Entry.Msg = m
	route, err := routeDeadLetter(&deadItem{p.q, *d}, &p.settings.Settings, p.f.now)
	if err != nil {
		return false, false
	}
	certain = true
	for _, q := range route.queues {
		target := p.f.of(q)
		overflow := target.settings.Config.Overflow
		switch {
		case target.busy:
			certain = false
		case overflow == queue.DropHead || target.hasRoom(len(m.Body())):
			target.force(&m.Attributes, len(m.Body()))
			forwarded = true
		case overflow == queue.RejectPublishDLX && target.settings.DeadLetterExchange != nil:
			certain = false
		}
	}
	return forwarded, certain
}
