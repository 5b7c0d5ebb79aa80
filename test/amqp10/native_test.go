package amqp10

import (
	"strconv"

	"github.com/Azure/go-amqp"
	streamamqp "github.com/rabbitmq/rabbitmq-stream-go-client/pkg/amqp"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/stream"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// The stream protocol's side of the property matrix. Its client has its own message type, which is
// converted through the encoding.

func (s *scene) environment() *stream.Environment {
	resolver := stream.AddressResolver{Host: "127.0.0.1", Port: must.Get(strconv.Atoi(brokertest.Port(s.stream)))(s)}
	return must.Get(stream.NewEnvironment(stream.NewEnvironmentOptions().SetHost(resolver.Host).SetPort(resolver.Port).SetAddressResolver(resolver)))(s)
}

func await[T any](s *scene, c <-chan T) T {
	select {
	case v := <-c:
		return v
	case <-s.ctx.Done():
		panic(s.ctx.Err())
	}
}

func sendNative(s *scene, queue string, c content) {
	env := s.environment()
	defer env.Close()
	var decoded streamamqp.Message
	must.Succeed(s, decoded.UnmarshalBinary(must.Get(c.message().MarshalBinary())(s)))
	m := streamamqp.NewMessage([]byte(c.Body))
	must.Succeed(s, m.UnmarshalBinary(must.Get((&amqp.Message{Header: c.message().Header}).MarshalBinary())(s))) // the header has no setter
	m.Properties, m.Annotations, m.ApplicationProperties = decoded.Properties, decoded.Annotations, decoded.ApplicationProperties
	producer := must.Get(env.NewProducer(queue, nil))(s)
	confirms := producer.NotifyPublishConfirmation()
	must.Succeed(s, producer.Send(m))
	s.equal("confirmed", await(s, confirms)[0].IsConfirmed(), true)
}

func receiveNative(s *scene, queue string, _ bool) content {
	env := s.environment()
	defer env.Close()
	received := make(chan *streamamqp.Message, 1)
	first := stream.NewConsumerOptions().SetOffset(stream.OffsetSpecification{}.First())
	must.Get(env.NewConsumer(queue, func(_ stream.ConsumerContext, m *streamamqp.Message) { received <- m }, first))(s)
	var m amqp.Message
	must.Succeed(s, m.UnmarshalBinary(must.Get(await(s, received).MarshalBinary())(s)))
	return s.contentOf(&m)
}
