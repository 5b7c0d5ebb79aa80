// Publish to a stream with RabbitMQ's stream client, read it, and store the offset.
// Start the broker with: firemq --stream 5552
package main

import (
	"cmp"
	"fmt"
	"log"
	"os"

	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/amqp"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/stream"
)

const name = "example-protocol"

func main() {
	url := cmp.Or(os.Getenv("STREAM_URL"), "rabbitmq-stream://guest:guest@localhost:5552/%2f")
	env, err := stream.NewEnvironment(stream.NewEnvironmentOptions().SetUri(url))
	check(err)
	defer env.Close()
	check(env.DeclareStream(name, stream.NewStreamOptions().SetMaxLengthBytes(stream.ByteCapacity{}.GB(1))))
	defer env.DeleteStream(name)

	producer, err := env.NewProducer(name, nil)
	check(err)
	defer producer.Close()
	for _, event := range []string{"created", "paid", "shipped"} {
		check(producer.Send(amqp.NewMessage([]byte(event))))
	}

	last := make(chan int64, 1)
	consumer, err := env.NewConsumer(name, func(c stream.ConsumerContext, m *amqp.Message) {
		fmt.Printf("offset %d is %s\n", c.Consumer.GetOffset(), m.GetData())
		if string(m.GetData()) == "shipped" {
			last <- c.Consumer.GetOffset()
		}
	}, stream.NewConsumerOptions().SetConsumerName("billing").SetOffset(stream.OffsetSpecification{}.First()))
	check(err)
	defer consumer.Close()
	check(consumer.StoreCustomOffset(<-last))
	stored, err := consumer.QueryOffset()
	check(err)
	fmt.Println("stored offset", stored)
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
