package kafkagroup

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/frames/kafka"
)

// maxConfiguredGroups bounds the groups with settings, which never expire.
const maxConfiguredGroups = 100_000

// GroupSettings replace the Limits of the same names for one group. Zero values select those. As in
// Kafka, they can precede the group, and outlive it.
type GroupSettings struct {
	SessionTimeout    time.Duration `json:"session_ns,omitempty"`
	HeartbeatInterval time.Duration `json:"heartbeat_ns,omitempty"`
}

type storedSettings struct {
	GroupSettings
	record broker.RecordID
}

func (s GroupSettings) or(l *Limits) GroupSettings {
	session := cmp.Or(s.SessionTimeout, l.SessionTimeout)
	// The broker's value for one of them may have changed since the other was set.
	return GroupSettings{session, min(cmp.Or(s.HeartbeatInterval, l.HeartbeatInterval), session/2, math.MaxInt32*time.Millisecond)}
}

// timing returns the settings in effect. It requires c.mu.
func (c *Coordinator) timing(id string) GroupSettings { return c.settings[id].or(&c.hub.limits) }

// GroupSettings returns a group's own settings, and those in effect.
func (c *Coordinator) GroupSettings(id string) (own, effective GroupSettings) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.settings[id].GroupSettings, c.timing(id)
}

// ConfiguredGroups returns the groups that have their own settings, sorted by name.
func (c *Coordinator) ConfiguredGroups() []string {
	c.mu.Lock()
	ids := slices.Collect(maps.Keys(c.settings))
	c.mu.Unlock()
	slices.Sort(ids)
	return ids
}

// ConfigureGroup validates the settings that edit leaves, and stores them unless validateOnly is set.
func (c *Coordinator) ConfigureGroup(id string, validateOnly bool, edit func(*GroupSettings) *kafka.Error) *kafka.Error {
	c.mu.Lock()
	defer c.mu.Unlock()
	s, known := c.settings[id]
	e := edit(&s.GroupSettings)
	if e == nil {
		e = s.check(&c.hub.limits)
	}
	switch {
	case !validID(id):
		return kafka.Errorf(kafka.InvalidRequest, "a group name must be UTF-8 and not empty")
	case e != nil || validateOnly:
		return e
	case s.GroupSettings == GroupSettings{}:
		c.forget(s.record)
		delete(c.settings, id)
	case !known && len(c.settings) >= maxConfiguredGroups:
		return kafka.Errorf(kafka.PolicyViolation, "%d groups have settings already; delete those of unused groups", maxConfiguredGroups)
	default:
		stored, failure := c.state.Update(encodeRecord(record{Kind: kindSettings, Group: id, Settings: &s.GroupSettings}), s.record)
		if failure != nil {
			return errGroupNotStored
		}
		c.settings[id] = storedSettings{s.GroupSettings, stored}
	}
	return nil
}

func (s GroupSettings) check(l *Limits) *kafka.Error {
	const minInterval = 100 * time.Millisecond
	session := s.or(l).SessionTimeout
	switch {
	case s.SessionTimeout != 0 && (session < l.MinSessionTimeout || session > l.MaxSessionTimeout):
		return kafka.Errorf(kafka.InvalidConfig, "consumer.session.timeout.ms must be between %d and %d",
			l.MinSessionTimeout.Milliseconds(), l.MaxSessionTimeout.Milliseconds())
	case s.HeartbeatInterval != 0 && (s.HeartbeatInterval < minInterval || s.HeartbeatInterval > session/2):
		return kafka.Errorf(kafka.InvalidConfig, "consumer.heartbeat.interval.ms must be between %d and %d, which is half of the session timeout",
			minInterval.Milliseconds(), session.Milliseconds()/2)
	}
	return nil
}
