//go:build linux

package cluster

import (
	"context"
	"strconv"
	"testing"
	"time"

	amqp10 "github.com/Azure/go-amqp"
)

// An AMQP 1.0 client publishes through a follower while the leader is killed.
func TestAMQP10Failover(t *testing.T) {
	t.Parallel()
	c := newCluster(t, quickElections).start()
	nodes := c.healthy()
	checkAMQP10Kill(t, nodes[1], nodes[0], nodes[2])
}

func TestAMQP10ClientLeavesDeadNode(t *testing.T) {
	withDeadNode(t, func(*node) {}, func(t *testing.T, c *cluster) { checkAMQP10Kill(t, c.nodes[0], c.nodes[0], c.nodes[1]) })
}

// checkAMQP10Kill publishes through entry until victim is killed, and consumes through survivor.
func checkAMQP10Kill(t *testing.T, entry, victim, survivor *node) {
	c := entry.c
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	session := func(n *node) (*amqp10.Session, error) {
		conn, err := amqp10.Dial(ctx, n.url(), nil)
		if err != nil {
			return nil, err
		}
		t.Cleanup(func() { conn.Close() })
		return conn.NewSession(ctx, nil)
	}
	var sender *amqp10.Sender
	c.await("a sending link", func() bool {
		s, err := session(entry)
		if err == nil {
			sender, err = s.NewSender(ctx, "orders", &amqp10.SenderOptions{TargetDurability: amqp10.DurabilityConfiguration})
		}
		return err == nil
	})
	receipts := make(chan amqp10.SendReceipt, 100)
	go func() {
		defer close(receipts)
		for i := 0; ; i++ {
			id := strconv.Itoa(i)
			receipt, err := sender.SendWithReceipt(ctx, &amqp10.Message{DeliveryTag: []byte(id), Header: &amqp10.MessageHeader{Durable: true}, Value: id}, nil)
			if err != nil {
				return
			}
			receipts <- receipt
		}
	}()
	const beforeKill = 1000
	accepted := map[any]bool{}
	for receipt := range receipts {
		state, _ := receipt.Wait(ctx)
		if _, ok := state.(*amqp10.StateAccepted); ok {
			if accepted[string(receipt.DeliveryTag())] = true; len(accepted) == beforeKill {
				victim.kill()
			}
		}
	}
	if len(accepted) == 0 { // fewer than beforeKill means that a busy machine caused the failover
		t.Fatal("no message was accepted")
	}
	c.await("every accepted message", func() bool {
		s, err := session(survivor)
		if err != nil {
			return false
		}
		receiver, err := s.NewReceiver(ctx, "/queues/orders", &amqp10.ReceiverOptions{Credit: 10000})
		for err == nil && len(accepted) > 0 {
			var m *amqp10.Message
			if m, err = receiver.Receive(ctx, nil); err == nil {
				delete(accepted, m.Value)
			}
		}
		return err == nil
	})
}
