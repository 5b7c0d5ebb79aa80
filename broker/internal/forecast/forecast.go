// Package forecast answers every "would this action lose messages?". It computes which messages a
// policy, a transfer, a close, an import or a migration pushes out of queues, and follows the dead
// letters to their targets.
//
// Invariants:
//
//   - A forecast changes nothing. It reads a vhost through Topology and Source, and runs the queues'
//     own code on copies.
//   - It assumes that no consumer takes a message meanwhile. Its loss is then an upper bound for the
//     messages that reach the trash. A dead letter that it cannot follow counts as lost, and as
//     uncertain.
//   - A message is at risk instead if its fate depends on clients, on timers, or on messages that a
//     close has not examined.
//   - A forecast belongs to one goroutine, which must hold no lock. It locks one Source at a time,
//     and only for a bounded amount of work.
//   - A forecast can wait for the disk, so an event loop must not run one.
package forecast

import (
	"runtime"
	"time"

	"github.com/firemq/firemq/broker/internal/catalog"
	"github.com/firemq/firemq/broker/internal/inventory"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/broker/queue"
	"github.com/firemq/firemq/internal/dedup"
)

// Timeout bounds the reading of dead letters for one forecast. Those that remain count as lost.
const Timeout = 20 * time.Second

// Forecast is the future of the queues that one action affects.
type Forecast struct {
	Deadline time.Time // see Timeout
	// Rerouted means that the action also changes routes, so today's say nothing about dead letters.
	Rerouted bool
	Keys     dedup.Trial // that deduplication exchanges would gain

	quit      <-chan struct{}               // closing it has the effect of Deadline; may be nil
	now       int64                         // Unix ms
	settings  map[Source]*catalog.Effective // of the queues whose policies change
	untrimmed map[Source]bool               // those of them that shrink, and get their limits only in their turn
	unblocked map[Source]int                // retained dead letters that a target now accepts
	queues    map[Source]*Queue
	order     []*Queue
	reached   map[inventory.Object]map[string]bool // the queues behind an exchange; see Feeds

	dropped     int   // messages that limits have lost so far, in all queues
	step        int   // counts the trims that end before the next begins; see nextStep
	letterBytes int64 // of the dead letters so far, with letterOverhead

	deleted     map[Source]bool   // by the action, so they accept no dead letter
	copiesHeads bool              // see copyHead
	samples     map[uint16]sample // by lineage; nil unless the work is bounded; see sampling.go

	returning []returningLetter
	amplifies bool // a dead letter has had several targets, or a target that can make several of it

	transfer       Transfer         // zero for other actions
	latest         *message.Message // the message that a guarded transfer is adding
	expectsDelayed bool             // see expectDelayed

	lineages   []lineage
	lineageIDs map[lineage]uint16
}

// Queue is the future of one queue.
type Queue struct {
	outcome
	f           *Forecast
	q           Source
	settings    *catalog.Effective
	trial       *queue.Trial // nil until a message may have to leave
	trialConfig queue.Config // its limits exclude the room of messages that it does not have
	room        StreamRoom   // of a stream that receives messages
	arrivals    arrivalOrder
	// busy means that the forecast cannot follow dead letters into it now. It is either part of a
	// cycle, which would recurse once for each message, or a bounded queue that a transfer is
	// emptying.
	busy bool

	inOrder, uncopied int        // see copyHead
	targets           []Source   // nil until reachable needs them
	departure         *Departure // nil unless the action requeues its deliveries

	// These serve a guarded transfer.
	untried      []arrival // messages that have found room while there is no trial
	lossy        bool      // the queue has refused a message, because that would have lost one
	hasTarget    bool      // see lacksTarget
	feedsBounded bool      // one of its dead letters has reached a queue with limits

	reserved      int // see reserve
	reservedBytes int64
}

