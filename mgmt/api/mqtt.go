package api

// MQTTSession is the session of an MQTT client ID, connected or offline.
type MQTTSession struct {
	ClientID          string    `json:"client_id"`
	VHost             string    `json:"vhost"`
	User              string    `json:"user"`
	State             string    `json:"state"` // "connected" or "offline"
	Connection        string    `json:"connection,omitempty"`
	Protocol          string    `json:"protocol,omitempty"`
	Prefetch          int       `json:"prefetch_count,omitempty"`
	Persistent        bool      `json:"persistent"`
	ExpiryInterval    uint32    `json:"expiry_interval"`           // seconds
	DisconnectedAt    int64     `json:"disconnected_at,omitempty"` // Unix ms
	ExpiresAt         int64     `json:"expires_at,omitempty"`      // Unix ms; absent for never
	Queue             string    `json:"queue,omitempty"`
	Messages          int       `json:"messages"` // ready and unacknowledged, in Queue
	Will              *MQTTWill `json:"will"`
	SubscriptionCount int       `json:"subscription_count"`
}

// MQTTSessionDetail is one session with its first subscriptions.
type MQTTSessionDetail struct {
	MQTTSession
	Subscriptions []MQTTSubscription `json:"subscriptions"`
}

// MQTTWill is the message that the broker publishes when a client's connection fails.
type MQTTWill struct {
	Topic        string `json:"topic"`
	QoS          int    `json:"qos"`
	Retain       bool   `json:"retain"`
	Delay        uint32 `json:"delay_interval"` // seconds
	PayloadBytes int    `json:"payload_bytes"`
}

// MQTTSubscription is one topic filter of a session.
type MQTTSubscription struct {
	Filter            string `json:"filter"`
	QoS               int    `json:"qos"`
	Queue             string `json:"queue"`
	NoLocal           bool   `json:"no_local"`
	RetainAsPublished bool   `json:"retain_as_published"`
	Identifier        uint32 `json:"identifier,omitempty"`
}

// RetainedMessage is the retained MQTT message of a topic.
type RetainedMessage struct {
	Topic           string `json:"topic"`
	VHost           string `json:"vhost"`
	QoS             int    `json:"qos"`
	ClientID        string `json:"client_id"`            // of the publisher
	ExpiresAt       int64  `json:"expires_at,omitempty"` // Unix ms
	PayloadBytes    int    `json:"payload_bytes"`        // before truncation
	Payload         string `json:"payload" part:"properties"`
	PayloadEncoding string `json:"payload_encoding" part:"properties"` // "string" or "base64"
}

// RetainedDeletion counts the retained messages that matched a request to delete them.
type RetainedDeletion struct {
	Deleted int `json:"deleted"`
	Refused int `json:"refused"` // kept, because the user may not publish to their topics
}
