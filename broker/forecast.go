package broker

import (
	"runtime"
	"time"

	"github.com/firemq/firemq/broker/internal/inventory"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/broker/queue"
	"github.com/firemq/firemq/internal/dedup"
)

// forecastTime bounds the reading of dead letters for one preview. Those that remain count as lost.
const forecastTime = 20 * time.Second

// forecast computes which messages new settings or new messages push out of queues, and follows the
// dead letters to their targets. It runs the queues' own code on copies, and changes nothing. It
// assumes that no consumer takes a message meanwhile. It belongs to one goroutine, which holds no lock.
type forecast struct {
	b         *Broker
	now       int64 // Unix ms
	deadline  time.Time
	settings  map[*Queue]*effective // of the queues whose policies change
	untrimmed map[*Queue]bool       // those of them that shrink, and get their limits only in their turn
	queues    map[*Queue]*queueForecast
	order     []*queueForecast
	// rerouted means that the action also changes routes, so today's say nothing about dead letters.
	rerouted bool
	reached  map[Object]map[string]bool // the queues behind an exchange; see feeds
	keys     dedup.Trial                // that deduplication exchanges would gain

	guarded *transfer        // the action, if it stops at a loss; see transferguard.go
	latest  *message.Message // the message that guarded is adding

	lineages   []lineage
	lineageIDs map[lineage]uint16
}

// queueForecast is the future of one queue.
type queueForecast struct {
	queueOutcome
	f        *forecast
	q        *Queue
	settings *effective
	trial    *queue.Trial // nil until a message may have to leave
	room     *streamRoom  // of a stream that receives messages
	// busy means that the forecast does not follow dead letters into it. It is either part of a cycle,
	// which would recurse once for each message, or a bounded queue that a transfer is emptying.
	busy bool

	// These serve a guarded transfer.
	untried      []arrival // messages that have found room while there is no trial
	lossy        bool      // the queue has refused a message, because that would have lost one
	hasTarget    bool      // see lacksTarget
	feedsBounded bool      // one of its dead letters has reached a queue with limits
}

// queueOutcome has the counts of a queueForecast.
type queueOutcome struct {
	Effect
	added       int // messages that the action puts into it
	growth      int // added, minus those that have left the trial
	growthBytes int64
	retained    int // the part of DeadLettered that no target accepts yet
}

// arrival has the arguments of Trial.Publish.
type arrival struct {
	attributes message.Attributes
	size       int
	from       queue.Source
}

// maxUntried bounds the memory of queueForecast.untried. The trial starts at that length.
const maxUntried = 1024

func newForecast(b *Broker) *forecast {
	return &forecast{
		b: b, now: b.opt.Now(), deadline: time.Now().Add(forecastTime), keys: dedup.Trial{},
		settings: map[*Queue]*effective{}, untrimmed: map[*Queue]bool{}, queues: map[*Queue]*queueForecast{},
		lineages: make([]lineage, 1), lineageIDs: map[lineage]uint16{}, reached: map[Object]map[string]bool{},
	}
}