// outcome has the counts of a Queue.
type outcome struct {
	inventory.Effect
	added       int // messages that the action puts into it
	growth      int // added, minus those that have left the trial
	growthBytes int64
	notDue      int // the part of added that is delayed, and so not in growth
	notDueBytes int64
	retained    int // the part of DeadLettered that no target accepts yet
	unfollowed  int // the part of DeadLettered that also takes a path with unknown effects
	expiring    int // the part of added that can have a TTL of its own
	unread      int // the part of DeadLettered that was not read
	unacked     int // deliveries among the messages that have left it
	transient   int // the part of added that no longer survives a restart
}

// arrival has the arguments of Trial.Publish.
type arrival struct {
	attributes message.Attributes
	size       int
	from       queue.Source
}

// maxUntried bounds the memory of Queue.untried. The trial starts at that length.
const maxUntried = 1024

// New returns a forecast in which time stands still at now, in Unix ms.
func New(now int64) *Forecast {
	return &Forecast{
		now: now, Deadline: time.Now().Add(Timeout), Keys: dedup.Trial{}, unblocked: map[Source]int{},
		settings: map[Source]*catalog.Effective{}, untrimmed: map[Source]bool{}, queues: map[Source]*Queue{},
		lineages: make([]lineage, 1), lineageIDs: map[lineage]uint16{}, reached: map[inventory.Object]map[string]bool{},
	}
}

func (f *Forecast) overdue() bool {
	select {
	case <-f.quit:
		return true
	default:
		return time.Now().After(f.Deadline)
	}
}

// Of returns the future of a queue, and includes it in the report.
func (f *Forecast) Of(q Source) *Queue {
	p := f.queues[q]
	if p == nil {
		p = &Queue{f: f, q: q, settings: f.settings[q]}
		p.Object = q.Object()
		if p.settings == nil {
			p.settings = q.Settings()
		}
		f.queues[q] = p
		f.order = append(f.order, p)
		if f.expectsDelayed {
			p.expectDelayed()
		}
	}
	return p
}

// Report ends the forecast, and passes the effect on each queue to add.
func (f *Forecast) Report(add func(inventory.Effect)) {
	f.followCycles()
	for _, p := range f.order {
		if p.room != nil && p.room.Exceeded() {
			p.Note("The loss is an estimate, because a stream removes whole segments.")
		}
		p.assumeWorstOrder()
		p.Lost[inventory.DeadLetters] = max(p.Lost[inventory.DeadLetters], p.Displaces(0, 0))
		p.Lost[inventory.Unacked] = min(p.unacked, p.Lost[inventory.Ready])
		p.Lost[inventory.Ready] -= p.Lost[inventory.Unacked]
		p.Warn(p.unread, "The preview has not read %s, which may match no binding.")
		if p.added > 0 {
			p.Note("It receives %s.", inventory.Messages(p.added))
			p.noteLifetime()
			p.noteDelayedExcess()
		}
		add(p.Effect)
	}
}

// startTrial copies the queue and applies its settings, unless that is done.
func (p *Queue) startTrial() {
	if p.trial != nil {
		return
	}
	settings := p.settings
	if p.f.untrimmed[p.q] {
		settings = settings.Untrimmed()
	}
	cfg := settings.Config
	sm := p.q.LockState()
	p.trial = sm.NewTrial(p.f.now)
	p.arrivals.firstSeq = sm.NextSeq()
	if p.f.copiesHeads && sm.Len() > maxSampledLength {
		p.copyHead(sm, &cfg)
	}
	for p.uncopied == 0 && p.trial.Copy(sm) {
		p.q.UnlockState()
		runtime.Gosched() // lets the queue's clients have the lock
		sm = p.q.LockState()
	}
	p.q.UnlockState()
	lowerLimits(&cfg, p.reserved, p.reservedBytes)
	p.trialConfig = cfg
	p.returnDeliveries(cfg)
	p.trial.Reconfigure(cfg, p.remove)
	if p.departure != nil {
		p.departure.excess = p.arrivals.removed
	}
	for _, a := range p.untried {
		p.trial.Publish(&a.attributes, a.size, a.from, p.remove)
	}
	p.untried = nil
}

// Bounded is the function Bounded for the queue's future settings.
func (p *Queue) Bounded() bool { return Bounded(p.q, p.settings) }

