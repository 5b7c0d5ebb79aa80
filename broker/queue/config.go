package queue

import "math"

// Overflow says what a full queue does (x-overflow).
type Overflow uint8

const (
	DropHead         Overflow = iota // drop or dead-letter from the head after the enqueue
	RejectPublish                    // refuse the publish before the enqueue
	RejectPublishDLX                 // refuse it and dead-letter the refused message
)

// None marks a limit that is not set in Config.
const None = -1

// Config has the settings that result from a queue's arguments and policies.
type Config struct {
	MessageTTL   int64 // ms, None: messages do not expire
	MaxLength    int64 // ready messages, None: no limit
	MaxBytes     int64 // body bytes of ready messages, None: no limit
	MaxPriority  int   // highest priority up to 255, None: a plain queue
	Overflow     Overflow
	SingleActive bool // x-single-active-consumer
	// ExpireAnywhere lets messages expire behind others that stay (x-expire-anywhere).
	ExpireAnywhere bool
	// NoExpiry keeps messages beyond their Entry.Expiry, which is still set. It is fixed at New.
	NoExpiry bool
	// Fleeting means that the MessageTTL is 0 and expired messages are discarded. As in RabbitMQ, a
	// message that finds no consumer then leaves at once, even behind older ones.
	Fleeting bool
	// OfferFirst offers requeued messages to the consumers before a DropHead limit applies, as
	// RabbitMQ's quorum queues do.
	OfferFirst bool
	// Quorum selects the priorities, requeue order and consumer takeover of quorum queues.
	Quorum bool
	// StrictPriorities gives a quorum queue one level for each priority, as in RabbitMQ 4.3. Messages
	// expire at the head of every level.
	StrictPriorities bool
	// SuspectsYield subjects large retained dead letters to the TTL and the limits; see suspects.go.
	SuspectsYield bool
	// Grouped selects message groups, which replace the priorities and the requeue order of any queue
	// type, and imply ExpireAnywhere. It is fixed at Init.
	Grouped bool
	// FreeReturns keeps requeues that are not failures from counting toward the delivery limit.
	FreeReturns   bool
	DeliveryLimit int64 // redeliveries until a message is dead-lettered, None: no limit
	Expires       int64 // ms of disuse until the queue is deleted, None: never; the owner acts on it
}

// Plain is the Config of a queue without arguments.
var Plain = Config{MessageTTL: None, Expires: None, MaxLength: None, MaxBytes: None, MaxPriority: None, DeliveryLimit: None}

// Init prepares a zero Queue. It must be the first call.
func (q *Queue) Init(cfg Config) {
	q.nextSeq = 1
	q.consumers.single = cfg.SingleActive
	if cfg.Grouped {
		cfg.MaxPriority = None
		q.ready.groups = newGroups(1)
		q.consumers.preemptive = cfg.SingleActive && cfg.Quorum
	} else if cfg.MaxPriority != None {
		cfg.MaxPriority = min(max(cfg.MaxPriority, 0), math.MaxUint8)
		q.ready.levels = newLevels(cfg.MaxPriority + 1)
	} else if cfg.Quorum {
		q.ready.levels = newQuorumLevels(cfg.StrictPriorities)
		q.consumers.preemptive = cfg.SingleActive
	}
	q.configure(cfg)
}

func (q *Queue) configure(cfg Config) {
	if cfg.DeliveryLimit != None {
		// Deliveries counts no further than its maximum, which must exceed every limit.
		cfg.DeliveryLimit = min(cfg.DeliveryLimit, math.MaxUint16-1)
	}
	// The oldest message can be blocked for long, and must not keep other groups' expired ones.
	cfg.ExpireAnywhere = cfg.ExpireAnywhere || cfg.Grouped
	q.cfg = cfg
	q.beyond.n, q.beyond.bytes = 0, 0
}

// Reconfigure applies new settings. Lower limits remove up to 1,024 ready messages at once, and
// NextExpiry reports the rest. A new TTL applies only to later publishes. MaxPriority and
// SingleActive keep their values.
func (q *Queue) Reconfigure(cfg Config, now int64, out *Effects) {
	cfg.MaxPriority, cfg.SingleActive, cfg.Quorum = q.cfg.MaxPriority, q.cfg.SingleActive, q.cfg.Quorum
	cfg.StrictPriorities = q.cfg.StrictPriorities
	cfg.NoExpiry = q.cfg.NoExpiry
	cfg.Grouped = q.cfg.Grouped
	if cfg.ExpireAnywhere && !q.cfg.ExpireAnywhere {
		q.soonest, q.resume = 1, 0 // the earliest expiry is unknown
	}
	q.configure(cfg)
	q.Expire(now, out)
}
