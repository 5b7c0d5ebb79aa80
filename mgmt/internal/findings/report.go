package findings

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/broker/queue"
	"github.com/firemq/firemq/internal/monotonic"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/internal/usage"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/mgmt/internal/metrics"
	"github.com/firemq/firemq/mgmt/internal/stats"
)

const (
	// patience is how long something must have lasted before it is reported: a broker that is busy has queues that
	// are longer for a moment, and consumers at their prefetch.
	patience = time.Minute
	// unackedLong is from when a delivery is reported that waits for its acknowledgement: a longer timeout, or none,
	// lets it wait.
	unackedLong = 30 * time.Minute
	// stalledLong is from when a consumer is reported that has room for more messages, but settles none.
	// FireMQQueueStalled in alerts.yml waits as long.
	stalledLong = 3 * time.Minute
	// maxPreviewTime is the time after which a report previews no further close.
	maxPreviewTime = 250 * time.Millisecond
	// maxFindings bounds a report; the rest is counted.
	maxFindings = 500
)

// doctor collects findings.
type doctor struct {
	*Source
	patience time.Duration
	now      time.Time

	list    []draft // at most maxFindings of each code, unless keepAll is set
	keepAll bool
	counts  []metrics.FindingCount // of all findings, like total
	total   int

	previewTime time.Duration // that remains for lossOfClosing; 0 if only the counts are needed

	onlyUser      string // the reader sees only this user's connections; empty: all connections
	administrator bool   // the reader may see permissions

	// Set by readUsage.
	account usage.Report
	visible map[string]bool // the reader's vhosts

	// Set by offloading.
	lostObjects  map[string][]api.OffloadLoss // by the stream's ID
	awaitsBucket bool                         // a consumer waits for a download

	// The offline MQTT sessions of the vhost that is being checked, by queue; nil until needed.
	offline      map[string]metrics.MQTTOfflineQueue
	offlineVHost string
}

// sees applies the visibility rule of /api/connections and /api/consumers.
func (d *doctor) sees(user string) bool { return d.onlyUser == "" || d.onlyUser == user }

// examine runs the checks that need no request. Every critical finding must come from here, because
// only these become metrics and alerts.
func (d *doctor) examine(vhosts []string) {
	d.readUsage(vhosts)
	d.resources(d.Machine)
	d.connectionLimit()
	d.definitions()
	d.cluster()
	d.sockets()
	d.admission()
	d.backends()
	d.certificates()
	d.mqttQuotas(vhosts)
	d.journal()
	d.diskUsage()
	d.dataDirectory()
	d.expiry()
	d.bucket()
	d.offloading()
	d.ownerLimits()
	d.memoryShares()
	applied := make(map[*policy.Policy]bool)
	for _, v := range vhosts {
		d.queues(v, applied)
	}
	d.kafkaTopics(vhosts)
	d.kafkaGrants(vhosts)
	d.kafkaMemory(vhosts)
	d.policies(vhosts, applied)
	d.consumers(vhosts)
	d.connections(vhosts)
}

func (d *doctor) report(vhosts []string) ops.Report {
	d.examine(vhosts)
	return d.result()
}

func (d *doctor) result() ops.Report {
	rank := map[string]int{api.Critical: 0, api.Warning: 1, api.Note: 2}
	slices.SortStableFunc(d.list, func(a, b draft) int { return cmp.Compare(rank[a.Severity], rank[b.Severity]) })
	// This note has the cause of a critical finding, so warnings must not displace it.
	if i := slices.IndexFunc(d.list, func(f draft) bool { return f.Code == "disk-usage" }); i >= maxFindings {
		d.list[maxFindings-1] = d.list[i]
	}
	r := ops.Report{Status: "ok", Findings: []ops.Finding{}}
	for _, f := range d.list[:min(len(d.list), maxFindings)] {
		r.Findings = append(r.Findings, f.render())
	}
	if len(d.list) > 0 {
		r.Status = d.list[0].Severity
		r.LeftOut = d.total - len(r.Findings)
	}
	return r
}

// find adds a finding with the severity of its code. f.Action is a format for args; see draft.
func (d *doctor) find(f api.Finding, args ...any) {
	i := slices.IndexFunc(d.counts, func(c metrics.FindingCount) bool { return c.Code == f.Code })
	if i < 0 {
		i = len(d.counts)
		d.counts = append(d.counts, metrics.FindingCount{Code: f.Code, Severity: severities[f.Code]})
	}
	d.counts[i].Count++
	d.total++
	// The sort is stable, so only the first findings of a code can enter the report.
	if d.counts[i].Count <= maxFindings || d.keepAll {
		f.Severity = d.counts[i].Severity
		d.list = append(d.list, draft{f, args})
	}
}

