package session_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/auth"
	"github.com/firemq/firemq/broker/message"
	amqpwire "github.com/firemq/firemq/frames/amqp"
	fmq1wire "github.com/firemq/firemq/frames/fmq1"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/leak"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/procs"
	"github.com/firemq/firemq/internal/testuser"
	"github.com/firemq/firemq/internal/vfs"
	"github.com/firemq/firemq/session"
	"github.com/firemq/firemq/session/internal/sessiontest"
	"github.com/firemq/firemq/session/mqtt"
)

// The contract: what every protocol must do in the same way, because the driver and the broker own it.

func TestMain(m *testing.M) {
	procs.ForcedWorkers = 4
	os.Exit(leak.Main(m.Run))
}

// The test's issuer takes verifyTime for each token.
const (
	verifyTime  = 3 * time.Second
	validToken  = "ey.valid."
	forgedToken = "ey.forged."
)

// scene is a broker with the queues q and other, bound to amq.topic by their names, and the stream s.
type scene struct {
	*testing.T
	protocol
	broker *broker.Broker
	hub    *mqtt.Hub
	log    bytes.Buffer
}

// forEachProtocol runs test on a fake clock.
func forEachProtocol(t *testing.T, test func(*scene)) {
	for name, p := range protocols {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { test(newScene(t, p)) })
		})
	}
}

func newScene(t *testing.T, p protocol, configure ...func(*broker.Options)) *scene {
	o := broker.Options{
		Start:  broker.Snapshot{VHosts: []string{"/"}},
		Codecs: map[message.Encoding]message.Codec{message.AMQP: amqpwire.PropertyCodec{}, message.FMQ1: fmq1wire.Codec{}},
		Login: broker.LoginOptions{VerifyToken: func(token string) (*auth.User, error) {
			<-time.After(verifyTime) // on the clock of synctest
			if token != validToken {
				return nil, errors.New("invalid signature")
			}
			return auth.TokenUser("guest", []string{"configure:*/*", "write:*/*", "read:*/*"}, time.Now().Add(time.Minute)), nil
		}},
	}
	for _, f := range configure {
		f(&o)
	}
	b, _, err := broker.Open(o)
	if err != nil {
		t.Fatal(err)
	}
	s := &scene{T: t, protocol: p, broker: b}
	if s.hub, err = mqtt.Open(b, mqtt.HubOptions{}); err != nil || testuser.AddGuest(b) != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		s.hub.Close()
		if err := b.Close(); err != nil || b.Budget().Held() != 0 {
			t.Errorf("close: %v; %d bytes of input are still accounted for", err, b.Budget().Held())
		}
	})
	admin, _ := b.Administer("/")
	defer admin.Close()
	for _, name := range []string{"q", "other"} {
		_, e := admin.DeclareQueue(&broker.QueueDeclare{Name: name})
		s.must(e)
		s.must(admin.BindQueue(name, "amq.topic", name, nil))
	}
	_, e := admin.DeclareQueue(&broker.QueueDeclare{Name: "s", Durable: true, Args: table.Table{{Name: "x-queue-type", Value: table.StringValue("stream")}}})
	s.must(e)
	return s
}

func (s *scene) must(e *broker.Error) {
	s.Helper()
	if e != nil {
		s.Fatal(e)
	}
}

// want compares the number of connections, and of messages in all queues.
func (s *scene) want(when string, connections, messages int) {
	s.Helper()
	got := 0
	for _, name := range []string{"q", "other", "s"} {
		q, _ := s.broker.Queue("/", name)
		got += q.Counts().Ready
	}
	if open := s.broker.Objects().Connections; open != connections || got != messages {
		s.Fatalf("%s: %d connections and %d messages, want %d and %d; log:\n%s", when, open, got, connections, messages, &s.log)
	}
}

// wantLog compares the messages of the log lines since the last call.
func (s *scene) wantLog(messages ...string) {
	s.Helper()
	var got []string
	for line := range strings.Lines(s.log.String()) {
		if !strings.Contains(line, ` peer="127.0.0.1:50000 -> 127.0.0.1:5672" user=guest vhost=`) || strings.Contains(line, "ey.") {
			s.Errorf("the line does not identify the connection, or has its secret: %s", line)
		}
		got = append(got, strings.Split(line, `"`)[1])
	}
	if !slices.Equal(got, messages) {
		s.Errorf("logged %q, want %q", got, messages)
	}
	s.log.Reset()
}

