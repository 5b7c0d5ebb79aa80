package backends_test

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	paho "github.com/eclipse/paho.mqtt.golang"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/testca"
)

// The short TTL makes checks wait for the backend wherever they are.
func TestEveryProtocolAsksTheBackend(t *testing.T) {
	t.Parallel()
	f := startService(t, nil).flags(flags{"auth-permission-ttl": "5ms"})
	for name, s := range map[string]*site{"standalone": start(t, f), "follower": startFollower(t, f)} {
		for protocol, send := range senders {
			for _, c := range [][3]string{{"web", "open", ok}, {"web", "secret", denied}, {"web:wrong", "open", noLogin}, {"guest", "secret", ok}} {
				want(t, fmt.Sprint(name, " ", protocol, c[:2]), send(s.node, c[0], c[1]), c[2])
			}
		}
		want(t, "subscription", s.subscribeMQTT("web", "$share/group/open"), ok)
		want(t, "refused subscription", s.subscribeMQTT("web", "secret"), denied)
		want(t, "alternate exchange", s.amqp("web", "/", func(ch *amqp.Channel) error {
			return ch.ExchangeDeclare("x", "direct", false, false, false, false, amqp.Table{"alternate-exchange": "secret"})
		}), denied)
		s.admin(t, "PUT", "/vhosts/secret", "")
		want(t, "vhost", s.amqp("web", "secret", nothing), noVHost)
		want(t, "tags", s.api("webui", "GET", "/whoami", ""), `200 {"name":"webui","tags":["management","policymaker"],"is_internal_user":false}`)
		want(t, "visible vhosts", s.api("webui", "GET", "/vhosts?columns=name", ""), `200 [{"name":"/"}]`)
		want(t, "no tags", s.api("web", "GET", "/whoami", "")[:3], "401")
		want(t, "API declaration", s.api("webui", "PUT", "/queues/%2F/open", "{}")[:3], "201")
		want(t, "refused API declaration", s.api("webui", "PUT", "/queues/%2F/secret", "{}")[:3], "401")
	}
}

func TestExternalUserGainsNothingFromAStoredUser(t *testing.T) {
	t.Parallel()
	s := start(t, startService(t, nil).flags(nil))
	s.admin(t, "PUT", "/users/webui", `{"password":"other","tags":"administrator"}`)
	s.admin(t, "PUT", "/permissions/%2F/webui", everything)
	want(t, "permissions", s.amqp("webui", "/", declare("secret")), denied)
	want(t, "tags", s.api("webui", "GET", "/users", "")[:3], "401")
	shovel := `{"value":{"src-uri":"amqp://","src-queue":"secret","dest-uri":"amqp://","dest-queue":"open"}}`
	want(t, "shovel", s.api("webui", "PUT", "/parameters/shovel/%2F/s", shovel)[:3], "400")
}

func TestBurstKeepsItsOrderAcrossWaits(t *testing.T) {
	t.Parallel()
	s := start(t, startService(t, nil).flags(nil))
	const count = 600 // more keys than a connection remembers
	want(t, "burst", s.amqp("web", "/", func(ch *amqp.Channel) error {
		must.Succeed(t, bind("all", "#")(ch))
		for i := range 2 * count {
			must.Succeed(t, ch.Publish("amq.topic", fmt.Sprint("key.", i%count), false, false, amqp.Publishing{Body: fmt.Append(nil, i), DeliveryMode: 2}))
		}
		deliveries := must.Get(ch.Consume("all", "", true, false, false, false, nil))(t)
		for i := range 2 * count {
			want(t, "body", string(must.Receive(t, deliveries).Body), fmt.Sprint(i))
		}
		return nil
	}), ok)
}