// reporter calls find for one object.
type reporter func(code, summary, cause, action string, args ...any)

func (d *doctor) node(code, summary, cause, action string, args ...any) {
	d.find(api.Finding{Code: code, Kind: "node", Name: d.Node, Summary: summary, Cause: cause, Action: action}, args...)
}

func (d *doctor) backends() {
	if names := d.FailingBackends; names != nil {
		d.node("auth-backend-failing", "An authentication backend is failing, so its users are refused.",
			fmt.Sprintf("The last request failed for: %s.", strings.Join(names, ", ")),
			"Search the broker log for \"backend failed\", which names the cause.")
	}
}

// resources looks at memory and disk.
func (d *doctor) resources(m stats.Machine) {
	blocked := 0
	for c := range d.Broker.EachConnection() {
		if c.State == broker.StateBlocked && c.BlockedBy == "" {
			blocked++
		}
	}
	publishers := func(short bool) string {
		text := fmt.Sprintf("Publishing resumes when the alarm clears; %s.", count(blocked, "connection is blocked now", "connections are blocked now"))
		if !short { // for tests of clients, perhaps
			text += " The alarm was set manually or is about to clear."
		}
		return text
	}
	memory := func(code, summary, cause string) {
		var fix advice
		if memoryIsLow(m) { // no vhost causes a manual alarm
			cause += d.blameMemory(m.AlarmUsed(), &fix)
		}
		fix.say(`Run "%s" for a breakdown, or raise limits.memory.`, showMemory, longestQueuesPage)
		d.node(code, summary, cause, fix.format, fix.args...)
	}
	if m.MemoryAlarm {
		limit := "and the limit is " + bytesText(m.MemoryLimit)
		if m.MemoryLimit == 0 {
			limit = "and no limit is set"
		}
		memory("memory-alarm", "The memory alarm is active, so publishers are blocked.",
			fmt.Sprintf("The broker uses %s of memory, %s. %s", bytesText(m.AlarmUsed()), limit, publishers(m.MemoryLimit > 0 && m.AlarmUsed() >= m.MemoryLimit-m.MemoryLimit/20)))
	}
	switch {
	case m.InodeAlarm:
		d.node("disk-alarm", "The disk alarm is active, so publishers are blocked.", fewInodes(m.InodesFree), freeInodes)
	case m.DiskAlarm:
		d.node("disk-alarm", "The disk alarm is active, so publishers are blocked.",
			fmt.Sprintf("%s is free on the data disk, and the minimum is %s. %s", bytesText(m.DiskUsable()), bytesText(m.DiskLimit), publishers(m.DiskUsable() <= m.DiskLimit+m.DiskLimit/20)),
			addSpace, showUsage)
	case m.DiskLimit > 0 && m.DiskUsable() < m.DiskLimit+m.DiskLimit/4:
		d.node("disk-low", "The disk is nearly full.",
			fmt.Sprintf("%s is free on the data disk. Below %s the broker blocks publishers.", bytesText(m.DiskUsable()), bytesText(m.DiskLimit)),
			addSpace, showUsage)
	}
	if d.Suspended {
		d.node("listeners-suspended", "No clients can connect.",
			"Client listeners were suspended, for example by rabbitmqctl stop_app or rabbitmq-upgrade drain.",
			"After maintenance, run %s or %s.", startApp.linked(), revive.linked())
	}
	if !m.MemoryAlarm && memoryIsLow(m) {
		memory("memory-low", "The broker is close to its memory limit.",
			fmt.Sprintf("It uses %s of %s. The broker blocks publishers at the limit.", bytesText(m.AlarmUsed()), bytesText(m.MemoryLimit)))
	}
}

func memoryIsLow(m stats.Machine) bool {
	return m.MemoryLimit > 0 && m.AlarmUsed() > m.MemoryLimit/10*9
}

// compactionBehind is how many bytes more than it should the journal may take before that is reported; a variable so
// that its test need not write as many.
var compactionBehind = int64(512 << 20)