func (f *forecast) of(q *Queue) *queueForecast {
	p := f.queues[q]
	if p == nil {
		p = &queueForecast{f: f, q: q, settings: f.settings[q]}
		p.Object = q.object()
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
	r.Predicted = true
	for _, p := range f.order {
		if p.room != nil && p.room.bytes < 0 {
			p.Note("The loss is an estimate, because a stream removes whole segments.")
		}
		p.Lost[inventory.DeadLetters] = max(p.Lost[inventory.DeadLetters], p.displaces(0, 0))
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
	if p.f.guarded != nil && p.q.isLimitedStream() {
		p.Note("Its size limit can then remove older messages, as after any publish.")
	}
	if !p.q.durable {
		p.Note("It is not durable, so a restart deletes its messages.")
	}
}

// isBounded reports whether a queue with the settings can refuse a message, or remove one for it.
func (q *Queue) isBounded(s *effective) bool {
	return !q.IsStream() && q.role != roleHolder && s.Config.Bounded()
}

// shrinks reports whether new settings may remove messages from a queue. No lock is held.
func (q *Queue) shrinks(s *effective) bool {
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
	settings := p.settings
	if p.f.untrimmed[q] {
		settings = settings.untrimmed()
	}
	p.trial.Reconfigure(settings.Config, p.remove)
	for _, a := range p.untried {
		p.trial.Publish(&a.attributes, a.size, a.from, p.remove)
	}
	p.untried = nil
}

// hasRoom reports whether one more message fits within the length limits.
func (p *queueForecast) hasRoom(size int) bool {
	if !p.q.isBounded(p.settings) {
		return true
	}
	p.q.mu.Lock()
	defer p.q.mu.Unlock()
	return p.q.sm.HasRoom(&p.settings.Config, p.growth+1, p.growthBytes+int64(size))
}

// fits reports whether one more message stays in the queue, together with all ready ones.
func (p *queueForecast) fits(size int) bool {
	return !p.q.isBounded(p.settings) || p.settings.Config.MessageTTL != 0 && p.hasRoom(size)
}

// displaces returns how many retained oversized messages the queue drops with n more messages.
func (p *queueForecast) displaces(n, size int) int {
	p.q.mu.Lock()
	defer p.q.mu.Unlock()
	return p.q.sm.Displaces(&p.settings.Config, p.growth+n, p.growthBytes+int64(size))
}

// add counts a message that the queue accepts without removing one.
func (p *queueForecast) add(size int) {
	p.added++
	p.growth++
	p.growthBytes += int64(size)
}

// force is add for a message that may push others out.
func (p *queueForecast) force(m *message.Message, from queue.Source) {
	if !p.q.IsStream() {
		p.enqueue(&m.Attributes, len(m.Body()), from)
		return
	}
	p.add(len(m.Body()))
	fits := p.streamRoom().take(m)
	if !fits {
		p.Lost[inventory.Stored]++
	}
}

// storeDeadLetter is force for a stream, whose limit also counts the x-death headers. Dead letters
// arrive singly, so a guarded transfer must allow for a chunk for each.
func (p *queueForecast) storeDeadLetter(route *deadRoute, m *message.Message) {
	letter := route.deadLetterOf(p.f.b, m)
	defer letter.Release()
	if p.f.guarded != nil {
		p.streamRoom().bytes -= chunkOverhead
	}
	p.force(letter, queue.Source{})
}

func (p *queueForecast) streamRoom() *streamRoom {
	if p.f.guarded != nil {
		return p.f.guarded.roomIn(p.q)
	}
	if p.room == nil {
		settings, _ := p.q.stream.Preview(p.settings.User, p.settings.Operator)
		p.room = newStreamRoom(p.q, settings)
	}
	return p.room
}

// enqueue is force for a queue that is not a stream.
func (p *queueForecast) enqueue(a *message.Attributes, size int, from queue.Source) {
	// A guarded transfer has a forecast for each batch, so it copies only the queues that overflow.
	postpone := p.f.guarded != nil && p.trial == nil && len(p.untried) < maxUntried && p.fits(size)
	p.add(size)
	switch {
	case !p.q.isBounded(p.settings):
	case postpone:
		p.untried = append(p.untried, arrival{*a, size, from})
	default:
		p.startTrial()
		p.trial.Publish(a, size, from, p.remove)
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
			if !forwarded {
				p.retained++
			}
			continue
		}
		p.Lost[inventory.Ready]++
		if !certain {
			p.Uncertain++
		}
	}
	p.busy = false
}

// route returns the route of a dead letter, regardless of the forecast's earlier ones.
func (p *queueForecast) route(m *message.Message, reason queue.Reason) (deadRoute, error) {
	return p.routeAfter(dedup.Trial{}, m, reason)
}

func (p *queueForecast) routeAfter(earlier dedup.Trial, m *message.Message, reason queue.Reason) (deadRoute, error) {
	d := deadItem{p.q, queue.Dead{Entry: queue.Entry{Msg: m}, Reason: reason}}
	return routeDeadLetter(&d, &p.settings.Settings, p.f.now, earlier)
}

// deadLetter adds a message to the queues that its dead letter would reach.
func (p *queueForecast) deadLetter(d *queue.Dead) (forwarded, certain bool) {
	f := p.f
	if f.rerouted || time.Now().After(f.deadline) {
		return false, false
	}
	source := p.trial.SourceOf(&d.Entry, f.intern(lineage{root: p.q}))
	m := f.load(source)
	if m == nil && f.latest != nil { // a consumer has taken it, so another message can die in its place
		m = f.latest
		m.Retain(1)
	}
	if m == nil {
		return false, false
	}
	defer m.Release()
	source.Lineage = f.intern(lineage{parent: source.Lineage, via: p, reason: d.Reason})
	route, err := p.routeAfter(f.keys, m, d.Reason)
	if err != nil {
		return false, false
	}
	certain = true
	for _, q := range route.queues {
		target := f.of(q)
		p.feedsBounded = p.feedsBounded || q.isBounded(target.settings) || q.isLimitedStream()
		overflow := target.settings.Config.Overflow
		switch {
		case target.busy:
			certain = false
		case q.IsStream():
			target.storeDeadLetter(&route, m)
			forwarded = true
		case overflow == queue.DropHead || target.hasRoom(len(m.Body())):
			target.force(m, source)
			forwarded = true
		case overflow == queue.RejectPublishDLX && target.settings.DeadLetterExchange != nil:
			certain = false
		}
	}
	return forwarded, certain
}
