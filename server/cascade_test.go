package server

import (
	"fmt"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
)

// With this many queues, the deletions run outside the event loop.
const cascadeQueues = 2000

func TestCloseOkFollowsTheLastDeletion(t *testing.T) {
	s, stop := run(t, Options{AMQP: free})
	defer stop()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	expect := func(when string, want int) {
		t.Helper()
		if n := s.Broker().Objects().Queues; n != want {
			t.Fatalf("%s: %d queues, want %d", when, n, want)
		}
	}
	// The second connection declares the names of the first.
	for range 2 {
		c, err := amqp.Dial("amqp://" + s.AMQPAddr().String())
		check(err)
		defer c.Close()
		ch, err := c.Channel()
		check(err)
		for i := range cascadeQueues {
			exclusive, autoDelete := fmt.Sprint("exclusive-", i), fmt.Sprint("auto-delete-", i)
			_, err = ch.QueueDeclare(exclusive, false, false, true, true, nil)
			check(err)
			_, err = ch.QueueDeclare(autoDelete, true, true, false, true, nil)
			check(err)
			_, err = ch.Consume(autoDelete, "", true, false, false, true, nil)
			check(err)
		}
		check(ch.Qos(1, 0, false)) // its response follows the declarations
		expect("after the declarations", 2*cascadeQueues)
		check(ch.Close())
		expect("after the channel's close-ok", cascadeQueues)
		check(c.Close())
		expect("after the connection's close-ok", 0)
	}
}
