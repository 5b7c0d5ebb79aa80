// Package broker routes, queues and delivers messages. It knows no socket and no wire frame.
//
// To run FireMQ inside a Go program, use the root package firemq. This package is for the code that
// implements a protocol or the management API.
//
// # Where to start
//
// Four types carry a message. A [Broker] has the vhosts and the journal. A [Conn] is one login to a
// vhost. A [Channel] is one sequence of publishes and deliveries on it. A [Queue] is the lock around
// a state machine of package queue. Read the files in the order in which a message passes them:
//
//	api.go      Peer and Sink, the two interfaces that a protocol session implements
//	conn.go     Connect and EndTurn
//	publish.go  routing, and enqueuing in batches
//	turn.go     the work that follows when the locks are released, such as flushing outboxes
//	confirm.go  confirms after the journal's commit
//	queue.go    dispatch to consumers
//	channel.go  deliveries and gets
//	settle.go   acks, nacks and requeues
//
// Declarations start in declare.go and take effect in topology.go. recover.go replays them.
//
// # Turns
//
// One goroutine, the connection's reader, calls the methods of a Conn and its Channels:
//
//	read bytes -> any number of operations -> Conn.EndTurn
//
// The publishes, acks and nacks of a turn are executed in batches, at the latest by EndTurn or by
// the next operation that could observe them. That operation returns the batch's error; see
// [Channel.Ack].
//
// The broker calls the session through one [Peer] per connection and one [Sink] per channel, from
// any goroutine. It takes the Peer's lock, also called the outbox lock, and the Sink only encodes
// into the outbox. The broker flushes the outbox after unlocking.
//
// The topology lock is taken before a queue's lock, and that before an outbox lock.
//
// # Files
//
// The lists omit the suffix .go, and a test in internal/tidy keeps them complete.
//
// Shared types and the API:
//
//	api broker clock compat doc private released rules
//
// The message path, from a publish to its settlement:
//
//	conn channel turn budget hints prepare properties routing publish duplicates partial tx
//	confirm commit* earlydelivery queue role consume activation group* replyto settle requeue release
//	acktimeout timedout oversized takeover handover
//
// Messages that the broker delays, forwards or removes:
//
//	timers upkeep holder deadletter* retry drops removal trim*
//
// Memory, disk and limits:
//
//	flow page load diskcredit diskwait quotas connlimits closedconns ownrouting queueusage
//	queueoverhead vhostmemory
//
// Topology and recovery:
//
//	topology declare deletequeue cascade vacancy vhosts policies policyupdate sharedsettings parameters
//	federation recover identity snapshot index redelivered deliverylog hidden state diskcache storedfiles
//
// Users and permissions:
//
//	users scram backend permissions recheck acl*
//
// Streams and Kafka:
//
//	stream* superstreamviews topics kafka*
//
// Operators' actions, their previews and the trash:
//
//	administer browse peek editedcopy pause transfer* importguard arrivals bulkremoval
//	review forecast *preview stranded trash* deletion undelete provenance
//
// Monitoring:
//
//	views stats typestats activity hubcounts inventory progress condition quorumtargets usagereport
//	events firehose spans
//
// # Components
//
// This package keeps the message path, the topology and the locks. Other state belongs to the
// components in broker/internal, which ARCHITECTURE.md lists. Add a feature there, rather than as
// methods of the four types. released.go has the aliases of the components' public types.
package broker
