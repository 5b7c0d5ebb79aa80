// Append three events to a stream over AMQP 0-9-1, then read them twice from different offsets.
package main

import (
	"cmp"
	"fmt"
	"log"
	"os"

	amqp "github.com/rabbitmq/amqp091-go"
)

const stream = "example-replay"

func main() {
	conn, err := amqp.Dial(cmp.Or(os.Getenv("AMQP_URL"), "amqp://localhost"))
	check(err)
	defer conn.Close()
	ch, err := conn.Channel()
	check(err)
	_, err = ch.QueueDeclare(stream, true, false, false, false, amqp.Table{"x-queue-type": "stream", "x-max-age": "7D"})
	check(err)
	defer ch.QueueDelete(stream, false, false, false)
	for _, event := range []string{"created", "paid", "shipped"} {
		check(ch.Publish("", stream, false, false, amqp.Publishing{Body: []byte(event)}))
	}

	check(ch.Qos(100, 0, false)) // a stream consumer needs a prefetch count
	for _, start := range []any{"first", 2} {
		deliveries, err := ch.Consume(stream, "", false, false, false, false, amqp.Table{"x-stream-offset": start})
		check(err)
		for d := range deliveries {
			fmt.Printf("from %v: offset %d is %s\n", start, d.Headers["x-stream-offset"], d.Body)
			if check(d.Ack(false)); string(d.Body) == "shipped" {
				break
			}
		}
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