// HasRoom reports whether one more message fits within the length limits.
func (p *Queue) HasRoom(size int) bool {
	if !p.Bounded() {
		return true
	}
	sm := p.q.LockState()
	defer p.q.UnlockState()
	return sm.HasRoom(&p.settings.Config, p.growth+1, p.growthBytes+int64(size))
}

// Fits reports whether one more message stays in the queue, together with all ready ones.
func (p *Queue) Fits(size int) bool {
	return !p.Bounded() || p.settings.Config.MessageTTL != 0 && !p.arrivals.emptied && p.HasRoom(size)
}

// Displaces returns how many retained oversized messages the queue drops with n more messages.
func (p *Queue) Displaces(n, size int) int {
	sm := p.q.LockState()
	defer p.q.UnlockState()
	return sm.Displaces(&p.settings.Config, p.growth+n, p.growthBytes+int64(size))
}

// Add counts a message that the queue accepts without removing one.
func (p *Queue) Add(size int) {
	p.added++
	p.growth++
	p.growthBytes += int64(size)
}

// AddDelayed counts a message that the queue's limits meet only when it is due.
func (p *Queue) AddDelayed(size int) {
	p.added++
	p.notDue++
	p.notDueBytes += int64(size)
}

// force is Add for a message that may push others out.
func (p *Queue) force(m *message.Message, from queue.Source) {
	if p.Kind != inventory.Stream {
		p.enqueue(&m.Attributes, len(m.Body()), from)
		return
	}
	p.Add(len(m.Body()))
	fits := p.streamRoom().Take(m)
	if !fits {
		p.drop(inventory.Stored, 1)
	}
}

// storeDeadLetter is force for a stream, whose limit also counts the x-death headers. Dead letters
// arrive singly, so a guarded transfer must allow for a chunk for each.
func (p *Queue) storeDeadLetter(l *letter) {
	if l.original == nil {
		p.Add(l.size)
		return
	}
	m := l.route.Letter()
	defer m.Release()
	if p.f.Guarded() {
		p.streamRoom().TakeChunk(m)
	}
	p.force(m, queue.Source{})
}

func (p *Queue) streamRoom() StreamRoom {
	if p.f.Guarded() {
		return p.f.transfer.Guard(p.q)
	}
	if p.room == nil {
		p.room = p.q.StreamRoom(p.settings)
	}
	return p.room
}

// enqueue is force for a queue that is not a stream.
func (p *Queue) enqueue(a *message.Attributes, size int, from queue.Source) {
	// A guarded transfer has a forecast for each batch, so it copies only the queues that overflow.
	postpone := p.f.Guarded() && p.trial == nil && len(p.untried) < maxUntried && p.Fits(size)
	p.Add(size)
	switch {
	case !p.Bounded():
	case postpone:
		p.untried = append(p.untried, arrival{*a, size, from})
	default:
		p.startTrial()
		p.trial.Publish(a, size, from, p.remove)
		p.forwardAllIfUnordered()
	}
}

// remove accounts for messages that have left the trial.
func (p *Queue) remove(batch []queue.Dead) {
	if len(batch) > 1 {
		runtime.Gosched() // with one P, an event loop would otherwise wait for the preemption
	}
	batch = p.withoutStale(batch)
	for i := range batch {
		p.arrivals.noteRemoval(&batch[i].Entry)
		if batch[i].Entry.Redelivered {
			p.unacked++
		}
		if !p.arrivals.emptied { // otherwise the message may still take its room
			p.growth--
			p.growthBytes -= int64(batch[i].Entry.Size)
		}
	}
	if p.settings.DeadLetterExchange == nil {
		p.drop(inventory.Ready, len(batch))
		return
	}
	own := p.f.intern(lineage{root: p.q})
	for i := range batch {
		e := &batch[i].Entry
		p.discard(p.trial.SourceOf(e, own), int(e.Size), batch[i].Reason)
	}
}

