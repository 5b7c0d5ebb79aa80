package kafka

import (
	"cmp"
	"regexp"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/acl"
	wire "github.com/firemq/firemq/internal/frames/kafka"
	"github.com/firemq/firemq/session/kafka/internal/kafkagroup"
)

// This file has the requests of kafka-transactions.sh.

// transactionStates includes those that only Kafka passes through, so that filters may name them.
var transactionStates = []string{
	kafkagroup.Empty, kafkagroup.Ongoing, kafkagroup.Committed, kafkagroup.Aborted,
	"PrepareCommit", "PrepareAbort", "PrepareEpochFence", kafkagroup.Dead,
}

func (s *Session) listTransactions(r *kmsg.ListTransactionsRequest) {
	result := new(kmsg.ListTransactionsResponse)
	if !s.view().coordinates { // clients ask every broker
		s.respond(result)
		return
	}
	var all []kafkagroup.Transaction
	states, producers := map[string]bool{}, map[int64]bool{}
	s.offload(func() {
		all, result.ErrorCode = matchTransactions(s.groups.Transactions(false), r.TransactionalIDPattern)
		for _, state := range distinct(r.StateFilters, itself) {
			states[state] = true
			if !slices.Contains(transactionStates, state) {
				result.UnknownStateFilters = append(result.UnknownStateFilters, state)
			}
		}
		for _, id := range r.ProducerIDFilters {
			producers[id] = true
		}
	}, func() {
		now := s.b.Now()
		walk(s, all, 2*lookupCost, func(t *kafkagroup.Transaction) {
			switch {
			case len(states) > 0 && !states[t.State]:
			case len(producers) > 0 && !producers[t.Producer.ID]:
			case r.DurationFilterMillis >= 0 && now-t.Started <= r.DurationFilterMillis:
			case s.checkTransactionalID(t.ID, acl.Describe) == nil:
				result.TransactionStates = append(result.TransactionStates, kmsg.ListTransactionsResponseTransactionState{
					TransactionalID: t.ID, ProducerID: t.Producer.ID, TransactionState: t.State,
				})
			}
		}, func() { s.respondBuilt(len(result.TransactionStates), result, s.awaitOffsets) })
	})
}

// matchTransactions keeps the transactions whose whole ID matches the pattern, if there is one.
func matchTransactions(all []kafkagroup.Transaction, pattern *string) (_ []kafkagroup.Transaction, code int16) {
	if pattern == nil || *pattern == "" {
		return all, 0
	}
	if len(*pattern) > maxPattern {
		return nil, wire.InvalidRegularExpression
	}
	compiled, err := regexp.Compile(*pattern)
	if err != nil {
		return nil, wire.InvalidRegularExpression
	}
	compiled.Longest()
	return slices.DeleteFunc(all, func(t kafkagroup.Transaction) bool { return compiled.FindString(t.ID) != t.ID }), 0
}

func (s *Session) describeTransactions(r *kmsg.DescribeTransactionsRequest) {
	result, items := new(kmsg.DescribeTransactionsResponse), 0
	var described *kmsg.DescribeTransactionsResponseTransactionState
	enter := func(id *string) []kafkagroup.TransactionPartition {
		result.TransactionStates = append(result.TransactionStates, kmsg.DescribeTransactionsResponseTransactionState{TransactionalID: *id})
		described = &result.TransactionStates[len(result.TransactionStates)-1]
		items++
		t, exists := s.groups.Transaction(*id)
		if e := s.checkTransactionalID(*id, acl.Describe); e != nil {
			described.ErrorCode = s.refused(e).Code
			return nil
		}
		if !exists {
			described.ErrorCode = wire.TransactionalIDNotFound
			return nil
		}
		described.State, described.TimeoutMillis = t.State, int32(t.Timeout.Milliseconds())
		described.ProducerID, described.ProducerEpoch, described.StartTimestamp = t.Producer.ID, t.Producer.Epoch, -1
		if t.Started > 0 {
			described.StartTimestamp = t.Started
		}
		return t.Partitions()
	}
	walkPartitions(s, distinct(r.TransactionalIDs, itself), groupCost, enter, func(_ *string, p *kafkagroup.TransactionPartition, _ int) {
		if _, e := s.partition(p.Topic, p.Index, acl.Describe); e != nil {
			return
		}
		if n := len(described.Topics); n == 0 || described.Topics[n-1].Topic != p.Topic {
			described.Topics = append(described.Topics, kmsg.DescribeTransactionsResponseTransactionStateTopic{Topic: p.Topic})
		}
		topic := &described.Topics[len(described.Topics)-1]
		topic.Partitions = append(topic.Partitions, p.Index)
		items++
	}, func() { s.respondBuilt(items, result, s.awaitOffsets) })
}

