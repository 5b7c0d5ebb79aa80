package backends_test

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"strings"
	"time"

	amqp10 "github.com/Azure/go-amqp"
	paho "github.com/eclipse/paho.mqtt.golang"
	amqp "github.com/rabbitmq/amqp091-go"

	wire "github.com/firemq/firemq/internal/frames/stream"
	"github.com/firemq/firemq/internal/must"
	fire "github.com/firemq/firemq/sdk/go"
	"github.com/firemq/firemq/test/internal/brokertest"
	"github.com/firemq/firemq/test/internal/rawstream"
)

// The outcomes of a client's attempt. Any other text is an unexpected error.
const (
	ok      = "ok"
	noLogin = "login refused"
	noVHost = "vhost refused"
	denied  = "denied"
)

// credentials splits "user:password". Without a colon, the password is the name.
func credentials(login string) (user, password string) {
	if user, password, found := strings.Cut(login, ":"); found {
		return user, password
	}
	return login, login
}

func (n node) apiAs(login string) brokertest.API {
	return brokertest.NewAPI("http://" + n["http"]).As(credentials(login))
}

// api returns the status and the body as an outcome.
func (n node) api(login, method, path, body string) string {
	status, text := n.apiAs(login).Request(method, "/api"+path, body)
	return fmt.Sprint(status, " ", text)
}

func (n node) dial(login, vhost string) (*amqp.Connection, error) {
	user, password := credentials(login)
	return amqp.DialConfig("amqp://"+n["amqp"], amqp.Config{
		Vhost: vhost, SASL: []amqp.Authentication{&amqp.PlainAuth{Username: user, Password: password}},
	})
}

type channelOp func(*amqp.Channel) error

func nothing(*amqp.Channel) error { return nil }

func declare(queue string) channelOp {
	return func(ch *amqp.Channel) error {
		_, err := ch.QueueDeclare(queue, true, false, false, false, nil)
		return err
	}
}

func publish(exchange, key string) channelOp {
	return func(ch *amqp.Channel) error {
		closed := ch.NotifyClose(make(chan *amqp.Error, 1))
		if cmp.Or(ch.Publish(exchange, key, false, false, amqp.Publishing{}), ch.Qos(0, 0, false)) != nil {
			return <-closed
		}
		return nil
	}
}

func bind(queue, key string) channelOp {
	return func(ch *amqp.Channel) error {
		if err := declare(queue)(ch); err != nil {
			return err
		}
		return ch.QueueBind(queue, key, "amq.topic", false, nil)
	}
}

func (n node) amqp(login, vhost string, op channelOp) string {
	c, err := n.dial(login, vhost)
	return onChannel(c, err, op)
}

func onChannel(c *amqp.Connection, err error, op channelOp) string {
	var ch *amqp.Channel
	if err == nil {
		defer c.Close()
		ch, err = c.Channel()
	}
	if err == nil {
		err = op(ch)
	}
	switch e, _ := errors.AsType[*amqp.Error](err); {
	case err == nil:
		return ok
	case e == amqp.ErrCredentials:
		return noLogin
	case e == amqp.ErrVhost || e != nil && e.Code == amqp.NotAllowed:
		return noVHost
	case e != nil && e.Code == amqp.AccessRefused:
		return denied
	}
	return err.Error()
}

// senders log in to the default vhost and write under a name, which is a routing key on amq.topic
// or a stream. An empty login is anonymous.
var senders = map[string]func(n node, login, name string) string{
	"AMQP 0-9-1": func(n node, login, key string) string { return n.amqp(login, "/", publish("amq.topic", key)) },
	"AMQP 1.0":   node.sendAMQP10,
	"FMQ1":       node.sendFire,
	"MQTT":       node.sendMQTT,
	"STOMP":      node.sendSTOMP,
	"stream":     node.createStream,
}

func (n node) dialAMQP10(ctx context.Context, login string) (*amqp10.Conn, error) {
	sasl := amqp10.SASLTypePlain(credentials(login))
	if login == "" {
		sasl = amqp10.SASLTypeAnonymous()
	}
	return amqp10.Dial(ctx, "amqp://"+n["amqp"], &amqp10.ConnOptions{SASLType: sasl})
}

func (n node) sendAMQP10(login, key string) string {
	ctx, cancel := context.WithTimeout(context.Background(), must.Timeout)
	defer cancel()
	c, err := n.dialAMQP10(ctx, login)
	if err != nil {
		return noLogin
	}
	defer c.Close()
	session, err := c.NewSession(ctx, nil)
	if err != nil {
		return err.Error()
	}
	sender, err := session.NewSender(ctx, "/exchanges/amq.topic/"+key, nil)
	if err == nil {
		err = sender.Send(ctx, amqp10.NewMessage(nil), nil)
	}
	return outcome(err, "unauthorized-access")
}

