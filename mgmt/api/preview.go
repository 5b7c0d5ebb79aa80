package api

// Inventory counts messages by state, and omits the states without any. Later releases can add states,
// so a client must use Total to decide whether an object is empty.
type Inventory struct {
	Total   int            `json:"total"`
	States  map[string]int `json:"states"`
	Summary string         `json:"summary"` // such as "3 ready, 2 waiting for a retry"
}

// Object names a place that can hold messages.
type Object struct {
	Type  string `json:"type"` // queue, stream, exchange, vhost, mqtt_topics, federation_link or shovel
	VHost string `json:"vhost"`
	Name  string `json:"name"` // of mqtt_topics, a topic filter
}

// Contents is the inventory of one object.
type Contents struct {
	Object
	Inventory
	Objects []Contents `json:"objects,omitempty"` // of a vhost, the objects that hold messages
}

// Preview says what an action would do.
type Preview struct {
	Lost    int      `json:"messages_lost"`
	AtRisk  int      `json:"messages_at_risk"` // can be lost later; the effects say how
	Effects []Effect `json:"effects"`          // the largest loss first
	Omitted int      `json:"effects_omitted"`  // their messages count in Lost
	Undo    *Undo    `json:"undo,omitempty"`   // nil if the action removes nothing
	// Uncounted means that an unknown number of further messages can be lost.
	Uncounted bool `json:"uncounted,omitempty"`
	// Expired is the part of Lost that has expired while a consumer held it. max-lost omits it.
	Expired int `json:"messages_expired,omitempty"`
	// Warnings are sentences about harm other than loss. The action returns them in WarningHeader.
	Warnings []string `json:"warnings,omitempty"`

	// The response that the action would have.
	Transfer *Transferred      `json:"transfer,omitempty"`
	Retained *RetainedDeletion `json:"retained,omitempty"`
	Import   *ImportReport     `json:"import,omitempty"`
	Settings []SettingChange   `json:"settings,omitempty"`
	Queues   *QueueRemoval     `json:"queues,omitempty"`
}

// QueueRemoval is the result of purging or deleting the queues that match a pattern.
type QueueRemoval struct {
	Done int `json:"done"` // queues
	Lost int `json:"messages_lost"`
	// Skipped counts the matching queues that stay as they are, by the reason in words.
	Skipped map[string]int `json:"skipped"`
}

// Effect is what an action does to one object.
type Effect struct {
	Object
	Deleted      bool      `json:"deleted"` // the object itself
	Lost         Inventory `json:"lost"`
	DeadLettered int       `json:"dead_lettered"` // messages that leave it and reach a dead-letter queue
	Description  string    `json:"description"`   // complete sentences, which name the object
}

const (
	// PreviewPrefix precedes the path of an action, after /api. An older broker responds with 404.
	PreviewPrefix = "/preview"
	// PreviewHeader is set in every response to a preview, so that a client can tell a missing object
	// from a broker without previews.
	PreviewHeader = "FireMQ-Preview"
	// MaxLostParameter makes an action fail with 409 if it would lose more messages.
	MaxLostParameter = "max-lost"
	// LostHeader holds Preview.Lost in the response to a purge or to the deletion of an object.
	LostHeader = "FireMQ-Lost"
)
