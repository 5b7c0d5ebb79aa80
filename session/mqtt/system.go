package mqtt

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/session"
)

// The $SYS topics do not pass through the exchange, where every "#" binding would receive them.
// Each subscriber polls them instead, so they cost nothing while there is none. The binding of its
// subscription has checked its permissions. Counting visits every queue and channel, so it never runs
// on an event loop.

const systemPrefix = "$SYS/"

// isSystemTopic reports whether a topic is the broker's own. Bridges report their state below
// "connection".
func (h *Hub) isSystemTopic(topic string) bool {
	if !strings.HasPrefix(topic, "$SYS") || h.opt.SystemInterval <= 0 {
		return false
	}
	rest, ok := strings.CutPrefix(h.mapping.delivered(topic), systemPrefix+"broker/")
	return ok && !strings.HasPrefix(rest, "connection/")
}

// systemTopics caches the statistics of a vhost.
type systemTopics struct {
	mu       sync.Mutex // taken before vhost.mu
	at       time.Time
	messages []*retainedMessage // immutable; each topic keeps its index
	loads    [4]load
}

// load has the moving averages of a counter, per minute, over each of loadMinutes.
type load struct {
	total    uint64
	averages [len(loadMinutes)]float64
}

var loadMinutes = [...]float64{1, 5, 15}

func (l *load) update(total uint64, elapsed time.Duration) {
	rate := float64(total-min(l.total, total)) / elapsed.Minutes()
	l.total = total
	for i, minutes := range loadMinutes {
		l.averages[i] = rate + (l.averages[i]-rate)*math.Exp(-elapsed.Minutes()/minutes)
	}
}

type socketBytes struct{ received, sent uint64 }

func (b *socketBytes) add(s *client) {
	if counting, ok := s.Outbox.(session.Counting); ok {
		received, sent, _, _ := counting.Octets()
		b.received += received
		b.sent += sent
	}
}

func (v *vhost) connectionStats() (bytes socketBytes, peak int) {
	v.mu.Lock()
	bytes, peak = v.closedBytes, v.peakOnline
	online := slices.AppendSeq(make([]*client, 0, len(v.online)), maps.Keys(v.online))
	v.mu.Unlock()
	for _, s := range online {
		bytes.add(s)
	}
	return bytes, peak
}

// systemMessages returns the current values. A message is replaced only if its value has changed.
func (v *vhost) systemMessages() []*retainedMessage {
	cache, h := &v.system, v.hub
	cache.mu.Lock()
	defer cache.mu.Unlock()
	elapsed := time.Since(cmp.Or(cache.at, h.started))
	if cache.messages != nil && elapsed < min(time.Second, h.opt.SystemInterval/2) {
		return cache.messages
	}
	var messages []*retainedMessage
	add := func(value any, topics ...string) {
		payload := fmt.Append(nil, value)
		for _, topic := range topics {
			m := &retainedMessage{storedMessage: &storedMessage{Topic: systemPrefix + "broker/" + topic, Retain: true, Payload: payload}}
			if cache.messages != nil && string(cache.messages[len(messages)].Payload) == string(payload) {
				m = cache.messages[len(messages)]
			}
			messages = append(messages, m)
		}
	}
	stats, queued := v.stats(), h.broker.VHostTotals(v.name)
	traffic := cmp.Or(h.broker.Traffic().VHosts[v.name], new(broker.MessageStats))
	bytes, peak := v.connectionStats()
	add("FireMQ version "+h.opt.Version, "version")
	add(fmt.Sprintf("%d seconds", time.Since(h.started)/time.Second), "uptime")
	add(stats.Sessions, "clients/total")
	add(peak, "clients/maximum")
	add(stats.Sessions-stats.OfflineSessions, "clients/connected", "clients/active")
	add(stats.OfflineSessions, "clients/disconnected", "clients/inactive")
	add(v.subscriptions.Load(), "subscriptions/count")
	add(stats.RetainedMessages, "retained messages/count")
	add(queued.Ready+queued.Unacked+stats.RetainedMessages, "messages/stored", "store/messages/count")
	add(traffic.Publish, "publish/messages/received")
	add(traffic.Delivered(), "publish/messages/sent")
	add(traffic.Bytes, "publish/bytes/received")
	totals := [...]uint64{traffic.Publish, traffic.Delivered(), bytes.received, bytes.sent}
	for i, topic := range [...]string{"messages/received", "messages/sent", "bytes/received", "bytes/sent"} {
		add(totals[i], topic)
		cache.loads[i].update(totals[i], max(elapsed, time.Millisecond))
		for j, average := range cache.loads[i].averages {
			add(fmt.Sprintf("%.2f", average), fmt.Sprintf("load/%s/%vmin", topic, loadMinutes[j]))
		}
	}
	cache.at = time.Now()
	cache.messages = messages
	return messages
}

func (s *client) wantsSystem(sub *subscription) bool {
	return s.hub.opt.SystemInterval > 0 && sub.sharedQueue == "" && strings.HasPrefix(sub.pattern, systemPrefix)
}

// afterCounting calls f on the reader with the current values. The caller is any goroutine but the
// reader.
func (s *client) afterCounting(f func(current []*retainedMessage)) {
	current := s.vhost.systemMessages()
	s.Post(func() { f(current) })
}

// wakeBacklog continues a pass that waits for loadSystem.
func (s *client) wakeBacklog() {
	s.Lock()
	defer s.Unlock()
	s.Wake()
}

// loadSystem reports whether a pass has the $SYS messages that a new subscription receives at once.
// They must not be older than the poll's first values, or the client would miss a change.
func (s *client) loadSystem(pass *retainedPass, sub *subscription) bool {
	if pass.systemLoaded || !s.wantsSystem(sub) {
		return true
	}
	if pass.systemAsked || s.system != nil && s.system.sent == nil {
		return false
	}
	pass.systemAsked = true
	go s.afterCounting(func(current []*retainedMessage) {
		filter := newTopicCursor(sub.pattern, false)
		for _, m := range current {
			if filter.matches(m.Topic) {
				pass.system = append(pass.system, m)
			}
		}
		pass.systemLoaded = true
		s.wakeBacklog()
	})
	return false
}

// systemWatch is a client's poll of the $SYS topics.
type systemWatch struct {
	timer *time.Timer
	sent  []*retainedMessage // nil until the first poll, which sends nothing
}

// watchSystem starts the poll if a subscription needs it.
func (s *client) watchSystem(sub *subscription) {
	if s.system == nil && s.wantsSystem(sub) {
		s.system = &systemWatch{timer: time.AfterFunc(0, func() { s.afterCounting(s.pollSystem) })}
	}
}

// pollSystem sends the values that have changed. The poll ends when no subscription matches a topic.
func (s *client) pollSystem(current []*retainedMessage) {
	watch := s.system
	if watch.sent == nil {
		watch.sent = current
		watch.timer.Reset(s.hub.opt.SystemInterval)
		s.wakeBacklog()
		return
	}
	if s.Withheld() { // a slow client skips updates, which bounds its backlog
		watch.timer.Reset(s.hub.opt.SystemInterval)
		return
	}
	subscribed := false
	for i, m := range current {
		p := m.publish()
		matched, _ := s.session.applySubscriptions(p, "", "")
		subscribed = subscribed || matched
		if matched && m != watch.sent[i] {
			s.Withhold(true)
			s.enqueue(outgoing{packet: p})
		}
	}
	if !subscribed {
		s.system = nil
		return
	}
	watch.sent = current
	watch.timer.Reset(s.hub.opt.SystemInterval)
	s.Notify()
}
