// Hello world over AMQP 1.0 with Azure/go-amqp: send one message to a temporary queue and receive it.
package main

import (
	"cmp"
	"context"
	"fmt"
	"log"
	"os"

	"github.com/Azure/go-amqp"
)

func main() {
	if err := hello(context.Background(), cmp.Or(os.Getenv("AMQP_URL"), "amqp://guest:guest@localhost")); err != nil {
		log.Fatal(err)
	}
}

func hello(ctx context.Context, url string) error {
	conn, err := amqp.Dial(ctx, url, nil)
	if err != nil {
		return err
	}
	defer conn.Close()
	session, err := conn.NewSession(ctx, nil)
	if err != nil {
		return err
	}
	// The broker creates the queue. An existing queue has the address /queues/NAME.
	receiver, err := session.NewReceiver(ctx, "", &amqp.ReceiverOptions{DynamicAddress: true, SourceCapabilities: []string{"temporary-queue"}})
	if err != nil {
		return err
	}
	sender, err := session.NewSender(ctx, receiver.Address(), nil)
	if err != nil {
		return err
	}
	if err := sender.Send(ctx, amqp.NewMessage([]byte("Hello World!")), nil); err != nil {
		return err
	}
	fmt.Println(" [x] Sent 'Hello World!'")

	message, err := receiver.Receive(ctx, nil)
	if err != nil {
		return err
	}
	fmt.Printf(" [x] Received '%s'\n", message.GetData())
	return receiver.AcceptMessage(ctx, message)
}
