package mgmt

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/valyala/fasthttp"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/acl"
	wire "github.com/firemq/firemq/internal/frames/kafka"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/mgmt/internal/jsonview"
	"github.com/firemq/firemq/session/kafka"
)

// These actions need the same permissions as DeleteGroups and OffsetCommit in the Kafka protocol.

func deleteKafkaGroup(r *request) error {
	err := r.changeKafkaState(acl.Delete, acl.Group, func(_ *broker.Conn, groups *kafka.Coordinator) error {
		return r.groupFailure(groups.Delete(r.vars["name"]))
	})
	if err != nil {
		return err
	}
	return r.done(false)
}

// resetKafkaOffsets responds with the old and new offsets, so that a mistake can be undone.
func resetKafkaOffsets(r *request, input input[ops.OffsetReset]) error {
	var resets []api.KafkaReset
	err := r.changeKafkaState(acl.Read, acl.Group, func(c *broker.Conn, groups *kafka.Coordinator) error {
		// A reset of nothing checks the group, before a search by time reads the disk.
		err := r.groupFailure(groups.Reset(r.vars["name"], nil))
		if err != nil {
			return err
		}
		in, err := input.decode()
		if err != nil {
			return err
		}
		committed := groups.Offsets(r.vars["name"])
		offsets, err := r.requestedOffsets(c, in, committed)
		if err != nil {
			return err
		}
		resets = describeResets(committed, offsets)
		if in.DryRun {
			return nil
		}
		return r.groupFailure(groups.Reset(r.vars["name"], offsets))
	})
	if err != nil {
		return err
	}
	r.put(fasthttp.StatusOK, jsonview.Encode(nil, resets, jsonview.ParseColumns("")))
	return nil
}

func describeResets(committed, requested []kafka.GroupOffset) (resets []api.KafkaReset) {
	old := map[kafka.GroupPartition]*int64{}
	for _, o := range committed {
		old[o.Partition] = new(o.Next)
	}
	for _, o := range requested {
		resets = append(resets, api.KafkaReset{Topic: o.Topic, Partition: o.Index, Old: old[o.Partition], New: o.Next})
	}
	return resets
}

// changeKafkaState checks an operation on the name in the path, runs change, and waits until it is durable.
func (r *request) changeKafkaState(op acl.Operation, resource acl.Resource, change func(*broker.Conn, *kafka.Coordinator) error) error {
	hub := r.s.kafkaHub()
	if hub == nil {
		return r.unavailable(errLeaderChanged.Error())
	}
	var state *broker.State
	err := r.act(func(c *broker.Conn) error {
		if e := c.Rights().Admit(r.s.kafkaRequest(op, resource, r.vars["name"])); e != nil {
			return refusal(e)
		}
		state = new(c.State())
		return change(c, hub.Coordinator(r.vars["vhost"], *state))
	})
	if state == nil || !isFinal(err) {
		return err
	}
	select {
	case <-state.Settled():
	case <-r.s.ctx.Done(): // carryOut reports that the change may be lost
	}
	return err
}

// groupFailure converts a Kafka error code, which may be 0.
func (r *request) groupFailure(code int16) error {
	switch code {
	case 0:
		return nil
	case wire.GroupIDNotFound:
		return notFound(ops.GroupNotFound, fmt.Sprintf("no Kafka group '%s' in vhost '%s'", r.vars["name"], r.vars["vhost"]))
	case wire.NonEmptyGroup:
		return failed(ops.GroupNotEmpty, fasthttp.StatusConflict, "conflict", fmt.Sprintf("Kafka group '%s' has members; stop its consumers first", r.vars["name"]))
	}
	return r.unavailable("cannot store all offsets of the group; see the broker's log, then repeat the request")
}

// requestedOffsets returns the new offset of each partition that the body selects.
func (r *request) requestedOffsets(c *broker.Conn, in *ops.OffsetReset, committed []kafka.GroupOffset) ([]kafka.GroupOffset, error) {
	seek, err := parseOffsetTarget(in.To.String(), r.s.ctx.Done())
	if err != nil {
		return nil, err
	}
	topics := committedTopics(committed)
	if in.Topic != nil {
		topics = []string{*in.Topic}
	}
	offsets, err := r.partitionsOf(c, topics, in.Partition)
	if err != nil {
		return nil, err
	}
	for i := range offsets {
		offsets[i].Next, err = seek(offsets[i].Stream)
		if err != nil && offsets[i].Stream.Stream().OffloadedEnd() > 0 && !r.seesAll() { // the error can name the bucket
			return nil, r.unavailable("cannot search the offloaded records by time; retry, or see the health report")
		}
		if err != nil {
			return nil, err
		}
	}
	return offsets, nil
}

func committedTopics(sorted []kafka.GroupOffset) (topics []string) {
	for _, o := range sorted {
		topics = append(topics, o.Topic)
	}
	return slices.Compact(topics)
}

// partitionsOf lists the online partitions of topics, or only the one that the body names. The user
// must be able to read them all.
func (r *request) partitionsOf(c *broker.Conn, topics []string, only *int) (found []kafka.GroupOffset, err error) {
	single := only != nil
	if single && len(topics) > 1 {
		return nil, badRequest("the group reads several topics; name the topic of the partition")
	}
	for _, name := range topics {
		// This precedes every error that reveals whether the topic exists.
		if e := c.Rights().Admit(r.s.kafkaRequest(acl.Read, acl.Topic, name)); e != nil {
			return nil, refusal(e)
		}
		t := c.KafkaTopic(name)
		if t == nil {
			return nil, badRequest(fmt.Sprintf("no Kafka topic '%s' in vhost '%s'", name, r.vars["vhost"])).as(ops.TopicNotFound)
		}
		if single && (*only < 0 || *only >= len(t.Partitions)) {
			return nil, badRequest(fmt.Sprintf("topic '%s' has only the partitions 0 to %d", name, len(t.Partitions)-1)).as(ops.PartitionNotFound)
		}
		for i, stream := range t.Partitions {
			if stream == nil || single && i != *only {
				continue
			}
			if e := c.Rights().AdmitPartition(acl.Read, stream.Name(), t.Foreign(i)); e != nil {
				return nil, refusal(e)
			}
			found = append(found, kafka.GroupOffset{Partition: kafka.GroupPartition{Topic: name, Index: int32(i)}, Stream: stream})
		}
	}
	if len(found) == 0 {
		return nil, badRequest("no partition to reset: the group has no committed offset, or the partition is offline")
	}
	return found, nil
}

// parseOffsetTarget returns a function that finds the target in a partition. A target outside the
// stored records becomes the nearest end, so that no consumer falls back to auto.offset.reset.
func parseOffsetTarget(to string, quit <-chan struct{}) (func(*broker.Queue) (int64, error), error) {
	offset, numberErr := strconv.ParseUint(to, 10, 63)
	at, timeErr := time.Parse(time.RFC3339, to)
	if to != "earliest" && to != "latest" && numberErr != nil && timeErr != nil {
		return nil, badRequest(`the target of a reset must be earliest, latest, an offset or a time such as 2026-01-31T12:00:00Z`)
	}
	return func(q *broker.Queue) (int64, error) {
		first, next := q.Stream().Range()
		switch {
		case to == "earliest":
			return int64(first), nil
		case to == "latest":
			return int64(next), nil
		case numberErr == nil:
			return int64(min(max(offset, first), next)), nil
		}
		found, _, err := q.Stream().FindRecord(max(at.UnixMilli(), 0), false, quit)
		if found < 0 {
			found = int64(next)
		}
		return found, err
	}, nil
}
