package migrate

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/firemq/firemq/broker/definitions"
	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/jsonobject"
	"github.com/firemq/firemq/internal/moves"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/internal/queuekey"
	"github.com/firemq/firemq/mgmt/api"
)

// sourceQueue is an item of the source's list of queues.
type sourceQueue struct {
	VHost, Name, Type  string
	Durable, Exclusive bool
	AutoDelete         bool `json:"auto_delete"`
	Arguments          any  // an object, which RabbitMQ can write as [] if it is empty
}

// sourceSettings are those of a queue on the source.
type sourceSettings struct {
	policy.Settings                // with its policies
	arguments       map[string]any // its type, and those that decide whether it keeps a message
	ownTTL          int64          // of the argument, which unlike a policy covers every message
}

type policyScope struct {
	vhost    string
	operator bool
}

// readPolicies lets the command match them itself. RabbitMQ shows a queue's effective policy only
// with its statistics, which can be late or disabled.
func (s *migrationSource) readPolicies(ctx context.Context, vhost string) error {
	s.policies = map[policyScope][]*policy.Policy{}
	for operator, list := range map[bool]ops.Call{
		false: listIn(vhost, &ops.ListPolicies, &ops.ListVHostPolicies, ops.None{}),
		true:  listIn(vhost, &ops.ListOperatorPolicies, &ops.ListVHostOperatorPolicies, ops.None{}),
	} {
		var all []jsonobject.Object
		err := s.get(ctx, list, &all)
		if err != nil {
			return err
		}
		for _, object := range all {
			if !s.overview.isFireMQ() {
				object["firemq_semantics"] = "rabbitmq"
			}
			name := fmt.Sprint(object["name"])
			p, err := definitions.ParsePolicy(name, object, operator)
			if err != nil {
				return fmt.Errorf("read the source's policy %q: %w; correct or delete it", name, err)
			}
			scope := policyScope{fmt.Sprint(object["vhost"]), operator}
			s.policies[scope] = append(s.policies[scope], p)
		}
	}
	return nil
}

func (s *migrationSource) settingsOf(q sourceQueue) (sourceSettings, error) {
	arguments := map[string]any{"x-queue-type": "classic"}
	if q.Type == "quorum" {
		arguments["x-queue-type"] = q.Type
	}
	declared, _ := q.Arguments.(map[string]any)
	for name, value := range declared {
		if queuekey.OfArgument(name).Loss { // FireMQ need not accept a source's other arguments
			arguments[name] = value
		}
	}
	args, err := table.FromMap(arguments)
	if err != nil {
		return sourceSettings{}, err
	}
	own, invalid := policy.Parse(args, policy.Properties{Durable: true}, "the source's queue")
	if invalid != nil {
		return sourceSettings{}, invalid
	}
	target := policy.Target(own.Type)
	user, userErr := policy.Select(s.policies[policyScope{q.VHost, false}], target, q.Name, s.overview.isFireMQ())
	operator, operatorErr := policy.Select(s.policies[policyScope{q.VHost, true}], target, q.Name, s.overview.isFireMQ())
	if s.overview.isFireMQ() {
		addWorkQueueKeys(&own, declared)
	}
	settings := sourceSettings{own.With(policy.Effective(user, operator)), arguments, own.Config.MessageTTL}
	return settings, errors.Join(userErr, operatorErr)
}

// addWorkQueueKeys skips invalid arguments, which an earlier release has stored without using them.
func addWorkQueueKeys(own *policy.Settings, declared map[string]any) {
	keys := maps.Clone(declared)
	maps.DeleteFunc(keys, func(name string, _ any) bool { return queuekey.OfArgument(name).Feature != queuekey.WorkQueue })
	args, _ := table.FromMap(keys)
	if parsed, invalid := policy.Parse(args, policy.Properties{Durable: true}, ""); invalid == nil {
		own.Limits, own.GroupBy = parsed.Limits, parsed.GroupBy
	}
}

// queueStatistics can be seconds old on RabbitMQ.
type queueStatistics struct {
	Ready      int    `json:"messages_ready"`
	ReadyBytes *int64 `json:"message_bytes_ready"` // nil until RabbitMQ has statistics
	Counters   struct {
		Get      int
		GetNoAck int `json:"get_no_ack"`

		Publish        int
		PublishDetails struct {
			Samples []struct{ Sample int } // the newest first, if they were requested
		} `json:"publish_details"`
	} `json:"message_stats"`
}

func (s *migrationSource) statistics(ctx context.Context, q *migratedQueue) (stats queueStatistics, err error) {
	err = s.get(ctx, ops.GetQueue.At(q.VHost, q.Name), &stats)
	return stats, err
}

func (s queueStatistics) gets() int { return s.Counters.Get + s.Counters.GetNoAck }

// bytesOf returns at least the size of the q.left ready messages, or moves.None.
func (s *migrationSource) bytesOf(ctx context.Context, q *migratedQueue) (int64, error) {
	stats, err := s.statistics(ctx, q)
	switch {
	case stats.ReadyBytes != nil && stats.Ready >= q.left:
		return *stats.ReadyBytes, err
	case s.overview.NoStatistics:
		return q.settings.Config.MaxBytes, err
	}
	return moves.None, err
}

// expiresWithin reports whether the source shows that the first messages of a queue expire within
// ttl ms. RabbitMQ shows no message without delivering it.
func (s *migrationSource) expiresWithin(ctx context.Context, q *migratedQueue, ttl int64) bool {
	if !s.overview.isFireMQ() {
		return false
	}
	var page struct{ Messages []api.Browsed }
	err := s.get(ctx, ops.BrowseQueue.With(ops.BrowseQuery{Count: 100, Truncate: new(0)}, q.VHost, q.Name), &page)
	latest := time.Now().UnixMilli() + ttl
	outlives := func(m api.Browsed) bool { return m.ExpiresAt == 0 || m.ExpiresAt > latest }
	return err == nil && !slices.ContainsFunc(page.Messages, outlives)
}
