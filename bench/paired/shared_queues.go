//go:build linux

package main

import (
	"fmt"

	amqp "github.com/rabbitmq/amqp091-go"
)

const sharedQueueFormat = "shared-%d"

// prepareSharedQueues provides empty quorum queues that the turns of a load share. A RabbitMQ
// cluster takes longer than a turn to declare them.
func (b *broker) prepareSharedQueues(count int) error {
	declared := b.sharedQueues > 0
	b.sharedQueues = count
	return b.forEachSharedQueue(func(ch *amqp.Channel, name string) (err error) {
		if declared {
			// The last acknowledgements of a turn can be lost when its connections close.
			_, err = ch.QueuePurge(name, false)
			return err
		}
		_, err = ch.QueueDeclare(name, true, false, false, false, amqp.Table{"x-queue-type": "quorum"})
		return err
	})
}

func (b *broker) deleteSharedQueues() error {
	if b.sharedQueues == 0 {
		return nil
	}
	err := b.forEachSharedQueue(func(ch *amqp.Channel, name string) error {
		_, err := ch.QueueDelete(name, false, false, false)
		return err
	})
	b.sharedQueues = 0
	return err
}

func (b *broker) forEachSharedQueue(f func(ch *amqp.Channel, name string) error) error {
	conn, err := amqp.Dial("amqp://" + b.nodeAddress(b.leader, amqpPort))
	if err != nil {
		return err
	}
	defer conn.Close()
	ch, err := conn.Channel()
	for i := 0; err == nil && i < b.sharedQueues; i++ {
		err = f(ch, fmt.Sprintf(sharedQueueFormat, i))
	}
	return err
}
