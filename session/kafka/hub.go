package kafka

import (
	"log/slog"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/session/kafka/internal/kafkagroup"
)

// The management API manages consumer groups through these types.
type (
	// Hub holds the consumer groups of one broker. All its sessions share it.
	Hub = kafkagroup.Hub
	// Coordinator holds the consumer groups of one vhost.
	Coordinator = kafkagroup.Coordinator
	// Group is a snapshot of a group without its offsets.
	Group = kafkagroup.Group
	// GroupMember is a snapshot of a member of a group.
	GroupMember = kafkagroup.Member
	// GroupOffset is the offset that a group has committed for a partition.
	GroupOffset = kafkagroup.Offset
	// GroupPartition identifies a partition of a topic.
	GroupPartition = kafkagroup.Partition
	// Limits are the settings of a Hub.
	Limits = kafkagroup.Limits
	// Usage describes the memory of a vhost's groups or transactional IDs.
	Usage = kafkagroup.Usage
)

// InitialRebalanceDelay is how long a new group usually waits for further members.
const InitialRebalanceDelay = kafkagroup.InitialDelay

// OpenHub restores the consumer groups of b. A new group waits initialDelay for further members.
func OpenHub(b *broker.Broker, log *slog.Logger, initialDelay time.Duration) (*Hub, error) {
	return kafkagroup.Open(b, log, initialDelay, Limits{})
}

// OpenHubWithLimits is OpenHub with the usual initial delay and other limits than Kafka's defaults.
func OpenHubWithLimits(b *broker.Broker, log *slog.Logger, limits Limits) (*Hub, error) {
	return kafkagroup.Open(b, log, InitialRebalanceDelay, limits)
}
