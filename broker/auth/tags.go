package auth

import "slices"

// KafkaOnlyTag restricts a user to the Kafka protocol. The other protocols check the names of streams
// and exchanges, through which the user could reach a topic that its patterns deny.
const KafkaOnlyTag = "kafka-only"

var managementTags = []string{"management", "policymaker", "monitoring", "administrator"}

// MayManage reports whether the user's tags admit it to the management API.
func (u *User) MayManage() bool {
	return !u.HasTag(KafkaOnlyTag) && slices.ContainsFunc(managementTags, u.HasTag)
}
