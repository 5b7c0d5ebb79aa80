package kafka

import (
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/internal/acl"
	wire "github.com/firemq/firemq/internal/frames/kafka"
	"github.com/firemq/firemq/internal/kafkaquota"
)

// This file has the requests that manage client quotas, and throttle.go applies them.

// ipEntity is the type of entity that Kafka has besides kafkaquota.Types.
const ipEntity = "ip"

func (s *Session) describeQuotas(r *kmsg.DescribeClientQuotasRequest) {
	// Clients take a null list for an error.
	result := &kmsg.DescribeClientQuotasResponse{Entries: []kmsg.DescribeClientQuotasResponseEntry{}}
	e := s.checkCluster(acl.DescribeConfigs, anyTag, "describe quotas")
	if e == nil {
		e = checkQuotaFilter(r.Components)
	}
	if e != nil {
		result.ErrorCode, result.ErrorMessage = e.Fields()
		s.respond(result)
		return
	}
	user := s.conn.User()
	seesOthers := s.mayOnCluster(acl.DescribeConfigs, monitoringTag)
	s.offload(func() {
		for _, q := range s.quotas.List() {
			owner := q.Entity[0].Name
			if (seesOthers || owner == "" || owner == user) && matchesQuotaFilter(r, q.Entity) {
				result.Entries = append(result.Entries, describeQuota(q))
			}
		}
	}, func() { s.respondBuilt(len(result.Entries), result, s.awaitCatalog) })
}

func checkQuotaFilter(components []kmsg.DescribeClientQuotasRequestComponent) *wire.Error {
	seen := map[string]bool{}
	for _, c := range components {
		switch {
		case c.EntityType == "" || seen[c.EntityType]:
			return wire.Errorf(wire.InvalidRequest, "the filter has an empty or repeated entity type; name each type once")
		case c.EntityType == ipEntity && len(components) > 1:
			return wire.Errorf(wire.InvalidRequest, "the filter combines ip with another entity type; send separate requests")
		case c.EntityType != ipEntity && !slices.Contains(kafkaquota.Types[:], c.EntityType):
			return wire.Errorf(wire.UnsupportedVersion, "unknown entity type %.100q; use user or client-id", c.EntityType)
		case c.MatchType < kmsg.QuotasMatchTypeExact || c.MatchType > kmsg.QuotasMatchTypeAny,
			(c.MatchType == kmsg.QuotasMatchTypeExact) != (c.Match != nil):
			return wire.Errorf(wire.InvalidRequest, "the filter must have match type 0 with a name, or type 1 or 2 without one")
		}
		seen[c.EntityType] = true
	}
	return nil
}

func matchesQuotaFilter(r *kmsg.DescribeClientQuotasRequest, rest kafkaquota.Entity) bool {
	for _, c := range r.Components {
		i := slices.Index(kafkaquota.Types[:], c.EntityType)
		switch {
		case i < 0 || !rest[i].Present,
			c.MatchType == kmsg.QuotasMatchTypeDefault && rest[i].Name != "",
			c.MatchType == kmsg.QuotasMatchTypeExact && (*c.Match == "" || rest[i].Name != *c.Match):
			return false
		}
		rest[i] = kafkaquota.Part{}
	}
	return !r.Strict || rest == kafkaquota.Entity{}
}

func describeQuota(q kafkaquota.Quota) (entry kmsg.DescribeClientQuotasResponseEntry) {
	for i, part := range q.Entity {
		described := kmsg.DescribeClientQuotasResponseEntryEntity{Type: kafkaquota.Types[i]}
		if part.Name != "" {
			described.Name = &part.Name
		}
		if part.Present {
			entry.Entity = append(entry.Entity, described)
		}
	}
	for i, value := range q.Values {
		if value > 0 {
			entry.Values = append(entry.Values, kmsg.DescribeClientQuotasResponseEntryValue{Key: kafkaquota.Keys[i], Value: value})
		}
	}
	return entry
}

// alterQuotas applies each entry as a whole or not at all. The first quota waits for the disk.
func (s *Session) alterQuotas(r *kmsg.AlterClientQuotasRequest) {
	denied := s.checkCluster(acl.AlterConfigs, administratorTag, "alter quotas")
	result := new(kmsg.AlterClientQuotasResponse)
	items := len(r.Entries)
	s.offload(func() {
		seen := map[kafkaquota.Entity]bool{}
		for i, entry := range r.Entries {
			e := denied
			if e == nil {
				e = s.alterQuota(&entry, r.ValidateOnly, seen)
			}
			var altered kmsg.AlterClientQuotasResponseEntry
			altered.ErrorCode, altered.ErrorMessage = explain(e, i)
			for _, part := range entry.Entity {
				altered.Entity = append(altered.Entity, kmsg.AlterClientQuotasResponseEntryEntity{Type: part.Type, Name: part.Name})
			}
			items += len(entry.Entity)
			result.Entries = append(result.Entries, altered)
		}
	}, func() { s.respondBuilt(items, result, s.awaitCatalog) })
}

// alterQuota reads only immutable fields of the session.
func (s *Session) alterQuota(entry *kmsg.AlterClientQuotasRequestEntry, validateOnly bool, seen map[kafkaquota.Entity]bool) *wire.Error {
	entity, err := quotaEntity(entry.Entity)
	if err != nil {
		return invalidRequest(err)
	}
	if seen[entity] {
		return errRepeated
	}
	seen[entity] = true
	var values kafkaquota.Values
	if err := applyQuotaOps(entry.Ops, &values); err != nil {
		return invalidRequest(err)
	}
	if validateOnly {
		return nil
	}
	err = s.conn.State().AlterKafkaQuota(entity, func(v *kafkaquota.Values) {
		_ = applyQuotaOps(entry.Ops, v) // they are valid
		values = *v
	})
	if err != nil {
		return invalidRequest(err)
	}
	s.b.Audit(s.conn.User(), s.peer.Info.Remote, "quota.alter", "vhost", s.conn.VHost(), "entity", entity.String(), "quotas", values.String())
	return nil
}

func quotaEntity(parts []kmsg.AlterClientQuotasRequestEntryEntity) (e kafkaquota.Entity, err error) {
	for _, part := range parts {
		i := slices.Index(kafkaquota.Types[:], part.Type)
		switch {
		case i < 0:
			return e, fmt.Errorf("FireMQ does not support quotas for the entity type %.100q; use user or client-id", part.Type)
		case e[i].Present:
			return e, fmt.Errorf("the entity has the type %s twice; name it once", part.Type)
		case part.Name == nil:
		case *part.Name == "":
			return e, errors.New("the entity has an empty name; give a name, or select the default")
		default:
			e[i].Name = *part.Name
		}
		e[i].Present = true
	}
	return e, e.Check()
}

func applyQuotaOps(ops []kmsg.AlterClientQuotasRequestEntryOp, v *kafkaquota.Values) (err error) {
	seen := map[string]bool{}
	for _, op := range ops {
		switch {
		case seen[op.Key]:
			err = fmt.Errorf("the request changes %s twice; name it once", op.Key)
		case op.Remove:
			err = v.Remove(op.Key)
		default:
			err = v.Set(op.Key, op.Value)
		}
		if err != nil {
			return err
		}
		seen[op.Key] = true
	}
	return nil
}