// client is the transport of one connection.
type client struct {
	sessiontest.Outbox
	session session.Session
	unread  []byte
	lost    bool
}

func (s *scene) dial(input string) *client {
	c := new(client)
	c.session = s.start(c, s.broker, s.hub, slog.New(slog.NewTextHandler(&s.log, nil)))
	s.Cleanup(c.lose)
	c.session.OnTick(time.Now().UnixNano())
	c.send(input)
	return c
}

func (c *client) send(input string) {
	c.unread = append(c.unread, input...)
	if len(c.unread) > 0 && !c.Closed {
		lent := bytes.Clone(c.unread)
		n, _ := c.session.OnData(lent)
		clear(lent) // the transport reuses its buffer
		c.unread = c.unread[n:]
	}
	c.wait(0)
}

// wait lets time pass, and runs the connection until it is idle.
func (c *client) wait(d time.Duration) {
	<-time.After(d)
	c.ReadAt = time.Now().UnixNano()
	c.session.OnTick(c.ReadAt)
	for synctest.Wait(); c.Tasks() > 0 && !c.lost; synctest.Wait() {
		c.Run()
	}
	if c.Closed {
		c.lose()
	}
}

func (c *client) lose() {
	if !c.lost {
		c.lost = true
		c.session.OnClose(io.EOF)
	}
}

func (c *client) received(text string) bool { return strings.Contains(string(c.Take()), text) }

func (s *scene) message() string { return s.publish(new(table.Properties)) }

func TestUserRestrictedToKafka(t *testing.T) {
	forEachProtocol(t, func(s *scene) {
		open := s.dial(s.connect("guest"))
		s.want("without the tag", 1, 0)
		stored, _ := s.broker.Users().User("guest")
		tagged := *stored
		tagged.Tags = []string{auth.KafkaOnlyTag}
		must.Get(s.broker.Users().PutUser(tagged))(s)
		s.broker.UsersChanged("guest")
		open.wait(0)
		open.wait(time.Second)                               // the close timeout counts from a tick
		open.wait(session.DefaultCloseTimeout + time.Second) // the client does not confirm the close
		if s.dial(s.connect("guest") + s.message()).received("host header") {
			s.Error("the refusal blames the vhost")
		}
		if strings.HasSuffix(strings.ToLower(s.Name()), "/kafka") {
			s.want("with the tag", 2, 1)
		} else {
			s.want("with the tag", 0, 0)
		}
	})
}

func TestWrongPassword(t *testing.T) {
	forEachProtocol(t, func(s *scene) {
		if c := s.dial(s.connect("wrong") + s.message()); !c.received(s.refusal) {
			s.Error("the client is not told")
		}
		s.want("after the refusal", 0, 0)
		s.wantLog("login refused")
	})
}

func TestThrottledLogin(t *testing.T) {
	forEachProtocol(t, func(s *scene) {
		for i := range 20 {
			s.dial(s.connect(fmt.Sprint("guess", i))).lose()
		}
		s.log.Reset()
		c := s.dial(s.connect("guest") + s.message())
		c.wait(broker.LoginPause - 1)
		if c.received(s.refusal) || c.Closed || c.Paused != 0 {
			s.Errorf("during the pause: refused, closed (%t) or not read (%#x)", c.Closed, c.Paused)
		}
		c.wait(1)
		if !c.received(s.refusal) {
			s.Error("the client is not told after the pause")
		}
		s.want("after the refusal", 0, 0)
		s.wantLog("login refused")
	})
}

func TestSlowLoginKeepsPipelinedInput(t *testing.T) {
	forEachProtocol(t, func(s *scene) {
		began, message := time.Now(), s.message()
		c := s.dial(s.connect(validToken) + message[:3])
		if time.Since(began) > 0 || c.Paused == 0 {
			s.Error("the login blocks the reader, or input is unlimited meanwhile")
		}
		c.send(message[3:5]) // a read that was in progress
		s.want("during the login", 0, 0)
		c.wait(verifyTime)
		c.send(message[5:])
		c.wait(time.Second)
		s.want("after the login", 1, 1)
		if c.Paused != 0 {
			s.Errorf("reading is still paused: %#x", c.Paused)
		}
		s.wantLog("connection open")
	})
}

func TestSlowLoginFails(t *testing.T) {
	forEachProtocol(t, func(s *scene) {
		refused, gone := s.dial(s.connect(forgedToken)+s.message()), s.dial(s.connect(validToken)+s.message())
		gone.lose()
		refused.wait(verifyTime)
		gone.Run()
		if !refused.received(s.refusal) {
			s.Error("the client is not told")
		}
		s.want("after the logins", 0, 0)
		s.wantLog("login refused")
	})
}

