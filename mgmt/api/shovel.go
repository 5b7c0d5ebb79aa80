package api

// Shovel is the status of a shovel. Its URIs have no credentials.
type Shovel struct {
	Node          string `json:"node"`
	VHost         string `json:"vhost,omitempty"` // a static shovel has none
	Name          string `json:"name"`
	Type          string `json:"type"`           // dynamic or static
	State         string `json:"state"`          // starting, running or terminated
	BlockedStatus string `json:"blocked_status"` // running or blocked
	Reason        string `json:"reason,omitempty"`
	Timestamp     string `json:"timestamp"` // of the last change of State
	Forwarded     int64  `json:"forwarded"`
	Pending       int64  `json:"pending"`   // published and not yet confirmed
	Discarded     int64  `json:"discarded"` // as unroutable
	SetAside      int64  `json:"set_aside"`

	RefusedMessage *RefusedMessage `json:"refused_message,omitempty"`

	SrcURI          string  `json:"src_uri"`
	SrcProtocol     string  `json:"src_protocol"`
	SrcQueue        string  `json:"src_queue,omitempty"`
	SrcExchange     *string `json:"src_exchange,omitempty"`
	SrcExchangeKey  *string `json:"src_exchange_key,omitempty"`
	DestURI         string  `json:"dest_uri"`
	DestProtocol    string  `json:"dest_protocol"`
	DestQueue       string  `json:"dest_queue,omitempty"`
	DestExchange    *string `json:"dest_exchange,omitempty"`
	DestExchangeKey *string `json:"dest_exchange_key,omitempty"`

	// Of AMQP 1.0 endpoints.
	SrcAddress  string `json:"src_address,omitempty"`
	DestAddress string `json:"dest_address,omitempty"`
}

// RefusedMessage is the message that blocks a shovel or a federation link. An operator can set it aside.
type RefusedMessage struct {
	ID   string `json:"id"`
	Size int    `json:"size"` // of its body, in bytes
	// DiscardWarning is empty if the source is known to dead-letter the message when it is set aside.
	DiscardWarning string `json:"discard_warning,omitempty"`
}