func TestSlowBackendDelaysOnlyItsClients(t *testing.T) {
	t.Parallel()
	service := startService(t, nil)
	s := start(t, service.flags(flags{"auth-http-timeout": "1m", "handshake-timeout": "1m"}))
	var stalled atomic.Int32
	release := make(chan struct{})
	service.intercept(func(_ http.ResponseWriter, r *http.Request) bool {
		if user := r.Form.Get("username"); user == "web-login" || strings.Contains(r.Form.Get("name")+r.Form.Get("routing_key"), "slow") ||
			user == "web-vhost" && r.URL.Path == "/vhost" {
			stalled.Add(1)
			<-release
		}
		return false
	})
	var waiting sync.WaitGroup
	count := int32(0)
	wait := func(what string, attempt func() string) {
		count++
		waiting.Go(func() { want(t, what, attempt(), ok) })
	}
	for protocol, send := range senders {
		wait(protocol+" login", func() string { return send(s.node, "web-login", "open") })
		wait(protocol+" vhost", func() string { return send(s.node, "web-vhost", "open") })
		wait(protocol+" permission", func() string { return send(s.node, "web", "slow") })
	}
	// These checks are near the topology lock and the lock of the MQTT sessions.
	wait("binding", func() string { return s.amqp("web", "/", bind("q", "slow")) })
	wait("alternate exchange", func() string {
		return s.amqp("web", "/", func(ch *amqp.Channel) error {
			return ch.ExchangeDeclare("x", "direct", false, false, false, false, amqp.Table{"alternate-exchange": "slow"})
		})
	})
	wait("shared subscription", func() string {
		return s.mqtt("web", "member", func(c mqttClient) paho.Token { return c.Subscribe("$share/group/slow", 1, nil) })
	})
	watcher := must.Get(must.Get(s.dial("guest", "/"))(t).Channel())(t)
	must.Succeed(t, declare("first")(watcher))
	deliveries := must.Get(watcher.Consume("first", "", true, false, false, false, nil))(t)
	// The broker does not read this client's heartbeats for longer than their timeout.
	wait("heartbeats", func() string {
		c, err := amqp.DialConfig("amqp://web:web@"+s.node["amqp"], amqp.Config{Heartbeat: time.Second})
		return onChannel(c, err, func(ch *amqp.Channel) error {
			must.Succeed(t, publish("", "first")(ch))
			must.Succeed(t, ch.Publish("", "first", false, false, amqp.Publishing{DeliveryMode: 2}))
			return publish("amq.topic", "slow")(ch)
		})
	})
	must.Eventually(t, "all clients wait", func() bool { return stalled.Load() == count })
	heartbeatsMissed := time.After(3500 * time.Millisecond)

	must.Receive(t, deliveries)
	must.Receive(t, deliveries) // a publish before the stalled one is not held back
	for protocol, send := range senders {
		want(t, protocol+" stored user", send(s.node, "guest", "open"), ok)
		want(t, protocol+" other user", send(s.node, "web", "open"), ok)
	}
	want(t, "other binding", s.amqp("web", "/", bind("other", "open")), ok)
	want(t, "other subscription", s.subscribeMQTT("web", "$share/group/open"), ok)
	<-heartbeatsMissed
	close(release)
	waiting.Wait()
}

func TestHungBackendDoesNotDelayShutdown(t *testing.T) {
	t.Parallel()
	service := startService(t, nil)
	s := start(t, service.flags(flags{"auth-http-timeout": "1h", "handshake-timeout": "1m"}))
	stalled := make(chan struct{})
	service.intercept(func(_ http.ResponseWriter, r *http.Request) bool {
		if "/"+strings.TrimPrefix(r.Form.Get("username"), "web-") == r.URL.Path {
			stalled <- struct{}{}
			<-r.Context().Done()
		}
		return false
	})
	var clients sync.WaitGroup
	for _, user := range []string{"web-user", "web-vhost", "web-resource"} {
		clients.Go(func() { s.sendSTOMP(user, "open") })
		must.Receive(t, stalled)
	}
	stopped := make(chan error)
	go func() { stopped <- s.server.Shutdown(t.Context()) }()
	want(t, "shutdown", must.Receive(t, stopped), nil)
	clients.Wait()
}

func TestShovelOfAPolicymakerIsNotLocal(t *testing.T) {
	t.Parallel()
	s := start(t, startService(t, nil).flags(flags{"auth-backends": "internal_loopback,http"}))
	s.addUser(t, "app")
	shovel := `{"value":{"src-uri":"amqp://app:app@","src-queue":"secret","dest-uri":"amqp://app:app@","dest-queue":"open"}}`
	want(t, "shovel", s.api("webui", "PUT", "/parameters/shovel/%2F/s", shovel)[:3], "201")
	s.wantLog(t, "only an administrator's shovel may log in as the loopback user 'app'")
}