func TestTokenRenewal(t *testing.T) {
	for token, accepted := range map[string]bool{validToken: true, forgedToken: false} {
		forEachProtocol(t, func(s *scene) {
			if s.renew == nil {
				return
			}
			c := s.dial(s.connect(validToken))
			c.wait(verifyTime)
			c.wait(40 * time.Second)
			c.send(s.renew(token))
			c.wait(verifyTime)
			c.wait(20 * time.Second) // the first token has expired
			c.wait(session.DefaultCloseTimeout)
			if c.Closed == accepted {
				s.Errorf("after renewing with %s, closed is %t", token, c.Closed)
			}
			if !accepted {
				s.wantLog("connection open", "new token refused")
			}
		})
	}
}

func TestRenewalEndsPublishersWithoutPermission(t *testing.T) {
	const metadataUpdate, vhostRefused = "\x00\x10\x00\x01\x00\x06", "\x80\x13\x00\x01\x00\x00\x00\x01\x00\x0c"
	for _, c := range []struct {
		protocol string
		cleared  bool // all permissions, which closes the connection
		want     string
	}{
		{"stream", false, metadataUpdate}, {"stream", true, vhostRefused},
		{"AMQP 1.0", false, "write access to exchange"}, {"AMQP 1.0", true, "access to vhost"},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newScene(t, protocols[c.protocol])
			client := s.dial(s.connect("guest"))
			_, err := s.broker.Users().SetPermissions(auth.Permission{User: "guest", VHost: "/", Configure: ".*", Read: ".*"})
			if c.cleared {
				s.broker.Users().ClearPermissions("guest", "/")
			}
			client.send(s.renew("guest"))
			client.wait(session.DefaultCloseTimeout)
			client.wait(session.DefaultCloseTimeout)
			if got := string(client.Take()); err != nil || !strings.Contains(got, c.want) || client.Closed != c.cleared {
				t.Errorf("%+v: %v; closed is %t after %q", c, err, client.Closed, got)
			}
		})
	}
}

func TestHandshakeTimeout(t *testing.T) {
	forEachProtocol(t, func(s *scene) {
		c := s.dial(s.connect("guest")[:9])
		c.wait(session.DefaultHandshakeTimeout - time.Second)
		early := c.Closed
		c.wait(2 * time.Second)
		if early || !c.Closed {
			s.Errorf("closed is %t before the timeout and %t after it", early, c.Closed)
		}
	})
}

func TestBrokerClosesTheConnection(t *testing.T) {
	forEachProtocol(t, func(s *scene) {
		c := s.dial(s.connect("guest") + s.message())
		c.wait(time.Second)
		c.Take()
		s.broker.CloseConnections(broker.ErrShutdown, func(*broker.ConnInfo, string) bool { return true })
		c.wait(0)
		if got := string(c.Take()); !strings.Contains(got, s.shutdown) || s.shutdown == "" && (got != "" || !c.Closed) {
			s.Errorf("the client received %q", got)
		}
		c.send(s.message())
		c.wait(session.DefaultCloseTimeout + time.Second) // the client does not respond
		s.want("after the close", 0, 1)
		s.wantLog("connection open", "connection closed by the broker")
	})
}

func TestStreamConfirmsPrecedeTheClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var disk vfs.Gate
		s := newScene(t, protocols["stream"], func(o *broker.Options) {
			o.FS, o.JournalDir = &vfs.Faults{FS: vfs.NewMem(), Check: disk.Check}, "/journal"
		})
		c := s.dial(s.connect("guest"))
		disk.Shut()
		c.send(s.message())
		s.broker.CloseConnections(broker.ErrShutdown, func(*broker.ConnInfo, string) bool { return true })
		c.wait(time.Second)
		c.Take()
		disk.Open()
		c.wait(time.Second)
		const publishConfirm = "\x00\x03\x00\x01"
		if !c.received(publishConfirm) || !c.Closed {
			t.Errorf("no confirm, or closed is %t", c.Closed)
		}
	})
}