func (d *doctor) journal() {
	j, ok := d.Broker.JournalStats()
	if !ok {
		return
	}
	switch {
	case j.Failed:
		d.node("journal-failed", "The journal failed, so the broker cannot confirm publishes.",
			"A write or fsync failed. The broker log contains the error.", "Replace or repair the disk, then restart the broker.")
	case j.Stalled:
		d.node("journal-stalled", "The journal is out of disk space, so publishers are blocked.",
			"The disk is full, except for the space reserved for consumers.", addSpace, showUsage)
	}
	if want := 2 * j.LiveSize; j.Bytes > want+compactionBehind {
		d.node("compaction-behind", "The journal uses more disk space than expected.",
			fmt.Sprintf("It uses %s for %s of live messages. A backup keeps old segments, or compaction is lagging or lacks disk space.",
				bytesText(uint64(j.Bytes)), bytesText(uint64(j.LiveSize))),
			"If this persists for more than a minute, check the broker log for journal errors, and check free disk space.")
	}
}

// queues looks at the queues of a vhost, and notes which policies apply to its objects.
func (d *doctor) queues(vhost string, applied map[*policy.Policy]bool) {
	for _, x := range d.Broker.Exchanges(vhost) {
		applied[x.Governing.User], applied[x.Governing.Operator] = true, true
		d.exchange(&x)
	}
	for _, q := range d.Broker.Queues(vhost) {
		v := q.View()
		applied[v.User], applied[v.Operator] = true, true
		d.queue(q, &v)
	}
}

func (d *doctor) exchange(x *broker.ExchangeView) {
	name := cmp.Or(x.Name, "amq.default")
	found := func(code, summary, cause, action string, args ...any) {
		d.find(api.Finding{Code: code, Kind: "exchange", VHost: x.VHost, Name: name, Summary: summary, Cause: cause, Action: action}, args...)
	}
	if x.Alternate != "" {
		if _, ok := d.Broker.Exchange(x.VHost, x.Alternate); !ok {
			found("alternate-exchange-missing", "Unroutable messages published to this exchange are lost.",
				fmt.Sprintf("Its alternate exchange '%s' does not exist.", x.Alternate),
				"Declare that exchange and bind a queue to it, or correct the exchange's argument or policy.", exchangesPage, policiesPage)
		}
	}
	reportHeld(d.Broker.Held(x.VHost, x.Name), found)
	in, out, window := d.Sampler.Routed(x.Stats, monotonic.MillisAt(d.now))
	if in > 0 && out == 0 && window >= d.patience/2 && x.Name != broker.TraceExchange {
		found("nothing-routed", "No message published to this exchange reaches a queue.",
			fmt.Sprintf("%s in %s, and no binding matched.", count(int(in), "message was published", "messages were published"), lasted(window)),
			"Run \"%s\" and compare the publisher's routing keys. Publish with the mandatory flag to have unroutable messages returned.", listBindings.in(x.VHost))
	}
}