func TestFailuresDenyWithAReason(t *testing.T) {
	t.Parallel()
	service, elsewhere := startService(t, nil), startService(t, nil)
	s := start(t, service.flags(flags{"auth-http-timeout": "1s", "auth-http-method": "get"}))
	for reason, respond := range map[string]http.HandlerFunc{
		"status 500":          func(w http.ResponseWriter, r *http.Request) { http.Error(w, "allow "+r.URL.RawQuery, 500) },
		"starts with neither": func(w http.ResponseWriter, r *http.Request) { io.WriteString(w, "allowed "+r.URL.RawQuery) },
		"exceeds 8192 bytes":  func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "allow"+strings.Repeat(" ", 9000)) },
		"status 307": func(w http.ResponseWriter, r *http.Request) {
			http.Redirect(w, r, elsewhere.URL+r.RequestURI, http.StatusTemporaryRedirect)
		},
		"no response within 1s:": func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() },
	} {
		service.intercept(nil)
		c, err := s.dial("web", "/")
		service.intercept(func(w http.ResponseWriter, r *http.Request) bool {
			respond(w, r)
			return true
		})
		want(t, reason, onChannel(c, err, declare("q")), denied)
		s.wantLog(t, `authorization backend failed.*user=web.*name=q.*`+reason)
		want(t, reason, s.amqp("web:hunter2", "/", nothing), noLogin)
		s.wantLog(t, `login refused.*backend http failed.*`+reason)
	}
	want(t, "redirected requests", len(elsewhere.take("web")), 0)
	failing := func() bool {
		return strings.Contains(s.api("guest", "GET", "/health/report", ""), "auth-backend-failing")
	}
	want(t, "finding", failing(), true)
	service.intercept(nil)
	want(t, "wrong password", s.amqp("web:wrong", "/", nothing), noLogin)
	want(t, "finding after a response", failing(), false)
	service.Close()
	want(t, "dead backend", s.amqp("web:hunter2", "/", nothing), noLogin)
	s.wantLog(t, `authentication backend failed.*refused`)
	want(t, "stored user", s.amqp("guest", "/", declare("q")), ok)
	want(t, "password in the log", s.logged("hunter2"), false)
}

func TestConcurrentCallsAreBounded(t *testing.T) {
	t.Parallel()
	service := startService(t, nil)
	s := start(t, service.flags(flags{"auth-http-connections": "2"}))
	var requests atomic.Int32
	release := make(chan struct{})
	service.intercept(func(http.ResponseWriter, *http.Request) bool {
		requests.Add(1)
		<-release
		return false
	})
	var all sync.WaitGroup
	for range 20 {
		all.Go(func() { want(t, "login", s.amqp("web", "/", nothing), ok) })
	}
	must.Eventually(t, "two requests", func() bool { return requests.Load() >= 2 })
	want(t, "stored user", s.amqp("guest", "/", declare("q")), ok)
	want(t, "concurrent requests", requests.Load(), 2)
	close(release)
	all.Wait()
}

func TestCaches(t *testing.T) {
	t.Parallel()
	const user = "web&password=x ü+%"
	for _, c := range []struct {
		flags            flags
		allowed, refused int // requests of the second connection
	}{
		{flags{"auth-backends": "http"}, 4, 4},
		{flags{"auth-backends": "cache", "auth-cache-backend": "http", "auth-cache-ttl": "0"}, 4, 4},
		{flags{"auth-backends": "cache", "auth-cache-backend": "http", "auth-cache-ttl": "1h"}, 0, 1},
		{flags{"auth-backends": "cache", "auth-cache-backend": "http", "auth-cache-ttl": "1h", "auth-cache-refusals": "true"}, 0, 0},
		{flags{"auth-backends": "http+cache", "auth-cache-backend": "http", "auth-cache-ttl": "1h"}, 1, 2},
	} {
		service := startService(t, nil)
		s := start(t, service.flags(c.flags))
		secondRun := func(key, result string) int {
			for range 2 {
				service.take(user)
				want(t, key, s.amqp(user, "/", func(ch *amqp.Channel) (err error) {
					for i := 0; i < 20 && err == nil; i++ {
						err = publish("amq.topic", key)(ch)
					}
					return err
				}), result)
			}
			return len(service.take(user))
		}
		want(t, fmt.Sprint(c.flags), secondRun("open", ok), c.allowed)
		want(t, fmt.Sprint(c.flags), secondRun("secret", denied), c.refused)
		want(t, "wrong password", s.amqp(user+":wrong", "/", nothing), noLogin)
	}
}

