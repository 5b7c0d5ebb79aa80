package api

// KafkaGroup is a consumer group with its progress. Responses list its fields in alphabetical order.
type KafkaGroup struct {
	Lag            uint64           `json:"lag"` // the sum over Partitions
	MemberCount    int              `json:"member_count"`
	Members        []*KafkaMember   `json:"members"`
	Name           string           `json:"name"`
	PartitionCount int              `json:"partition_count"`
	Partitions     []KafkaPartition `json:"partitions" part:"partitions"` // by topic and index
	State          string           `json:"state"`
	Topics         []string         `json:"topics"` // of Partitions
	VHost          string           `json:"vhost"`

	Type string `json:"type"` // its group.protocol: classic or consumer
}

// KafkaMember is a consumer in a group.
type KafkaMember struct {
	ID       string `json:"id"`
	ClientID string `json:"client_id"`
	Host     string `json:"host"`
}

// KafkaReset is the change of one partition's committed offset.
type KafkaReset struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Old       *int64 `json:"old_offset"` // nil if the group had not committed one
	New       int64  `json:"new_offset"`
}

// KafkaPartition is a partition of a topic that a group reads.
type KafkaPartition struct {
	Topic     string       `json:"topic"`
	Partition int32        `json:"partition"`
	Stream    string       `json:"stream"`
	Committed *int64       `json:"committed_offset"` // nil before the first commit
	End       uint64       `json:"end_offset"`
	Lag       uint64       `json:"lag"`
	Owner     *KafkaMember `json:"owner"`
}

// KafkaTransaction is an open transaction. Its name is the producer's transactional ID.
type KafkaTransaction struct {
	Age            int64                       `json:"age"` // ms
	Groups         []string                    `json:"groups"`
	Name           string                      `json:"name"`
	PartitionCount int                         `json:"partition_count"`
	Partitions     []KafkaTransactionPartition `json:"partitions"`
	Timeout        int64                       `json:"timeout"` // ms
	VHost          string                      `json:"vhost"`
}

// KafkaTransactionPartition is a partition in which committed readers may wait for a transaction.
type KafkaTransactionPartition struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Stream    string `json:"stream"`
}

// TopicSettings has the storage settings in effect for a stream or super stream.
type TopicSettings struct {
	Partitions int               `json:"partitions"` // of the Kafka topic with its name; 0 if there is none
	Variants   []SettingsVariant `json:"variants"`   // several if its streams differ
}

// SettingsVariant is the streams that have the same settings.
type SettingsVariant struct {
	Streams  []string          `json:"streams"`
	Settings map[string]string `json:"settings"` // by Kafka's names
}
