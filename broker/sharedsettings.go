package broker

import (
	"bytes"

	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/frames/table"
)

// sharedSettings lets consecutive queues share their immutable settings. Saved queues are in the
// order of their names, so most have the arguments and the policies of the previous one.
type sharedSettings struct {
	// The last call of parse.
	args, scratch []byte // encoded
	autoDelete    bool
	parsed        *policy.Settings

	// The last call of resolve.
	own      *policy.Settings
	resolved *effective
}

// parse validates the arguments of a durable queue.
func (s *sharedSettings) parse(d *QueueDef) (*policy.Settings, error) {
	s.scratch = table.Append(s.scratch[:0], d.Args)
	if s.parsed != nil && d.AutoDelete == s.autoDelete && bytes.Equal(s.scratch, s.args) {
		return s.parsed, nil
	}
	settings, invalid := policy.Parse(d.Args, policy.Properties{Durable: true, AutoDelete: d.AutoDelete}, queueName(d.Name, d.VHost))
	if invalid != nil {
		return nil, invalid
	}
	s.args, s.scratch = s.scratch, s.args
	s.autoDelete, s.parsed = d.AutoDelete, &settings
	return s.parsed, nil
}

// resolve is VHost.settingsOf for a new queue.
func (s *sharedSettings) resolve(v *VHost, q *Queue) *effective {
	g := v.governing(q.b, policy.Target(q.own.Type), q.name)
	// A failed match has a definition but no policy.
	last := s.resolved
	if q.own == s.own && g.User == last.User && g.Operator == last.Operator && len(g.Definition) == len(last.Definition) {
		return last
	}
	s.own = q.own
	s.resolved = newEffective(q.b, q.own, g)
	return s.resolved
}
