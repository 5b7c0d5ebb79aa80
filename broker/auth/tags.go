package auth

// KafkaOnlyTag restricts a user to the Kafka protocol. The other protocols check the names of streams
// and exchanges, through which the user could reach a topic that its patterns deny.
const KafkaOnlyTag = "kafka-only"
