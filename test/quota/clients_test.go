package quota

import (
	"cmp"
	"context"
	"errors"
	"net"
	"time"

	amqp10 "github.com/Azure/go-amqp"
	"github.com/eclipse/paho.golang/packets"
	"github.com/eclipse/paho.golang/paho"
	"github.com/go-stomp/stomp/v3"
	amqp "github.com/rabbitmq/amqp091-go"
	streamamqp "github.com/rabbitmq/rabbitmq-stream-go-client/pkg/amqp"
	streammessage "github.com/rabbitmq/rabbitmq-stream-go-client/pkg/message"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/stream"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/firemq/firemq/internal/must"
	fire "github.com/firemq/firemq/sdk/go"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// publisher sends a persistent message, and waits for its confirm.
type publisher func(body []byte) error

var errUnconfirmed = errors.New("the message was not confirmed")

// protocols connect a publisher to a destination from rig.declare.
var protocols = []struct {
	name    string
	args    amqp.Table // that the destination needs
	connect func(r rig, to string) publisher
}{
	{"AMQP 0-9-1", nil, rig.amqpPublisher},
	{"AMQP 0-9-1 transactions", nil, func(r rig, to string) publisher {
		conn, _ := r.dial("")
		ch := must.Get(conn.Channel())(r.t)
		must.Succeed(r.t, ch.Tx())
		return func(body []byte) error {
			return cmp.Or(ch.Publish("", to, false, false, amqp.Publishing{DeliveryMode: amqp.Persistent, Body: body}), ch.TxCommit())
		}
	}},
	{"AMQP 1.0", nil, func(r rig, to string) publisher { return r.amqp10Publisher(r.amqp10Session(), to) }},
	{"FMQ1", nil, func(r rig, to string) publisher { return r.sdkPublisher(r.sdk(), to) }},
	{"MQTT QoS 1", nil, func(r rig, to string) publisher { return r.mqttPublisher(to, 1, 600) }},
	{"MQTT QoS 2", nil, func(r rig, to string) publisher { return r.mqttPublisher(to, 2, 600) }},
	{"STOMP", nil, func(r rig, to string) publisher {
		conn := must.Get(stomp.Connect(r.socket("stomp"), stomp.ConnOpt.Login("guest", "guest"), stomp.ConnOpt.Host("/")))(r.t)
		return func(body []byte) error {
			return conn.Send("/topic/"+to, "text/plain", body, stomp.SendOpt.Header("persistent", "true"), stomp.SendOpt.Receipt)
		}
	}},
	{"stream", asStream, rig.streamPublisher},
	{"Kafka", asStream, func(r rig, to string) publisher {
		c := must.Get(kgo.NewClient(kgo.SeedBrokers(r.Addr("kafka")), kgo.ProducerLinger(0),
			kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.MetadataMinAge(100*time.Millisecond)))(r.t)
		r.t.Cleanup(c.Close)
		return func(body []byte) error {
			return c.ProduceSync(r.t.Context(), &kgo.Record{Topic: to, Value: body}).FirstErr()
		}
	}},
}

func (r rig) socket(listener string) net.Conn {
	socket := must.Get(net.Dial("tcp", r.Addr(listener)))(r.t)
	r.t.Cleanup(func() { socket.Close() })
	return socket
}

// dial returns a channel with confirms. The empty vhost is /.
func (r rig) dial(vhost string) (*amqp.Connection, *amqp.Channel) {
	config := amqp.Config{Vhost: vhost, Dial: func(string, string) (net.Conn, error) { return r.socket("amqp"), nil }}
	conn := must.Get(amqp.DialConfig(r.AMQPURL, config))(r.t)
	ch := must.Get(conn.Channel())(r.t)
	must.Succeed(r.t, ch.Confirm(false))
	return conn, ch
}

func (r rig) amqpPublisher(to string) publisher {
	_, ch := r.dial("")
	return confirmed(ch, "", to, nil)
}

func confirmed(ch *amqp.Channel, exchange, key string, headers amqp.Table) publisher {
	return func(body []byte) error {
		ctx, cancel := context.WithTimeout(context.Background(), must.Timeout)
		defer cancel()
		m := amqp.Publishing{DeliveryMode: amqp.Persistent, Headers: headers, Body: body}
		confirm, err := ch.PublishWithDeferredConfirm(exchange, key, false, false, m)
		if err != nil {
			return err
		}
		if acked, err := confirm.WaitContext(ctx); !acked {
			return cmp.Or(err, errUnconfirmed)
		}
		return nil
	}
}

func (r rig) amqp10Session() *amqp10.Session {
	options := &amqp10.ConnOptions{SASLType: amqp10.SASLTypePlain("guest", "guest")}
	conn := must.Get(amqp10.NewConn(r.t.Context(), r.socket("amqp"), options))(r.t)
	return must.Get(conn.NewSession(r.t.Context(), nil))(r.t)
}

func (r rig) amqp10Publisher(s *amqp10.Session, to string) publisher {
	sender := must.Get(s.NewSender(r.t.Context(), "/queues/"+to, nil))(r.t)
	return func(body []byte) error {
		return sender.Send(r.t.Context(), &amqp10.Message{Header: &amqp10.MessageHeader{Durable: true}, Data: [][]byte{body}}, nil)
	}
}

func (r rig) sdk() *fire.Client {
	sdk := must.Get(brokertest.DialFire(r.t.Context(), r.FireURL))(r.t)
	r.t.Cleanup(func() { sdk.Close() })
	return sdk
}

func (r rig) sdkPublisher(sdk *fire.Client, to string) publisher {
	p := sdk.NewPublisher(fire.PublisherOptions{})
	return func(body []byte) error {
		return cmp.Or(p.Publish(r.t.Context(), fire.Message{Key: to, Body: body}), p.Flush(r.t.Context()))
	}
}

func (r rig) mqttPublisher(to string, qos byte, keepAlive uint16) publisher {
	c := paho.NewClient(paho.ClientConfig{Conn: packets.NewThreadSafeConn(r.socket("mqtt")), PacketTimeout: must.Timeout})
	must.Get(c.Connect(r.t.Context(), &paho.Connect{CleanStart: true, KeepAlive: keepAlive}))(r.t)
	return func(body []byte) error {
		_, err := c.Publish(r.t.Context(), &paho.Publish{Topic: to, QoS: qos, Payload: body})
		return err
	}
}

func (r rig) streamPublisher(to string) publisher {
	env := must.Get(stream.NewEnvironment(stream.NewEnvironmentOptions().SetUri("rabbitmq-stream://guest:guest@" + r.Addr("stream") + "/%2f")))(r.t)
	r.t.Cleanup(func() { env.Close() })
	producer := must.Get(env.NewProducer(to, stream.NewProducerOptions().SetConfirmationTimeOut(must.Timeout)))(r.t)
	confirms := producer.NotifyPublishConfirmation()
	return func(body []byte) error {
		if err := producer.BatchSend([]streammessage.StreamMessage{streamamqp.NewMessage(body)}); err != nil {
			return err
		}
		if statuses := <-confirms; len(statuses) != 1 || !statuses[0].IsConfirmed() {
			return errUnconfirmed
		}
		return nil
	}
}
