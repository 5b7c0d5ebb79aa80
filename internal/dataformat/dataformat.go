// Package dataformat names the formats of a data directory, which spec/storage.md describes.
//
// Each constant is the first format that can store a feature. During a rolling upgrade, code must
// compare it with vfs.ReadableFormat before every such write, because the format rises at run time.
package dataformat

import "slices"

const (
	// Current is the format that a standalone broker writes, until it uses a feature of a later one.
	Current = 10
	// Newest is the last format of a directory that this release reads.
	Newest = ConsumerLimit
)

// The features of each format.
const (
	Catalog = 2 // the journal has a list of its segments

	Streams        = 4
	AMQP10Messages = 4
	ProtocolState  = 4
	Parameters     = 4

	StreamRecords = 5 // the journal is the write-ahead log of streams
	Kafka         = 5
	Federation    = 5 // also the JMS topic exchange
	ReplicatedCut = 5 // a cluster can shorten a file

	TopicLists        = 7
	DiscardUnroutable = 7 // an option of shovels

	Cleanup       = 8 // start offsets, exact retention and compaction of streams
	Transactions  = 8 // of Kafka
	TopicSettings = 8 // also partitions whose streams have unusual names
	SCRAMOnly     = 8 // users without a password hash

	JournalGaps = 9 // summaries and copy segments

	Retries      = 10 // also held messages, and all fields of queue.Entry and queue.State
	RabbitMQ43   = 10 // the policy keys, exchange types and shovel options of that release
	Kafka4       = 10 // transaction version 2, the consumer protocol and users restricted to Kafka
	PausedQueues = 10

	Offloading = 11 // stream segments that are only in a bucket

	ACLs = 12
	// Kafka44 has the request versions of that release, replication factors and groups with both
	// protocols. Earlier releases read their records, so only a cluster waits for it.
	Kafka44 = 12

	Trash = 13 // removed messages and deleted objects

	Quotas = 14 // the limits of vhosts and users that RabbitMQ lacks, and the quotas of Kafka clients

	// WorkQueues has message groups. Earlier releases skip delivery limits, so only a cluster waits for those.
	WorkQueues = 15

	// EarlyDelivery has the policy key deliver-early. Earlier releases skip it, so only a cluster waits for
	// it, and no directory has this number.
	EarlyDelivery = 16

	ConsumerLimit    = 17 // the vhost limit max-consumers
	RequiredGroupKey = 17 // the policy key require-group-key, whose journal record earlier releases refuse
)

// These numbers mark the directory of a cluster node instead, whatever the format of its data.
const (
	LegacyClusterNode = 3 // has the WAL and the state file of cluster versions 1 and 2
	ClusterNode       = 6
)

// byClusterVersion has the newest format that each cluster version allows.
var byClusterVersion = [...]int{
	1: 2, 2: 4, 3: 5, 4: 7, 5: 8, 6: 9, 7: 10, 8: 11, 9: 12, 10: 13, 11: 14, 12: 15,
	13: EarlyDelivery, 14: ConsumerLimit,
}

// MaxClusterVersion is the newest cluster version that this release supports.
const MaxClusterVersion = len(byClusterVersion) - 1

// OfCluster returns the newest format that a cluster version allows.
func OfCluster(version int) int { return byClusterVersion[version] }

// ClusterVersion returns the first cluster version that allows a format.
func ClusterVersion(format int) int {
	version, _ := slices.BinarySearch(byClusterVersion[:], format)
	return version
}
