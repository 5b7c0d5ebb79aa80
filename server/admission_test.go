package server

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/must"
	fire "github.com/firemq/firemq/sdk/go"
)

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestAdministratorAlarmsBlockOnlyPublishes(t *testing.T) {
	for name, set := range map[string]func(s *Server, on bool) error{
		"memory": func(s *Server, on bool) error { s.ForceAlarm(broker.PauseMemory, on); return nil },
		"disk":   func(s *Server, on bool) error { s.ForceAlarm(broker.PauseDisk, on); return nil },
		"limit of 10 bytes": func(s *Server, on bool) error {
			return s.SetMemoryLimit(map[bool]string{true: "10", false: "0"}[on], 0)
		},
	} {
		t.Run(name, func(t *testing.T) {
			s, _ := run(t, Options{AMQP: free, Fire: free})
			conn, err := amqp.Dial("amqp://" + s.AMQPAddr().String())
			noError(t, err)
			defer conn.Close()
			blocked := conn.NotifyBlocked(make(chan amqp.Blocking, 2))
			noError(t, set(s, true))
			defer set(s, false)
			ch, err := conn.Channel()
			noError(t, err)
			noError(t, ch.ExchangeDeclare("x", "direct", false, false, false, false, nil))
			_, err = ch.QueueDeclare("q", false, false, false, false, nil)
			noError(t, err)
			noError(t, ch.Publish("", "q", false, false, amqp.Publishing{Body: []byte("m")}))
			<-blocked
			if n := s.Broker().Totals().Ready; n != 0 {
				t.Fatalf("%d messages were enqueued during the alarm", n)
			}
			noError(t, set(s, false))
			must.Eventually(t, "the message is enqueued", func() bool { return s.Broker().Totals().Ready == 1 })
		})
	}
}

var localClient = &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}

func TestOldPasswordDoesNotLockOutTheNewOne(t *testing.T) {
	s, _ := run(t, Options{})
	for i := range 500 {
		s.Broker().Authenticate("guest", fmt.Sprint("old", i%3), localClient)
		if _, e := s.Broker().Authenticate("guest", "guest", localClient); e != nil {
			t.Fatalf("after %d retries of old passwords: %s", i+1, e.Cause)
		}
	}
}

func TestForwardedRequestsAreNotLocal(t *testing.T) {
	s, _ := run(t, Options{HTTP: free})
	noError(t, s.Broker().AddFirstUser("app", "app"))
	relay := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: s.HTTPAddr().String()})
	transport := new(http.Transport)
	defer transport.CloseIdleConnections()
	relay.Transport = transport
	front := httptest.NewServer(relay)
	defer front.Close()
	for user, allowed := range map[string]bool{"guest": false, "app": true} {
		authority := user + ":" + user + "@" + front.Listener.Addr().String()
		res, err := front.Client().Get("http://" + authority + "/api/whoami")
		noError(t, err)
		res.Body.Close()
		if (res.StatusCode == http.StatusOK) != allowed {
			t.Errorf("%s over HTTP: %s", user, res.Status)
		}
		c, err := fire.Dial(within(t), "ws://"+authority+"/fire")
		if (err == nil) != allowed {
			t.Errorf("%s over WebSocket: %v", user, err)
		}
		if err == nil {
			c.Close()
		}
	}
}

func TestWebSocketKeyIsValidated(t *testing.T) {
	s, _ := run(t, Options{HTTP: free})
	transport := new(http.Transport)
	defer transport.CloseIdleConnections()
	for key, want := range map[string]int{
		"AAAAAAAAAAAAAAAAAAAAAA==": 101, "abc": 400, "AAAAAAAAAAAAAAAAAAAAAAAA": 400, "!!!!!!!!!!!!!!!!!!!!!!==": 400,
	} {
		req, err := http.NewRequestWithContext(within(t), "GET", "http://"+s.HTTPAddr().String()+"/fire", nil)
		noError(t, err)
		req.Header = http.Header{
			"Connection": {"Upgrade"}, "Upgrade": {"websocket"}, "Sec-Websocket-Version": {"13"}, "Sec-Websocket-Key": {key},
		}
		res, err := transport.RoundTrip(req)
		noError(t, err)
		res.Body.Close()
		if res.StatusCode != want {
			t.Errorf("key %q: %s, want %d", key, res.Status, want)
		}
	}
}
