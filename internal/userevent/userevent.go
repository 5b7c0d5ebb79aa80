// Package userevent has the events about users and their permissions. The code that makes a change
// raises them, because the store of users does not know who has requested it.
package userevent

import "github.com/firemq/firemq/frames/table"

// The routing keys.
const (
	Created                = "user.created"
	Updated                = "user.updated"
	Deleted                = "user.deleted"
	PermissionCreated      = "permission.created"
	PermissionDeleted      = "permission.deleted"
	TopicPermissionCreated = "topic.permission.created"
	TopicPermissionDeleted = "topic.permission.deleted"
)

// Put returns the key for a user that has been stored.
func Put(created bool) string {
	if created {
		return Created
	}
	return Updated
}

// Event is one change.
type Event struct {
	Key      string
	User     string
	VHost    string // of a permission
	Exchange string // of a topic permission, unless all of them are deleted
}

// Broker publishes events.
type Broker interface {
	Event(key string, headers ...table.Field)
}

// Raise publishes e as an action of the user actor.
func (e Event) Raise(b Broker, actor string) {
	headers := table.Table{text("name", e.User), text("user", e.User), text("user_who_performed_action", actor)}
	if e.VHost != "" {
		headers = append(headers, text("vhost", e.VHost))
	}
	if e.Exchange != "" {
		headers = append(headers, text("exchange", e.Exchange))
	}
	b.Event(e.Key, headers...)
}

func text(name, value string) table.Field {
	return table.Field{Name: name, Value: table.StringValue(value)}
}