func (p *Queue) drop(state inventory.State, n int) {
	p.Lost[state] += n
	p.f.dropped += n
}

// discard counts a message that has left the queue as dead-lettered or as lost.
func (p *Queue) discard(source queue.Source, size int, reason queue.Reason) {
	if p.settings.DeadLetterExchange == nil {
		p.drop(inventory.Ready, 1)
		return
	}
	p.busy = p.Bounded()
	forwarded, certain := p.deadLetter(source, size, reason)
	p.busy = false
	if forwarded || certain && p.settings.AtLeastOnce() { // which retains it until a target accepts it
		p.DeadLettered++
		if !forwarded {
			p.retained++
		}
		if !certain {
			p.unfollowed++
		}
		return
	}
	p.drop(inventory.Ready, 1)
	if !certain {
		p.Uncertain++
	}
}

// route returns the route of a dead letter, regardless of the forecast's earlier ones.
func (p *Queue) route(m *message.Message, reason queue.Reason) (Route, error) {
	return p.q.RouteDeadLetter(m, reason, p.settings, p.f.now, dedup.Trial{})
}

// deadLetter adds a message to the queues that its dead letter would reach.
func (p *Queue) deadLetter(source queue.Source, size int, reason queue.Reason) (forwarded, certain bool) {
	f := p.f
	if f.Rerouted || f.overdue() {
		return false, false
	}
	l, found := p.letterOf(source, size, reason)
	if !found {
		return false, false
	}
	if l.original != nil {
		defer l.original.Release()
	}
	certain = true
	f.amplifies = f.amplifies || len(l.route.Targets) > 1
	var cyclic []*Queue
	refused := false
	for _, q := range l.route.Targets {
		target := f.Of(q)
		p.feedsBounded = p.feedsBounded || target.Bounded() || q.IsLimitedStream()
		f.amplifies = f.amplifies || target.settings.Config.MaxBytes != queue.None || target.forwardsRefused()
		switch {
		case target.busy:
			certain = false
			if q != f.transfer.From {
				cyclic = append(cyclic, target)
			}
		case target.Kind == inventory.Stream:
			target.noteArrival(p, &l.attributes, l.size)
			target.storeDeadLetter(&l)
			forwarded = true
		case target.offer(p, &l):
			forwarded = true
		case target.forwardsRefused():
			certain = false
			refused = true
		default:
			refused = true
		}
	}
	switch {
	case l.original != nil || !forwarded:
	case refused || !certain: // it may reach only the target that does not take it
		forwarded, certain = false, false
	default:
		p.unread++
	}
	if cyclic != nil && !f.Guarded() && len(f.returning) < maxReturning {
		returning := returningLetter{l, p, cyclic, !forwarded}
		returning.original, returning.route.Letter = nil, nil
		f.returning = append(f.returning, returning)
	}
	return forwarded, certain
}

// offer reports whether the queue accepts a dead letter. One that it refuses goes to the feeder's
// trash, even if this queue passes a copy on.
func (p *Queue) offer(feeder *Queue, l *letter) bool {
	p.noteArrival(feeder, &l.attributes, l.size)
	if p.settings.Config.Overflow == queue.DropHead || p.HasRoom(l.size) {
		if LosesPersistence(feeder.q, p.q) && !l.durable {
			p.transient++
		}
		p.enqueue(&l.attributes, l.size, l.source)
		return true
	}
	p.arrivals.noteRefusal(len(l.route.Targets) > 1 || feeder.arrivals.passesRefused)
	if p.forwardsRefused() && !p.f.Guarded() { // a guarded transfer stops here
		p.busy, p.arrivals.passesRefused = true, true
		p.deadLetter(l.source, l.size, queue.MaxLen)
		p.busy, p.arrivals.passesRefused = false, false
		p.forwardAllIfUnordered()
	}
	return false
}

// forwardsRefused reports whether the queue dead-letters the messages that it refuses.
func (p *Queue) forwardsRefused() bool {
	return p.settings.Config.Overflow == queue.RejectPublishDLX && p.settings.DeadLetterExchange != nil
}