func (s *Session) describeProducers(r *kmsg.DescribeProducersRequest) {
	result, items := new(kmsg.DescribeProducersResponse), 0
	seen := map[*broker.Queue]bool{}                           // repetitions could make the response very large
	var results []kmsg.DescribeProducersResponseTopicPartition // of the current topic
	enter := func(t *kmsg.DescribeProducersRequestTopic) []int32 {
		results = make([]kmsg.DescribeProducersResponseTopicPartition, len(t.Partitions))
		result.Topics = append(result.Topics, kmsg.DescribeProducersResponseTopic{Topic: t.Topic, Partitions: results})
		items += 1 + len(results)
		return t.Partitions
	}
	walkPartitions(s, r.Topics, groupCost, enter, func(t *kmsg.DescribeProducersRequestTopic, index *int32, i int) {
		described := &results[i]
		q, e := s.partition(t.Topic, *index, acl.Read)
		if e == nil && seen[q] {
			e = wire.Errorf(wire.InvalidRequest, "the request names the partition twice")
		}
		described.Partition = *index
		if e == errOffsetsTopic { // it has no producers
			return
		}
		described.ErrorCode, described.ErrorMessage = e.Fields()
		if e != nil {
			return
		}
		seen[q] = true
		for _, p := range q.Stream().Producers() {
			described.ActiveProducers = append(described.ActiveProducers, kmsg.DescribeProducersResponseTopicPartitionActiveProducer{
				ProducerID: p.ID, ProducerEpoch: int32(p.Epoch), LastSequence: p.LastSequence, LastTimestamp: p.LastUsed,
				CurrentTxnStartOffset: p.Transaction,
			})
		}
		items += len(described.ActiveProducers)
		s.conn.Charge(len(described.ActiveProducers))
	}, func() { s.respondBuilt(items, result, s.conn.AwaitLeadership) })
}

// writeMarkers aborts a transaction for an operator. Kafka writes a marker only to the named
// partitions. Here the whole transaction is aborted, so that no reader sees a part of it.
func (s *Session) writeMarkers(r *kmsg.WriteTxnMarkersRequest) {
	var t kafkagroup.Transaction
	refusal := wire.Errorf(wire.InvalidRequest, "WriteTxnMarkers can only abort, and only one transaction")
	if len(r.Markers) == 1 && !r.Markers[0].Committed {
		var open bool
		t, open = s.groups.TransactionOf(r.Markers[0].ProducerID)
		refusal = wire.Errorf(wire.InvalidTransactionState, "producer %d has no open transaction", r.Markers[0].ProducerID)
		if open {
			refusal = s.checkAbort(t.ID)
		}
	}
	if !s.allowedOnCluster(acl.ClusterAction) {
		refusal = cmp.Or(s.checkCluster(acl.Alter, anyTag, "abort a transaction"), refusal)
	}
	user, remote, vhost := s.conn.User(), s.peer.Info.Remote, s.conn.VHost()
	s.changeTransaction(t.ID, 0, refusal, func() *wire.Error {
		e := s.groups.AbortTransaction(t.ID, kafkagroup.Producer{ID: t.Producer.ID, Epoch: r.Markers[0].ProducerEpoch})
		if e == nil {
			s.b.Audit(user, remote, "transaction.abort", "vhost", vhost, "transactional_id", t.ID)
		}
		return kafkagroup.WithoutFenced(e)
	}, func(code int16) response { return markerResults(r, code) })
}

// checkAbort admits Kafka's ACLs on the cluster, and the write or configure permission on the ID.
func (s *Session) checkAbort(id string) *wire.Error {
	configures := s.admits(s.onID(transactionID, id, acl.Alter)) && !s.decide(acl.TransactionalID, id).Denied.Has(acl.Write)
	if configures || s.allowedOnCluster(acl.Alter) || s.allowedOnCluster(acl.ClusterAction) {
		return nil
	}
	return s.checkTransactionalID(id, acl.Write)
}

// markerResults gives all partitions of a request the same error code.
func markerResults(r *kmsg.WriteTxnMarkersRequest, code int16) *kmsg.WriteTxnMarkersResponse {
	result := new(kmsg.WriteTxnMarkersResponse)
	for _, m := range r.Markers {
		marker := kmsg.WriteTxnMarkersResponseMarker{ProducerID: m.ProducerID}
		for _, t := range m.Topics {
			topic := kmsg.WriteTxnMarkersResponseMarkerTopic{Topic: t.Topic}
			for _, index := range t.Partitions {
				topic.Partitions = append(topic.Partitions, kmsg.WriteTxnMarkersResponseMarkerTopicPartition{Partition: index, ErrorCode: code})
			}
			marker.Topics = append(marker.Topics, topic)
		}
		result.Markers = append(result.Markers, marker)
	}
	return result
}