func (d *doctor) queue(q *broker.Queue, v *broker.QueueView) {
	found := func(code, summary, cause, action string, args ...any) {
		d.find(api.Finding{Code: code, Kind: "queue", VHost: v.VHost, Name: v.Name, Summary: summary, Cause: cause, Action: action}, args...)
	}
	reportQueueFaults(q.Faults(), v, found)
	obstructed := d.oversized(q, v)
	if v.Stream != nil { // a stream keeps its messages, and drops the oldest, by design
		d.streamTime(q, found)
		d.streamLimits(q, v, found)
		d.streamOffloading(q, found)
		reportCompaction(v.Stream.Compaction, found)
		d.streamConsumers(q, found)
		return
	}
	d.missingGroupKeys(v, found)
	c, exchange := q.Condition()
	if c.AtLeastOnce {
		c.DeadLetters = broker.DeadLettersArrive // or they are retained, which is reported above
	}
	switch c.DeadLetters {
	case broker.DeadLettersMissing:
		found("dead-letter-exchange-missing", "Messages dead-lettered from this queue are lost.",
			fmt.Sprintf("Its dead-letter exchange '%s' does not exist.", exchange),
			"Declare that exchange and bind a queue to it, or correct the queue's argument or policy.", exchangesPage, policiesPage)
	case broker.DeadLettersNoTarget:
		found("dead-letters-unroutable", "Messages dead-lettered from this queue are lost.",
			fmt.Sprintf("Nothing is bound to its dead-letter exchange '%s', or the queue named by its dead-letter routing key does not exist.", exchange),
			"Bind a queue to the exchange, or declare the queue that the routing key names.", exchangesPage)
	}
	switch {
	case c.Rejecting:
		found("queue-full", "The queue is full and rejects new messages.",
			fmt.Sprintf("It holds %s, at its limit, and x-overflow rejects publishes.", count(v.Ready+v.Delayed+v.DeadLetters, "message", "messages")),
			"Add consumers, purge the queue, or raise max-length or max-length-bytes.", policiesPage)
	case c.Dropping && v.Ready > 0:
		found("queue-at-limit", "The queue is at its length limit and drops its oldest messages.",
			fmt.Sprintf("It holds %s, and x-overflow is drop-head.", count(v.Ready, "message", "messages")),
			"To avoid message loss, add consumers, raise the limit, or set x-overflow to reject-publish.", policiesPage)
	}
	if q.Paused() { // the remaining findings would blame the consumers
		found("queue-paused", "The queue is paused and delivers no messages.",
			fmt.Sprintf("It has %s. Expiry and length limits still apply.", count(v.Ready, "ready message", "ready messages")),
			`When its consumers can continue, run "%s".`, resumeQueue.in(v.VHost, v.Name))
		return
	}
	if obstructed { // likewise
		return
	}
	by, window := d.Sampler.Change(q, v, monotonic.MillisAt(d.now))
	progress := q.Progress()
	if d.requeues(v, progress, by) || v.Ready == 0 {
		return
	}
	if session, offline := d.offlineSession(v); offline {
		d.offlineBacklog(&session, v, found)
		return
	}
	head := q.Head()
	oldest := head.Oldest
	waited := d.since(oldest)
	if oldest != 0 && waited < d.patience {
		return
	}
	growing := by.Grown > 0 && by.Published > 0 && window >= d.patience/2
	old := "at least since the broker started"
	if oldest != 0 {
		old = "for " + lasted(waited)
	}
	waits := fmt.Sprintf("%s, the oldest %s.", count(v.Ready, "message is waiting", "messages are waiting"), old)
	// A dead-letter queue needs no consumer, unless it has had one since the broker started.
	counts := &v.QueueCounts
	neverConsumed := counts.Consumers == 0 && counts.Stats.Deliver+counts.Stats.DeliverNoAck == 0
	switch {
	case abandonedLinkQueue(v):
		found("link-queue-without-consumer", "The queue collects messages for a federation link that is not connected.", waits,
			"Check the link on the downstream that the queue's name shows. If that link was removed or has another upstream, delete the queue.")
	case head.Origin != broker.OriginPublished && neverConsumed:
		found("messages-without-consumer", "The queue holds dead letters.", waits,
			`Group them by cause with "%s". Replay a group after you have fixed its cause.`, groupDeadLetters.in(v.VHost, v.Name))
	case v.QueueCounts.Consumers == 0 && growing:
		found("queue-without-consumer", "The queue is growing and has no consumer.",
			fmt.Sprintf("%s It grew by %d in %s.", waits, by.Grown, lasted(window)),
			"Start the consumer, or check why it disconnected. If the messages are not needed, remove the queue's bindings or set a length limit or TTL.", policiesPage)
	case v.QueueCounts.Consumers == 0 && d.lacksRoom():
		found("messages-without-consumer", "The queue has messages and no consumer.", waits,
			`Start a consumer, or inspect the messages with "%s".`, browse.in(v.VHost, v.Name))
	case v.QueueCounts.Consumers == 0:
		found("messages-without-consumer", "The queue has messages and no consumer.", waits,
			`Start a consumer, or inspect the messages with "%s" and purge the queue if they are not needed.`,
			browse.in(v.VHost, v.Name))
	case c.Restraint != queue.Unrestrained && c.Full+c.Closed < v.QueueCounts.Consumers:
		d.restrained(q, v, c.Restraint, waits, found)
	case by.Delivered > 0 && growing && progress.Idle <= window:
		found("consumers-too-slow", "The queue is growing because its consumers are slower than its publishers.",
			fmt.Sprintf("%s In %s, %d messages were published and %d delivered.", waits, lasted(window), by.Published, by.Delivered),
			"Add consumers or speed up processing. Raise the prefetch count if network latency limits the consumers.")
	case by.Delivered > 0:
	case c.Full == 0 && c.Closed == 0:
		// They could take the messages: another dispatch is on its way, or the disk is waited for.
	case c.Full > 0 && c.Closed == 0:
		// Whom they wait for is a finding of its own, see consumers.
	default:
		who := count(c.Closed, "consumer does not read", "consumers do not read")
		if v.ActiveTag != "" {
			who = "The single active consumer '" + v.ActiveTag + "' does not read"
		}
		found("consumers-do-not-read", "Consumers are not receiving the queue's messages.",
			fmt.Sprintf("%s %s from the socket, or granted no credit.", waits, who),
			`Find the client with "%s", and check whether it is hung. Closing its connection requeues its unacknowledged messages.`,
			listConsumers.in(v.VHost))
	}
}

