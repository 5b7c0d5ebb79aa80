package kafka

import (
	"cmp"
	"slices"
	"strconv"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/policy"
	wire "github.com/firemq/firemq/internal/frames/kafka"
)

// The settings of tiered storage stay in the arguments where earlier releases stored them, and
// policy.StreamOffloading reads them there. A stream's x-local-retention arguments are their defaults.
const (
	remoteStorage   = "remote.storage.enable"
	copyDisable     = "remote.log.copy.disable"
	deleteOnDisable = "remote.log.delete.on.disable"
	localBytes      = "local.retention.bytes"
	localMillis     = "local.retention.ms"
)

// likeRetention is the local limit that equals the limit of the whole topic.
const likeRetention = -2

func hasOffloaded(q *broker.Queue) bool { return q != nil && q.Stream().OffloadedEnd() > 0 }

// tieredValue returns the value in effect of a setting of tiered storage, or "" if the stored one applies.
// A topic that no longer offloads but has offloaded records is what Kafka calls read-only remote storage.
func (s *Session) tieredValue(t topicSettings, c *setting) string {
	if !slices.Contains([]string{remoteStorage, copyDisable, localBytes, localMillis}, c.name) {
		return ""
	}
	o := t.stream.Offloading(nil)
	active := o.Enabled && policy.OffloadingObstacle(s.b.HasBucket(), s.compacts(t)) == nil
	switch {
	case c.name == remoteStorage:
		return strconv.FormatBool(active || t.offloaded)
	case c.name == copyDisable:
		return strconv.FormatBool(o.Suspended || !active && t.offloaded)
	case c.name == localBytes && o.Bytes >= 0:
		return strconv.FormatInt(o.Bytes, 10)
	case c.name == localMillis && o.Age >= 0:
		return strconv.FormatInt(o.Age, 10)
	}
	return ""
}

var (
	errOperatorOffloads = wire.Errorf(wire.InvalidConfig,
		"cannot stop offloading, because an operator policy sets a local retention for the topic; change that policy")
	errKeepsRemoteData = wire.Errorf(wire.InvalidConfig,
		"cannot disable remote storage without deleting remote data; set %[1]s=true,%[2]s=true and local.retention.*=-2 to keep it, "+
			"or %[1]s=false,%[3]s=true to delete it",
		remoteStorage, copyDisable, deleteOnDisable)
)

// planTiering applies Kafka's rules, each only to a request that changes one of its settings. A policy or
// the removal of the bucket can break them later, and must not block other changes.
func (p *configPlan) planTiering() *wire.Error {
	before, _ := p.s.valueOf(p.current, findSetting(remoteStorage))
	wanted, changed := p.values[remoteStorage]
	after := policy.Offloading{Enabled: wanted == "true", Suspended: p.values[copyDisable] == "true"}
	if p.current.stream != nil {
		after = p.current.stream.Offloading(p.arguments)
	}
	switch {
	case before == "false" && wanted != "true":
		return nil
	case wanted == "false" && after.Enabled, p.values[copyDisable] == "true" && !after.Suspended:
		return errOperatorOffloads
	case after.Enabled:
		return cmp.Or(p.checkObstacles(before == "true"), p.checkLocalLimit(localBytes, "retention.bytes", after.Suspended),
			p.checkLocalLimit(localMillis, retentionMillis, after.Suspended))
	}
	stored, _ := p.s.storedValue(p.current.stream, findSetting(remoteStorage))
	// A topic that has only inherited the setting can opt out while that deletes nothing.
	p.deleteOffloaded = changed && stored == "true" || wanted == "false" && p.current.offloaded
	if !p.deleteOffloaded && p.current.offloaded {
		return p.checkObstacles(true)
	}
	if p.deleteOffloaded && p.result(deleteOnDisable) != "true" {
		return errKeepsRemoteData
	}
	return nil
}

func (p *configPlan) changes(names ...string) bool {
	return slices.ContainsFunc(names, func(name string) bool {
		_, changed := p.values[name]
		return changed
	})
}

func (p *configPlan) checkObstacles(wasEnabled bool) *wire.Error {
	err := policy.OffloadingObstacle(wasEnabled || p.s.b.HasBucket(), p.result(cleanupPolicy) != "delete")
	if err != nil && p.changes(remoteStorage, cleanupPolicy) {
		return wire.Errorf(wire.InvalidConfig, "the topic cannot have %s=true: %v", remoteStorage, err)
	}
	return nil
}

// checkLocalLimit compares the topic's own local limit with the limit of the whole topic.
func (p *configPlan) checkLocalLimit(local, total string, suspended bool) *wire.Error {
	_, own := p.s.valueOf(p.current, findSetting(local))
	affected := p.changes(local) || own && p.changes(total, remoteStorage, copyDisable)
	switch limit, most := p.number(local), p.number(total); {
	case !affected || limit == likeRetention || limit == most:
	case most >= 0 && (limit < 0 || limit > most):
		return wire.Errorf(wire.InvalidConfig, "%s of %d keeps more than %s of %d; lower it, or set it to -2", local, limit, total, most)
	case suspended:
		return wire.Errorf(wire.InvalidConfig, "%s has no effect with %s=true; set it to -2 or to the value of %s", local, copyDisable, total)
	}
	return nil
}

// deleteOffloaded follows the change of the settings, which ends offloading. After a crash in between, the
// topic still reports remote storage, and the same request completes the deletion.
func (s *Session) deleteOffloaded(t *broker.KafkaTopic) *wire.Error {
	for _, q := range t.Online() {
		end := q.Stream().OffloadedEnd()
		if end == 0 {
			continue
		}
		s.conn.Charge(recordCost)
		if _, e := s.conn.TrimStream(q, end); e != nil {
			return s.topicError(e)
		}
	}
	return nil
}
