package kafka

import (
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/firemq/firemq/internal/acl"
	wire "github.com/firemq/firemq/internal/frames/kafka"
	"github.com/firemq/firemq/session/kafka/internal/kafkagroup"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// groupFields returns the settings of a group by Kafka's names.
func groupFields(g *kafkagroup.GroupSettings) map[string]*time.Duration {
	return map[string]*time.Duration{"consumer.session.timeout.ms": &g.SessionTimeout, "consumer.heartbeat.interval.ms": &g.HeartbeatInterval}
}

// durationConfig returns a setting whose value counts a unit. Clients parse it as a 32-bit number.
func durationConfig(name string, d, unit time.Duration) config {
	return newConfig(name, strconv.FormatInt(min(int64(d/unit), math.MaxInt32), 10), kmsg.ConfigTypeInt)
}

// coordinatorConfigs returns the broker's settings for groups and transactions.
func (s *Session) coordinatorConfigs() []config {
	l := s.hub.Limits()
	return []config{
		durationConfig("group.consumer.heartbeat.interval.ms", l.HeartbeatInterval, time.Millisecond),
		durationConfig("group.consumer.session.timeout.ms", l.SessionTimeout, time.Millisecond),
		durationConfig("group.max.session.timeout.ms", l.MaxSessionTimeout, time.Millisecond),
		durationConfig("group.min.session.timeout.ms", l.MinSessionTimeout, time.Millisecond),
		durationConfig("offsets.retention.minutes", l.OffsetExpiry, time.Minute),
		durationConfig("transaction.max.timeout.ms", l.MaxTransactionTimeout, time.Millisecond),
		durationConfig("transactional.id.expiration.ms", l.TransactionalIDExpiry, time.Millisecond),
	}
}

func (s *Session) groupConfigs(id string) (list []config, _ *wire.Error) {
	if e := s.checkID(groupID, id, acl.DescribeConfigs); e != nil {
		return nil, s.refused(e)
	}
	own, effective := s.groups.GroupSettings(id)
	values := groupFields(&effective)
	for _, name := range slices.Sorted(maps.Keys(values)) {
		c := durationConfig(name, *values[name], time.Millisecond)
		if *groupFields(&own)[name] != 0 {
			c.IsDefault, c.Source = false, kmsg.ConfigSourceGroupConfig
		}
		list = append(list, c)
	}
	return list, nil
}

// alterGroup applies all changes or none.
func (s *Session) alterGroup(a *alteration, validateOnly bool) *wire.Error {
	if e := s.checkID(groupID, a.name, acl.AlterConfigs); e != nil {
		return s.refused(e)
	}
	if err := s.b.CheckKafka4(); err != nil {
		return wire.Errorf(wire.InvalidConfig, "cannot configure group '%s': %v", a.name, err)
	}
	e := s.groups.ConfigureGroup(a.name, validateOnly, a.editGroup)
	if e == nil && !validateOnly {
		s.b.Audit(s.conn.User(), s.peer.Info.Remote, "group.alter", "vhost", s.conn.VHost(), "group", a.name)
	}
	return e
}

func (a *alteration) editGroup(g *kafkagroup.GroupSettings) *wire.Error {
	if a.replace {
		*g = kafkagroup.GroupSettings{}
	}
	for _, c := range a.changes {
		field := groupFields(g)[c.name]
		if field == nil {
			return wire.Errorf(wire.InvalidConfig, "unknown group setting %.64q; use consumer.session.timeout.ms or consumer.heartbeat.interval.ms", c.name)
		}
		if c.op == kmsg.IncrementalAlterConfigOpDelete || c.value == nil {
			*field = 0
			continue
		}
		ms, err := strconv.ParseInt(strings.TrimSpace(*c.value), 10, 32)
		if err != nil || ms <= 0 || c.op != kmsg.IncrementalAlterConfigOpSet {
			return wire.Errorf(wire.InvalidConfig, "invalid value %.64q for %s: set it to a positive integer", *c.value, c.name)
		}
		*field = time.Duration(ms) * time.Millisecond
	}
	return nil
}

// awaitSettings makes a response wait for the changes of topics and groups.
func (s *Session) awaitSettings() {
	s.conn.AwaitTopology()
	s.conn.AwaitState()
}
