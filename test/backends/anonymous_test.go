package backends_test

import (
	"fmt"
	"io"
	"net"
	"net/url"
	"testing"

	paho "github.com/eclipse/paho.mqtt.golang"
)

func useSocket(o *paho.ClientOptions, socket net.Conn) {
	o.SetCustomOpenConnectionFn(func(*url.URL, paho.ClientOptions) (net.Conn, error) { return socket, nil })
}

// fromRemote claims another host's address in a PROXY header.
func fromRemote(o *paho.ClientOptions) {
	o.SetCustomOpenConnectionFn(func(broker *url.URL, _ paho.ClientOptions) (net.Conn, error) {
		socket, err := net.Dial("tcp", broker.Host)
		if err == nil {
			_, err = io.WriteString(socket, "PROXY TCP4 192.0.2.7 127.0.0.1 40000 1883\r\n")
		}
		return socket, err
	})
}

func TestAnonymousKeys(t *testing.T) {
	t.Parallel()
	const device = "anonymous_login_user = device\nanonymous_login_pass = device\n"
	for conf, results := range map[string][3]string{ // of a publish that only guest may make
		"":                            {ok, ok, ok},
		"anonymous_login_user = none": {noLogin, noLogin, noLogin},
		device:                        {denied, denied, ok},
		device + "stomp.default_user = device\nstomp.default_pass = device": {denied, denied, denied},
		device + "mqtt.allow_anonymous = false":                             {denied, noLogin, ok},
		"anonymous_login_pass = wrong\nstomp.default_pass = wrong":          {noLogin, noLogin, noLogin},
		"auth_mechanisms.1 = EXTERNAL\nmqtt.allow_anonymous = true":         {noLogin, ok, ok},
	} {
		s := start(t, nil, "rabbitmq.conf", conf)
		s.addUser(t, "device")
		s.admin(t, "PUT", "/topic-permissions/%2F/device", `{"exchange":"amq.topic","write":"^public","read":"^public"}`)
		for i, protocol := range []string{"AMQP 1.0", "MQTT", "STOMP"} {
			want(t, fmt.Sprintf("%s with %q", protocol, conf), senders[protocol](s.node, "", "admin"), results[i])
			if results[i] == denied {
				want(t, protocol+" on its own topic", senders[protocol](s.node, "", "public"), ok)
			}
		}
	}
}

func TestRemoteAnonymousClients(t *testing.T) {
	t.Parallel()
	for conf, result := range map[string]string{
		"loopback_users = none\nmqtt.allow_anonymous = true":                                         ok,
		"anonymous_login_user = device\nanonymous_login_pass = device":                               ok,
		"anonymous_login_user = device\nanonymous_login_pass = device\nloopback_users.device = true": noLogin,
		"mqtt.allow_anonymous = true":                                                                noLogin,
		"loopback_users = none":                                                                      noLogin,
	} {
		s := start(t, flags{"proxy-protocol": "mqtt", "trusted-proxies": "127.0.0.1"}, "rabbitmq.conf", conf)
		s.addUser(t, "device")
		want(t, conf, s.dialMQTT("", "device", fromRemote).result, result)
	}
}

func TestScopeOfMechanisms(t *testing.T) {
	t.Parallel()
	key, flag := start(t, nil, "rabbitmq.conf", "auth_mechanisms.1 = EXTERNAL"), start(t, flags{"auth-mechanisms": "EXTERNAL"})
	for _, protocol := range []string{"MQTT", "STOMP"} {
		want(t, protocol+" with RabbitMQ's key", senders[protocol](key.node, "guest", "a"), ok)
		want(t, protocol+" with FireMQ's flag", senders[protocol](flag.node, "guest", "a"), noLogin)
	}
	want(t, "AMQP", key.sendAMQP10("guest", "a"), noLogin)
}