func outcome(err error, denial string) string {
	switch {
	case err == nil:
		return ok
	case strings.Contains(err.Error(), denial):
		return denied
	}
	return err.Error()
}

func (n node) dialFire(ctx context.Context, login string) (*fire.Client, error) {
	return fire.Dial(ctx, fmt.Sprintf("fire://%s@%s", url.UserPassword(credentials(login)), n["fire"]))
}

func (n node) sendFire(login, key string) string {
	ctx, cancel := context.WithTimeout(context.Background(), must.Timeout)
	defer cancel()
	c, err := n.dialFire(ctx, login)
	if err != nil {
		return noLogin
	}
	defer c.Close()
	return outcome(c.Publish(ctx, fire.Message{Exchange: "amq.topic", Key: key}), "refused for user")
}

// mqttClient is connected if its result is ok.
type mqttClient struct {
	paho.Client
	result string
	lost   chan error
}

func (n node) dialMQTT(login, id string, edit func(*paho.ClientOptions)) mqttClient {
	c := mqttClient{lost: make(chan error, 1)}
	o := paho.NewClientOptions().AddBroker("tcp://" + n["mqtt"]).SetClientID(id).SetProtocolVersion(4).SetAutoReconnect(false)
	o.Username, o.Password = credentials(login)
	o.SetConnectionLostHandler(func(_ paho.Client, err error) { c.lost <- err })
	if edit != nil {
		edit(o)
	}
	c.Client = paho.NewClient(o)
	token := c.Connect().(*paho.ConnectToken)
	token.Wait()
	c.result = cmp.Or(map[byte]string{0: ok, 4: noLogin, 5: denied}[token.ReturnCode()], fmt.Sprint(token.Error()))
	return c
}

// await treats a closed connection as a denial, because MQTT 3 has no other way to refuse a
// publish.
func (c mqttClient) await(token paho.Token) string {
	select {
	case <-token.Done():
	case <-c.lost:
		return denied
	case <-time.After(must.Timeout):
		return "timeout"
	}
	if token.Error() != nil {
		return denied
	}
	if subscribed, is := token.(*paho.SubscribeToken); is {
		for _, code := range subscribed.Result() {
			if code > 2 {
				return denied
			}
		}
	}
	return ok
}

func (n node) mqtt(login, id string, op func(mqttClient) paho.Token) string {
	c := n.dialMQTT(login, id, nil)
	if c.result != ok {
		return c.result
	}
	defer c.Disconnect(1000)
	return c.await(op(c))
}

func (n node) sendMQTT(login, key string) string {
	topic := strings.ReplaceAll(key, ".", "/")
	return n.mqtt(login, login+topic, func(c mqttClient) paho.Token { return c.Publish(topic, 1, false, "") })
}

func (n node) subscribeMQTT(login, filter string) string {
	return n.mqtt(login, login+"-sub-"+filter, func(c mqttClient) paho.Token { return c.Subscribe(filter, 1, nil) })
}

type stompClient struct {
	net.Conn
	in *bufio.Reader
}

func (n node) dialSTOMP(login string) (c stompClient, result string) {
	socket, err := net.Dial("tcp", n["stomp"])
	if err != nil {
		return c, err.Error()
	}
	c.Conn = socket
	c.SetDeadline(time.Now().Add(must.Timeout))
	c.in = bufio.NewReader(c)
	headers := ""
	if user, password := credentials(login); login != "" {
		headers = "login:" + user + "\npasscode:" + password + "\n"
	}
	if !strings.Contains(c.call("CONNECT\n"+headers), "CONNECTED") {
		c.Close()
		return c, noLogin
	}
	return c, ok
}

func (c stompClient) call(head string) string {
	io.WriteString(c, head+"\n\x00")
	return c.next()
}

func (c stompClient) next() string {
	frame, _ := c.in.ReadString(0)
	return frame
}

func (n node) sendSTOMP(login, key string) string {
	c, result := n.dialSTOMP(login)
	if result != ok {
		return result
	}
	defer c.Close()
	if frame := c.call("SEND\ndestination:/topic/" + key + "\nreceipt:1\n"); !strings.Contains(frame, "RECEIPT") {
		return outcome(errors.New(frame), "access_refused")
	}
	return ok
}

// createStream logs in with the user's name as its password, so a wrong password becomes a wrong
// name.
func (n node) createStream(login, name string) string {
	_, password := credentials(login)
	c := rawstream.Dial(n["stream"], password)
	defer c.Close()
	if c.Err != nil {
		return noLogin
	}
	c.Send(rawstream.Request(wire.Create).Text("stream-" + name).Map())
	response := c.Receive(wire.Create | wire.Response)
	response.U32()
	code := wire.Code(response.U16())
	return cmp.Or(map[wire.Code]string{wire.OK: ok, wire.StreamExists: ok, wire.AccessRefused: denied}[code], fmt.Sprint(code, c.Err))
}
