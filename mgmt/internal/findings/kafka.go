package findings

import (
	"fmt"
	"slices"
	"strings"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/session/kafka"
)

// maxNames keeps a finding short for many partitions, topics or groups.
const maxNames = 5

// kafkaTopics reports the topics whose streams or bindings were deleted through another protocol.
// Without a Kafka listener, a super stream is only its bindings, and neither change is a fault.
func (d *doctor) kafkaTopics(vhosts []string) {
	if !d.ServesKafka {
		return
	}
	for _, vhost := range vhosts {
		for _, t := range d.Broker.TopicDefs(vhost) {
			d.kafkaTopic(&t)
		}
	}
}

func (d *doctor) kafkaTopic(t *broker.TopicDef) {
	b := d.Broker
	bound := make(map[string]bool)
	x, hasExchange := b.Exchange(t.VHost, t.Name)
	if hasExchange {
		partitions, _ := b.SuperStream(&x)
		for _, p := range partitions {
			bound[p.Stream.Name()] = true
		}
	}
	var offline, unbound []string
	for i, p := range t.Partitions {
		name := fmt.Sprintf("%d (stream '%s')", i, p.Stream)
		q, found := b.Queue(t.VHost, p.Stream)
		if !found || !q.IsStream() {
			offline = append(offline, name)
		} else if t.SuperStream && !bound[p.Stream] {
			unbound = append(unbound, name)
		}
	}
	if len(offline) > 0 {
		d.find(api.Finding{
			Code: "kafka-partition-offline", Kind: "topic", VHost: t.VHost, Name: t.Name,
			Summary: "Kafka clients cannot use some partitions of the topic.",
			Cause:   "These partitions have no stream, because it was deleted: " + listNames(offline),
			Action:  "Declare the streams again, or delete the topic with a Kafka client.",
		})
	}
	if len(unbound) > 0 {
		d.find(api.Finding{
			Code: "kafka-partition-unbound", Kind: "topic", VHost: t.VHost, Name: t.Name,
			Summary: "The topic has partitions that its super stream lacks, so only Kafka clients use them.",
			Cause:   "These partitions are not bound to the exchange: " + listNames(unbound),
			Action:  "Bind each stream to the exchange, with the partition's number as the key and as x-stream-partition-order.",
		})
	}
}

// kafkaTransactions reports the transactions that have held up consumers for long.
func (d *doctor) kafkaTransactions(r *Reader) {
	if r.Transactions == nil {
		return
	}
	for _, vhost := range r.VHosts {
		for _, t := range r.Transactions(vhost) {
			if t.Age < d.patience.Milliseconds() {
				continue
			}
			var partitions []string
			for _, p := range t.Partitions {
				partitions = append(partitions, fmt.Sprintf("%d of '%s'", p.Partition, p.Topic))
			}
			cause := fmt.Sprintf("It times out in %d seconds.", (t.Timeout-t.Age)/1000)
			if len(partitions) > 0 {
				cause += " Consumers wait for it in these partitions: " + listNames(partitions)
			}
			d.find(api.Finding{
				Code: "kafka-transaction-open", Kind: "transaction", VHost: vhost, Name: t.Name,
				Summary: fmt.Sprintf("A Kafka transaction has been open for %d seconds.", t.Age/1000), Cause: cause,
				Action: `Check whether its producer is hung. Restart the producer, or run "%s".`,
			}, abortTransaction.in(vhost, t.Name))
		}
	}
}

// kafkaMemory reports the coordinator's budgets before idle state has to make way, and afterwards.
func (d *doctor) kafkaMemory(vhosts []string) {
	const warningPercent = 80
	hub, vhost := d.KafkaHub, d.KafkaVHost
	state, exists := d.Broker.State(vhost)
	if hub == nil || !exists || !slices.Contains(vhosts, vhost) {
		return
	}
	report := func(u kafka.Usage, code, noun, action string) {
		if percent := 100 * u.Bytes / hub.Limits().Memory; percent >= warningPercent {
			d.find(api.Finding{
				Code: code, Kind: "vhost", VHost: vhost, Name: vhost,
				Summary: fmt.Sprintf("Kafka %s use %d%% of their memory limit.", noun, percent),
				Cause:   fmt.Sprintf("There are %d. At the limit, the broker deletes the longest-idle ones. It has deleted %d since its start.", u.Count, u.Evicted),
				Action:  action + ", or raise kafka.coordinator_memory.",
			})
		}
	}
	groups, ids := hub.Coordinator(vhost, state).Usage()
	report(groups, "kafka-groups-near-limit", "consumer groups", "Delete unused groups, lower kafka.offset_expiry")
	report(ids, "kafka-transactional-ids-near-limit", "transactional IDs", "Let producers reuse their IDs, lower kafka.transactional_id_expiry")
}

func listNames(names []string) string {
	if len(names) <= maxNames {
		return strings.Join(names, ", ") + "."
	}
	return fmt.Sprintf("%s and %d more.", strings.Join(names[:maxNames], ", "), len(names)-maxNames)
}
