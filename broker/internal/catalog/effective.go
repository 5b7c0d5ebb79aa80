package catalog

import (
	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/broker/queue"
)

// Effective is what arguments and policies make of a queue. It is immutable.
type Effective struct {
	policy.Settings
	Governing
}

// Untrimmed returns a copy of the settings without those that remove stored messages at once.
func (s *Effective) Untrimmed() *Effective {
	lifted := *s
	lifted.Config.ExpireAnywhere = false
	if s.Config.Overflow == queue.DropHead {
		lifted.Config.MaxLength = queue.None
		lifted.Config.MaxBytes = queue.None
	}
	return &lifted
}
