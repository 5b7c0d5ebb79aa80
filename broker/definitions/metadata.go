package definitions

import (
	"encoding/json"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/mgmt/api"
)

// vhost is a vhost with what is noted about it; RabbitMQ also reads the three at the top.
type vhost struct {
	Name        string        `json:"name"`
	Metadata    vhostMetadata `json:"metadata"`
	Tracing     bool          `json:"tracing,omitempty"`
	Description string        `json:"description,omitempty"`
	Tags        api.Tags      `json:"tags,omitempty"`
}

type vhostMetadata struct {
	Description      string   `json:"description"`
	Tags             api.Tags `json:"tags"`
	DefaultQueueType string   `json:"default_queue_type,omitempty"`
	Protected        bool     `json:"protected_from_deletion,omitempty"`
}

func metadata(m broker.VHostMeta) vhostMetadata {
	return vhostMetadata{m.Description, orEmpty(m.Tags), m.DefaultQueueType, m.Protected}
}

func (v *vhost) meta() broker.VHostMeta {
	m := broker.VHostMeta{
		Description: v.Metadata.Description, Tags: v.Metadata.Tags, DefaultQueueType: v.Metadata.DefaultQueueType, Tracing: v.Tracing,
		Protected: v.Metadata.Protected,
	}
	if m.Description == "" {
		m.Description = v.Description
	}
	if len(m.Tags) == 0 {
		m.Tags = v.Tags
	}
	if m.DefaultQueueType == "undefined" { // RabbitMQ 3.10's word for none
		m.DefaultQueueType = ""
	}
	return m
}

func globalsOf(list []api.GlobalParameter) map[string]json.RawMessage {
	if len(list) == 0 {
		return nil
	}
	m := make(map[string]json.RawMessage, len(list))
	for _, g := range list {
		m[g.Name] = g.Value
	}
	return m
}