// lacksRoom reports whether a reader could mistake any advice to purge for the way to unblock publishers.
func (d *doctor) lacksRoom() bool {
	return d.hasFound("disk-usage", "disk-alarm", "memory-alarm", "memory-low", "vhost-limit-reached")
}

// since is how long ago a time in Unix ms is.
func (d *doctor) since(ms int64) time.Duration {
	return max(time.Duration(d.now.UnixMilli()-ms)*time.Millisecond, 0)
}

// policies looks for those that apply to nothing.
func (d *doctor) policies(vhosts []string, applied map[*policy.Policy]bool) {
	for _, p := range d.Broker.Policies() {
		if applied[p.Policy] || !slices.Contains(vhosts, p.VHost) {
			continue
		}
		kind := "policy"
		if p.Operator {
			kind = "operator policy"
		}
		d.find(api.Finding{
			Code: "policy-without-effect", Kind: kind, VHost: p.VHost, Name: p.Name,
			Summary: "The policy has no effect.",
			Cause:   fmt.Sprintf("No queue or exchange matches its pattern %s, or each match has another policy. Only one policy applies.", p.Pattern),
			Action:  "Correct the pattern, \"apply-to\" or priority, or delete the policy. Ignore this finding if matching objects will be declared later.",
		}, policiesPage)
	}
}

// consumers looks for those that hold messages for long.
func (d *doctor) consumers(vhosts []string) {
	b := d.Broker
	losses := map[string]int{}
	for _, h := range b.HoldingSince(d.now.Add(-d.patience).UnixMilli()) {
		if !slices.Contains(vhosts, h.VHost) {
			continue
		}
		q, ok := b.Queue(h.VHost, h.Queue)
		if !ok {
			continue
		}
		ready, held, silent := q.Counts().Ready, d.since(h.At), d.since(h.SettledAt)
		who := fmt.Sprintf("consumer '%s'", h.Consumer)
		if h.Consumer == "" {
			who = "a basic.get client"
		}
		f := api.Finding{
			Kind: "queue", VHost: h.VHost, Name: h.Queue,
			Cause: fmt.Sprintf("%s, user %s, channel %d of connection %s, has %s unacknowledged; the oldest was delivered %s ago (delivery tag %d).",
				capital(who), h.User, h.Channel, connectionName(h.Connection), count(h.Unacked, "message", "messages"), lasted(held), h.Tag),
			Action: `Check the client, and list its messages with "%s". ` + closingRequeues,
		}
		fixes := []any{listUnacked.in(h.VHost, h.Queue), closeConnection.of(h.Connection.Name)}
		if !d.sees(h.User) {
			f.Cause = fmt.Sprintf("Another user's client has %s unacknowledged; the oldest was delivered %s ago.",
				count(h.Unacked, "message", "messages"), lasted(held))
			f.Action = "Ask a user with the monitoring or administrator tag to identify the client."
			fixes = nil
		}
		switch {
		case h.Full && ready > 0 && silent >= d.patience && !q.IsStream(): // streamConsumers judges those by their lag
			f.Code = "consumer-stuck"
			v := q.View()
			switch others := count(v.QueueCounts.Consumers-1, "other consumer waits", "other consumers wait"); {
			case h.Consumer != "" && h.Consumer == v.ExclusiveTag:
				f.Cause += " It consumes exclusively."
			case h.Consumer != "" && h.Consumer == v.ActiveTag:
				f.Cause += fmt.Sprintf(" It is the single active consumer; %s to take over.", others)
			}
			f.Summary = fmt.Sprintf("A consumer at its prefetch limit has not acknowledged for %s, and %s.", lasted(silent), count(ready, "message is waiting", "messages are waiting"))
		case h.Unlimited:
			// It never becomes full, so its backlog is unacknowledged instead of ready.
			f.Code = "consumer-without-prefetch"
			f.Summary = fmt.Sprintf("A consumer without a prefetch limit has left a message unacknowledged for %s.", lasted(held))
			f.Action = "Make the consumer acknowledge every message and set a prefetch count. " + f.Action
		case h.Consumer != "" && silent >= max(d.patience, stalledLong) && !q.IsStream():
			f.Code = "consumer-stuck"
			f.Summary = fmt.Sprintf("A consumer has not acknowledged for %s.", lasted(silent))
		case held >= unackedLong:
			f.Code = "unacked-for-long"
			f.Summary = fmt.Sprintf("A message has been unacknowledged for %s.", lasted(held))
		default:
			continue
		}
		if fixes != nil {
			preview := closeConnection.add("--dry-run").of(h.Connection.Name)
			switch lost, known := d.lossOfClosing(h.Connection.Name, losses); {
			case !known:
				f.Action = strings.TrimSuffix(f.Action, closingRequeues) + `Closing its connection may lose messages. Preview that with "%s".`
				fixes = []any{fixes[0], preview}
			case lost > 0:
				f.Action = strings.TrimSuffix(f.Action, closingRequeues) + `Closing its connection would lose %s. Preview that with "%s".`
				fixes = []any{fixes[0], count(lost, "message", "messages"), preview}
			}
		}
		d.find(f, fixes...)
	}
}

