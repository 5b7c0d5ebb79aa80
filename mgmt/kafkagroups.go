package mgmt

import (
	"strings"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/mgmt/internal/jsonview"
	"github.com/firemq/firemq/mgmt/internal/stats"
	"github.com/firemq/firemq/session/kafka"
)

// kafkaHub returns nil if the server's broker has been replaced.
func (s *Server) kafkaHub() *kafka.Hub {
	if s.opt.KafkaHub == nil {
		return nil
	}
	return s.opt.KafkaHub(s.opt.Broker)
}

// withKafkaGroups passes respond the groups that the request selects and the user may see. Their rows
// need further permission checks, so the groups are valid only during that call.
func (r *request) withKafkaGroups(input input[ops.KafkaGroupQuery], respond func([]stats.KafkaGroup) error) error {
	hub := r.s.kafkaHub()
	if hub == nil {
		return r.unavailable(errLeaderChanged.Error())
	}
	in, err := input.decode()
	if err != nil {
		return err
	}
	var groups []stats.KafkaGroup
	name, stream, onlyTopic := r.vars["name"], in.Stream, in.Topic
	for _, vhost := range r.visible() {
		v := r.kafkaViewer(vhost)
		if v == nil {
			continue
		}
		defer v.close()
		wantGroup := func(id string) bool { return (name == "" || id == name) && v.seesGroup(id) }
		wantPartition := func(topic, queue string, foreign bool) bool {
			selected := (stream == "" || queue == stream) && (onlyTopic == "" || topic == onlyTopic)
			return selected && v.seesPartition(topic, queue, foreign)
		}
		for _, g := range stats.KafkaGroups(r.s.opt.Broker, hub, vhost, wantGroup, wantPartition) {
			if g.PartitionCount > 0 || stream == "" && onlyTopic == "" {
				groups = append(groups, g)
			}
		}
	}
	return respond(groups)
}

// includeKafkaGroups adds the groups to a stream's consumers and lag, and returns their members. It
// reads a vhost's groups once per request.
func (r *request) includeKafkaGroups(q *broker.Queue, c *broker.QueueCounts) (members int) {
	if c.Stream == nil {
		return 0
	}
	positions, known := r.groupPositions[q.VHost()]
	if !known {
		positions = r.s.groupPositions.Of(r.s.opt.Broker, r.s.kafkaHub(), q.VHost())
		if r.groupPositions == nil {
			r.groupPositions = map[string]stats.GroupPositions{}
		}
		r.groupPositions[q.VHost()] = positions
	}
	p := positions[q.Stream().ID()]
	if p == nil {
		return 0
	}
	c.Consumers += p.Members
	c.Stream.MaxLag = max(c.Stream.MaxLag, p.Lag(&c.Stream.StreamStats))
	return p.Members
}

// viewKafkaGroup builds the rows of a group only if the response has them.
func viewKafkaGroup(g *stats.KafkaGroup, need jsonview.Parts) api.KafkaGroup {
	if need&jsonview.PartPartitions == 0 {
		return g.KafkaGroup
	}
	return g.WithPartitions()
}

// listKafkaGroups has pages only with ?paginate=true; see pagedOnRequest.
func listKafkaGroups(r *request, input input[ops.KafkaGroupQuery]) error {
	return r.withKafkaGroups(input, func(groups []stats.KafkaGroup) error {
		if r.common.Paginate {
			return list(r, groups, func(g *stats.KafkaGroup) string { return g.Name }, viewKafkaGroup,
				func(g *stats.KafkaGroup) string { return strings.Join(g.Topics, " ") })
		}
		if field := r.common.Sort; field != "" {
			groups = jsonview.SortBy(groups, field, r.common.SortReverse.Text() == "true", len(groups), viewKafkaGroup)
		}
		columns := jsonview.ParseColumns(r.common.Columns)
		need := jsonview.PartsOf[api.KafkaGroup](columns)
		return r.items(jsonview.EncodeList(nil, groups, func(g *stats.KafkaGroup) api.KafkaGroup { return viewKafkaGroup(g, need) }, columns))
	})
}

func getKafkaGroup(r *request, input input[ops.KafkaGroupQuery]) error {
	return r.withKafkaGroups(input, func(groups []stats.KafkaGroup) error {
		if len(groups) == 0 {
			return missing(ops.GroupNotFound)
		}
		return r.ok(groups[0].WithPartitions())
	})
}
