package api

// FederationLink is the status of the link from one upstream to a federated exchange or queue. Its
// URI has no credentials.
type FederationLink struct {
	Node     string `json:"node"`
	ID       string `json:"id"`
	VHost    string `json:"vhost"`
	Type     string `json:"type"` // exchange or queue
	Upstream string `json:"upstream"`
	Policy   string `json:"policy"`
	URI      string `json:"uri"`

	Exchange         string `json:"exchange,omitempty"`
	UpstreamExchange string `json:"upstream_exchange,omitempty"`
	Queue            string `json:"queue,omitempty"`
	UpstreamQueue    string `json:"upstream_queue,omitempty"`
	ConsumerTag      string `json:"consumer_tag,omitempty"` // of a queue's link

	Status          string `json:"status"`          // starting, running or error
	BlockedStatus   string `json:"blocked_status"`  // running or blocked
	Error           string `json:"error,omitempty"` // why the link has failed or is blocked
	Timestamp       string `json:"timestamp"`       // of the last connection or failure
	LocalConnection string `json:"local_connection,omitempty"`
	Forwarded       int64  `json:"forwarded"`
	Pending         int64  `json:"pending"` // published and not yet confirmed
	SetAside        int64  `json:"set_aside"`

	RefusedMessage *RefusedMessage `json:"refused_message,omitempty"`

	// LocalChannel is set for a running link, if the user may see that channel.
	LocalChannel *Channel `json:"local_channel,omitempty"`
}
