package api

// KafkaACL allows or denies one of Kafka's operations.
type KafkaACL struct {
	VHost        string `json:"vhost,omitempty"`
	ResourceType string `json:"resource_type"`
	ResourceName string `json:"resource_name"`
	PatternType  string `json:"pattern_type"` // "": literal
	Principal    string `json:"principal"`
	Host         string `json:"host"` // "": all hosts
	Operation    string `json:"operation"`
	Permission   string `json:"permission"`
}

// KafkaACLs is a request to create or delete ACLs. The response has those that it has changed.
type KafkaACLs struct {
	ACLs []KafkaACL `json:"acls"`
	// Warnings describe likely mistakes in new ACLs.
	Warnings []string `json:"warnings,omitempty"`
	// Notes name the users and actions that new Denies affect outside Kafka.
	Notes []string `json:"notes,omitempty"`
}