const closingRequeues = `Closing its connection with "%s" requeues them.`

// lossOfClosing caches its results in losses, because a connection can have a finding for each queue.
func (d *doctor) lossOfClosing(connection string, losses map[string]int) (lost int, known bool) {
	lost, known = losses[connection]
	c, exists := d.Broker.FindConnection(connection)
	if known || !exists || d.previewTime <= 0 {
		return lost, known || !exists
	}
	began := time.Now()
	var r broker.Review
	r.AddClosing(d.Broker, []broker.ConnRef{c}, nil)
	d.previewTime -= time.Since(began)
	losses[connection] = r.Lost
	return r.Lost, true
}

// connections looks for those that are not read.
func (d *doctor) connections(vhosts []string) {
	j, _ := d.Broker.JournalStats()
	for _, c := range d.Broker.Slowed(d.patience) {
		if !slices.Contains(vhosts, c.VHost) || !d.sees(c.User) {
			continue
		}
		cause, action := "The journal write buffer is full because the disk cannot keep up with publishers.",
			"Check the journal and disk metrics. Use a faster disk, or publish fewer, larger messages."
		var fixes []any
		switch {
		case j.Stalled:
			cause, action = "The disk is full, except for the space reserved for consumers.", addSpace
			fixes = []any{showUsage}
		case c.Reason&broker.PauseGrowth != 0:
			cause, action = "Publishers fill memory faster than the broker can free it.", "Publish more slowly, add consumers, or raise limits.memory."
			fixes = []any{longestQueuesPage}
		}
		d.find(api.Finding{
			Code: "connection-in-flow", Kind: "connection", VHost: c.VHost, Name: c.Name,
			Summary: fmt.Sprintf("A publisher has been throttled for %s.", lasted(c.For)), Cause: cause, Action: action,
		}, fixes...)
	}
}

// count is a number with its noun.
func count(n int, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprint(n, " ", many)
}

// lasted is a time for people.
func lasted(d time.Duration) string {
	switch {
	case d >= 48*time.Hour:
		return fmt.Sprintf("%d days", int(d.Hours())/24)
	case d >= 2*time.Hour:
		return fmt.Sprintf("%d hours", int(d.Hours()))
	case d >= 2*time.Minute:
		return fmt.Sprintf("%d minutes", int(d.Minutes()))
	}
	return count(int(d.Seconds()), "second", "seconds")
}

func bytesText(n uint64) string {
	if n >= 1<<30 {
		return fmt.Sprintf("%.1f GiB", float64(n)/(1<<30))
	}
	return fmt.Sprintf("%.1f MiB", float64(n)/(1<<20))
}

func capital(s string) string {
	first, size := utf8.DecodeRuneInString(s)
	return string(unicode.ToUpper(first)) + s[size:]
}

func reportHeld(h broker.Held, found reporter) {
	if h.BlockedBy != nil {
		found("delayed-messages-blocked", "The exchange cannot route delayed messages that are due.",
			fmt.Sprintf("It keeps %s for a retry. The last attempt failed: %v.", count(h.Blocked, "message", "messages"), h.BlockedBy),
			"Consume from the full queue or vhost, or free disk space.")
	}
}