func TestGuardsApplyToExternalUsers(t *testing.T) {
	t.Parallel()
	service := startService(t, nil)
	s := start(t, service.flags(flags{"loopback-users": "web-local", "proxy-protocol": "mqtt", "trusted-proxies": "127.0.0.1"}))
	want(t, "remote user", s.dialMQTT("web", "a", fromRemote).result, ok)
	want(t, "address", strings.Contains(service.take("web")[1], "ip=192.0.2.7"), true)
	want(t, "remote loopback user", s.dialMQTT("web-local", "b", fromRemote).result, noLogin)
	want(t, "local loopback user", s.amqp("web-local", "/", nothing), ok)

	s.admin(t, "PUT", "/vhosts/full", "")
	s.admin(t, "PUT", "/vhost-limits/full/max-connections", `{"value":0}`)
	want(t, "connection limit", s.amqp("web", "full", nothing), noVHost)

	must.Eventually(t, "throttling", func() bool {
		return s.api(fmt.Sprint("web-victim:", time.Now().UnixNano()), "GET", "/whoami", "")[:3] == "429"
	})
}

func TestSeparateChains(t *testing.T) {
	t.Parallel()
	f := startService(t, nil).flags(flags{
		"auth-backends": "internal_loopback,http+internal", "auth-api-backends": "internal",
		"proxy-protocol": "mqtt", "trusted-proxies": "127.0.0.1",
	})
	s := start(t, f)
	s.addUser(t, "app")
	s.admin(t, "PUT", "/users/webui", `{"password_hash":"","tags":"management"}`)
	s.admin(t, "PUT", "/permissions/%2F/webui", everything)
	want(t, "local stored user", s.amqp("app", "/", nothing), ok)
	want(t, "remote stored user", s.dialMQTT("app", "a", fromRemote).result, noLogin)
	want(t, "stored permissions", s.amqp("webui", "/", declare("secret")), ok)
	want(t, "no stored user", s.amqp("web", "/", nothing), noLogin)
	want(t, "API", s.api("webui", "GET", "/whoami", "")[:3], "401")
}

func TestWillOfAnExternalUser(t *testing.T) {
	t.Parallel()
	service := startService(t, nil)
	s := start(t, service.flags(flags{"auth-permission-ttl": "1ms"}))
	wills := make(chan paho.Message, 1)
	watcher := s.dialMQTT("guest", "watcher", nil)
	want(t, "subscription", watcher.await(watcher.Subscribe("will", 1, func(_ paho.Client, m paho.Message) { wills <- m })), ok)
	var socket net.Conn
	c := s.dialMQTT("web", "device", func(o *paho.ClientOptions) {
		socket = must.Get(net.Dial("tcp", s.node["mqtt"]))(t)
		useSocket(o.SetWill("will", "gone", 1, false), socket)
	})
	want(t, "publish", c.await(c.Publish("open", 1, false, "")), ok)
	socket.Close()
	defer c.Disconnect(0)
	want(t, "will", string(must.Receive(t, wills).Payload()), "gone")
}

func TestHTTPSVerifiesTheService(t *testing.T) {
	t.Parallel()
	ca := testca.New(t, "ca")
	own := ca.Issue(t, "broker")
	service := startService(t, mutualTLS(t, ca, "service"))
	for _, c := range []struct{ flag, value, result string }{
		{"min-version", "1.3", ok}, {"ca", testca.New(t, "other").CertFile, noLogin}, {"server-name", "other.example", noLogin},
	} {
		f := flags{"auth-http-tls-ca": ca.CertFile, "auth-http-tls-cert": own.CertFile, "auth-http-tls-key": own.KeyFile}
		f["auth-http-tls-"+c.flag] = c.value
		want(t, c.flag, start(t, service.flags(f)).amqp("web", "/", declare("q")), c.result)
		f["auth-http-tls-verify"] = "false"
		want(t, c.flag+" without verification", start(t, service.flags(f)).amqp("web", "/", declare("q")), ok)
	}
}
