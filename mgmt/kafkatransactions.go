package mgmt

import (
	"fmt"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/acl"
	wire "github.com/firemq/firemq/internal/frames/kafka"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/mgmt/internal/jsonview"
	"github.com/firemq/firemq/session/kafka"
)

// visibleTransactions lists the open Kafka transactions of a vhost, with the names that the user may see.
func (r *request) visibleTransactions(hub *kafka.Hub, vhost string) (list []api.KafkaTransaction) {
	v := r.kafkaViewer(vhost)
	if v == nil {
		return nil
	}
	defer v.close()
	state, exists := r.s.opt.Broker.State(vhost)
	if !exists {
		return nil
	}
	for _, t := range hub.Coordinator(vhost, state).Transactions(true) {
		if !v.sees(acl.TransactionalID, t.ID) {
			continue
		}
		view := api.KafkaTransaction{
			Name: t.ID, VHost: vhost, Age: t.Age.Milliseconds(), Timeout: t.Timeout.Milliseconds(),
			Groups: []string{}, Partitions: []api.KafkaTransactionPartition{},
		}
		for _, group := range t.Groups() {
			if v.sees(acl.Group, group) {
				view.Groups = append(view.Groups, group)
			}
		}
		for _, p := range t.Partitions() {
			if v.sees(acl.Topic, p.Topic) {
				view.Partitions = append(view.Partitions, api.KafkaTransactionPartition{Topic: p.Topic, Partition: p.Index, Stream: p.Stream.Name()})
			}
		}
		view.PartitionCount = len(view.Partitions)
		list = append(list, view)
	}
	return list
}

func listKafkaTransactions(r *request) error {
	hub := r.s.kafkaHub()
	if hub == nil {
		return r.unavailable(errLeaderChanged.Error())
	}
	var all []api.KafkaTransaction
	for _, vhost := range r.visible() {
		all = append(all, r.visibleTransactions(hub, vhost)...)
	}
	return list(r, all, func(t *api.KafkaTransaction) string { return t.Name },
		func(t *api.KafkaTransaction, _ jsonview.Parts) api.KafkaTransaction { return *t })
}

// abortKafkaTransaction needs the permission with which a Kafka client could fence the producer.
func abortKafkaTransaction(r *request) error {
	id := r.vars["name"]
	err := r.changeKafkaState(acl.Write, acl.TransactionalID, func(_ *broker.Conn, c *kafka.Coordinator) error {
		t, _ := c.Transaction(id)
		switch e := c.AbortTransaction(id, t.Producer); {
		case e == nil:
			return nil
		case e.Code == wire.CoordinatorNotAvailable:
			return r.unavailable(e.Text)
		}
		return notFound(ops.TransactionNotFound, fmt.Sprintf("no open Kafka transaction '%s' in vhost '%s'", id, r.vars["vhost"]))
	})
	if err != nil {
		return err
	}
	return r.done(false)
}