func TestMQTTShutdownAsRabbitMQ(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, protocols["MQTT"], func(o *broker.Options) { o.Product = "RabbitMQ" })
		// An operator's reason is text, whatever it says.
		operator := &broker.Error{Kind: broker.ConnectionForced, Text: broker.ErrShutdown.Text}
		for reason, want := range map[*broker.Error]string{broker.ErrShutdown: "", operator: "\x98"} {
			c := s.dial(s.connect("guest"))
			c.Take()
			s.broker.CloseConnections(reason, func(*broker.ConnInfo, string) bool { return true })
			c.wait(0)
			if got := string(c.Take()); !c.Closed || (got == "") != (want == "") || !strings.Contains(got, want) {
				t.Errorf("received %q, want %q; closed is %t", got, want, c.Closed)
			}
		}
	})
}

// A large frame before the login must not count as a large message that has ended after it.
func TestLargeLoginFrame(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, protocols["MQTT"])
		long := "\xff\xff" + strings.Repeat("x", 0xffff)
		rest := counted("MQTT") + "\x04\x06\x00\x00" + long + long + long // client ID, will topic and will
		connect := string(binary.AppendUvarint([]byte{0x10}, uint64(len(rest)))) + rest
		c := s.dial(connect[:len(connect)-1])
		c.send(connect[len(connect)-1:])
		s.want("after the login", 1, 0)
		s.broker.LimitUnfinished(1 << 20) // only the oldest sender of a large message may exceed this
		if sender := s.dial(s.connect("guest") + "\x30\x80\x80\x80\x02"); sender.Paused != 0 {
			t.Error("a message of 4 MiB waits for the first client")
		}
	})
}

func TestLostSocket(t *testing.T) {
	forEachProtocol(t, func(s *scene) {
		c := s.dial(s.connect("guest") + s.message() + s.message()[:5])
		c.wait(time.Second)
		c.lose()
		s.want("after the loss", 0, 1)
		if log := s.log.String(); strings.Count(log, "\n") != 2 || !strings.Contains(log, "=EOF duration=1s") {
			s.Errorf("log:\n%s", log)
		}
	})
}

func TestPublishRules(t *testing.T) {
	header := func(name string, v table.Value) table.Properties {
		return table.Properties{Has: table.HasHeaders, Headers: table.Table{{Name: name, Value: v}}}
	}
	keys := table.Value{Kind: table.Array, List: []table.Value{table.StringValue("other")}}
	for name, rule := range map[string]struct {
		properties table.Properties
		now, later int // messages
	}{
		"delay":         {header("x-delay", table.StringValue("2000")), 0, 1},
		"expiration":    {table.Properties{Has: table.HasExpiration, Expiration: "1000"}, 1, 0},
		"CC":            {header("CC", keys), 2, 2},
		"BCC":           {header("BCC", keys), 2, 2},
		"own user ID":   {table.Properties{Has: table.HasUserID, UserID: "guest"}, 1, 1},
		"other user ID": {table.Properties{Has: table.HasUserID, UserID: "admin"}, 0, 0},
		"empty user ID": {table.Properties{Has: table.HasUserID}, 0, 0},
		"reply-to":      {table.Properties{Has: table.HasReplyTo, ReplyTo: broker.ReplyTo}, 0, 0}, // without a consumer
	} {
		t.Run(name, func(t *testing.T) {
			forEachProtocol(t, func(s *scene) {
				if !slices.Contains(s.rules, name) {
					return
				}
				c := s.dial(s.connect("guest") + s.publish(&rule.properties))
				open := s.broker.Objects().Connections // some protocols end the connection on a refusal
				s.want("at once", open, rule.now)
				c.wait(3 * time.Second)
				s.want("later", open, rule.later)
				if refused := strings.Contains(s.log.String(), "level=WARN"); refused != (rule.now+rule.later == 0) {
					s.Errorf("log:\n%s", &s.log)
				}
			})
		})
	}
}

func TestDirectReplyToOverSTOMP(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, protocols["STOMP"])
		c := s.dial(s.connect("guest") + "SUBSCRIBE\ndestination:/amq/queue/q\n\n\x00SUBSCRIBE\ndestination:/amq/queue/amq.rabbitmq.reply-to\n\n\x00" +
			s.publish(&table.Properties{Has: table.HasReplyTo, ReplyTo: broker.ReplyTo}))
		_, address, _ := strings.Cut(string(c.Take()), "\nreply-to:")
		address, _, _ = strings.Cut(address, "\n")
		c.send("SEND\ndestination:" + address + "\n\nresponse\x00")
		if !c.received("response") {
			t.Errorf("nothing arrives from the reply address %q; log:\n%s", address, &s.log)
		}
	})
}
