package api

// Topic is a Kafka topic, with the sums of its partitions.
type Topic struct {
	Name           string `json:"name"`
	VHost          string `json:"vhost"`
	PartitionCount int    `json:"partition_count"`
	OfflineCount   int    `json:"offline_count"` // partitions whose stream has been deleted
	Messages       int    `json:"messages"`
	MessageBytes   int64  `json:"message_bytes"`
	LocalBytes     int64  `json:"local_bytes"`
	OffloadedBytes int64  `json:"offloaded_bytes"`
	GroupCount     int    `json:"group_count"` // consumer groups that read it
	Lag            uint64 `json:"lag"`         // of the group that is furthest behind, over all partitions
}

// TopicDetail is one topic.
type TopicDetail struct {
	Topic
	Partitions []TopicPartition `json:"partitions"`
	Settings   []TopicSetting   `json:"settings"` // empty if the user may not read them
}

// TopicPartition is one partition of a topic.
type TopicPartition struct {
	Partition    int    `json:"partition"`
	Stream       string `json:"stream"`
	Online       bool   `json:"online"`
	FirstOffset  uint64 `json:"first_offset"`
	EndOffset    uint64 `json:"end_offset"` // of the next record
	Messages     int    `json:"messages"`
	MessageBytes int64  `json:"message_bytes"`
}

// TopicSetting is a value in effect.
type TopicSetting struct {
	Name  string `json:"name"`
	Value string `json:"value"`
	Own   bool   `json:"own"` // false for the value of a policy or a default
}

// SettingChange is the change of one setting of a topic.
type SettingChange struct {
	Name string `json:"name"`
	Old  string `json:"old_value"`
	New  string `json:"new_value"`
}
