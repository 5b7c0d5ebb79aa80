package amqp10

import (
	"github.com/Azure/go-amqp"
	streamamqp "github.com/rabbitmq/rabbitmq-stream-go-client/pkg/amqp"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/stream"
)

// The stream protocol's side of the property matrix. Its client has its own message type, which is
// converted through the encoding.

func (s *scene) environment() *stream.Environment {
	resolver := stream.AddressResolver{Host: "127.0.0.1", Port: s.streamPort}
	return must(stream.NewEnvironment(stream.NewEnvironmentOptions().SetHost(resolver.Host).SetPort(resolver.Port).SetAddressResolver(resolver)))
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
	check(decoded.UnmarshalBinary(must(c.message().MarshalBinary())))
	m := streamamqp.NewMessage([]byte(c.Body))
	check(m.UnmarshalBinary(must((&amqp.Message{Header: c.message().Header}).MarshalBinary()))) // the header has no setter
	m.Properties, m.Annotations, m.ApplicationProperties = decoded.Properties, decoded.Annotations, decoded.ApplicationProperties
	producer := must(env.NewProducer(queue, nil))
	confirms := producer.NotifyPublishConfirmation()
	check(producer.Send(m))
	s.equal("confirmed", await(s, confirms)[0].IsConfirmed(), true)
}

func receiveNative(s *scene, queue string, _ bool) content {
	env := s.environment()
	defer env.Close()
	received := make(chan *streamamqp.Message, 1)
	first := stream.NewConsumerOptions().SetOffset(stream.OffsetSpecification{}.First())
	must(env.NewConsumer(queue, func(_ stream.ConsumerContext, m *streamamqp.Message) { received <- m }, first))
	var m amqp.Message
	check(m.UnmarshalBinary(must(await(s, received).MarshalBinary())))
	return s.contentOf(&m)
}
