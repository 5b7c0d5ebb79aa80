package security_test

import (
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

func wantOutput(t *testing.T, command, pattern string, env ...string) {
	t.Helper()
	r := brokertest.Run(t, "", env, strings.Fields(command)...)
	if text := r.Stderr + r.Stdout; !regexp.MustCompile(pattern).MatchString(text) {
		t.Errorf("%s: got %q, want %s", command, text, pattern)
	}
}

func TestDiagnosticsOfLogins(t *testing.T) {
	t.Parallel()
	s := start(t, 1, nil)
	pub, fires := "pub --queue q x --ca-file "+s.ca.File+" --url ", s.FiresAddr().String()
	certLogin := " --cert-login --cert-file " + s.client.File
	wantOutput(t, pub+"fires://"+fires, "--cert-file")
	wantOutput(t, pub+"fires://"+fires+certLogin, "a user with the certificate's name")
	wantOutput(t, pub+"amqps://"+s.AMQPSAddr().String()+certLogin, "a user with the certificate's name")
	wantOutput(t, "pub --queue q x --url fire://"+fires, "needs fires://")
	wantOutput(t, "ctl overview --ca-file "+s.ca.File+" --url https://"+s.HTTPSAddr().String(), "--cert-file")
	wantOutput(t, "ctl overview --url http://"+s.HTTPAddr().String()+" --pass "+s.token(claims{"exp": 1}), "token is expired")
	token := s.token(claims{"sub": "bob", "scope": "mq.read:other/*"})
	wantOutput(t, "pub --queue q x --url fire://guest:"+token+"@"+s.FireAddr().String(), "bob")
	s.wantLog(t, `user=bob .*refused for user 'bob'`)
}

func TestDiagnosticsOfConfiguration(t *testing.T) {
	t.Parallel()
	for _, flag := range []string{"--auth-mechanisms=EXTERNAL", "--mqtt-certificate-login", "--stomp-certificate-login"} {
		wantOutput(t, "config show "+flag, "warning: .*set --tls-client-ca")
	}
	conf, plugins := filepath.Join(t.TempDir(), "r.conf"), writeFile(t, "[rabbitmq_web_mqtt].")
	must.Succeed(t, os.WriteFile(conf, []byte("mqtt.listeners.tcp.1 = 1884\nweb_mqtt.tcp.port = 8080\n"), 0o600))
	wantOutput(t, "config check "+conf, "web_mqtt.tcp.port is ignored")
	wantOutput(t, "config check "+conf, `web_mqtt.tcp.port +applied`, "RABBITMQ_ENABLED_PLUGINS_FILE="+plugins)
	must.Succeed(t, os.Rename(plugins, filepath.Join(filepath.Dir(conf), "enabled_plugins")))
	wantOutput(t, "config check "+conf, `web_mqtt.tcp.port +applied`)
}

func TestDiagnosticsOfConnections(t *testing.T) {
	t.Parallel()
	s := start(t, 1, flags{"mqtt": anyPort, "stomp": anyPort, "stream": anyPort})
	env := "FIREMQ_HTTP_URL=http://" + s.HTTPAddr().String()
	wantOutput(t, "rabbitmqctl -q listeners", `^(.*purpose: .+\n)+$`, env)
	addresses := map[string]net.Addr{"amqp": s.AMQPAddr()}
	for _, l := range s.ExtraListeners() {
		addresses[l.Flag] = l.Bound
	}
	for _, p := range []struct{ module, open, close string }{
		{"mqtt", "\x10\x12\x00\x04MQTT\x04\x02\x00\x00\x00\x06sensor", "\xe0\x00"},
		{"stomp", "CONNECT\naccept-version:1.2\n\n\x00", "DISCONNECT\n\n\x00"},
		{
			"stream",
			"\x00\x00\x00\x1f\x00\x13\x00\x01\x00\x00\x00\x01\x00\x05PLAIN\x00\x00\x00\x0c\x00guest\x00guest" +
				"\x00\x00\x00\x0b\x00\x15\x00\x01\x00\x00\x00\x02\x00\x01/",
			"\x00\x00\x00\x0c\x00\x16\x00\x01\x00\x00\x00\x03\x00\x01\x00\x00",
		},
		{
			"amqp",
			"AMQP\x03\x01\x00\x00\x00\x00\x00\x19\x02\x01\x00\x00\x00\x53\x41\xc0\x0c\x01\xa3\x09ANONYMOUS" +
				"AMQP\x00\x01\x00\x00\x00\x00\x00\x11\x02\x00\x00\x00\x00\x53\x10\xc0\x04\x01\xa1\x01c",
			"\x00\x00\x00\x0c\x02\x00\x00\x00\x00\x53\x18\x45",
		},
	} {
		for _, goodbye := range []string{p.close, ""} {
			c := must.Get(net.Dial("tcp", addresses[p.module].String()))(t)
			defer c.Close()
			peer := ".*" + c.LocalAddr().String() + " -> " + c.RemoteAddr().String()
			must.Get(c.Write([]byte(p.open)))(t)
			s.wantLog(t, `"connection open"`+peer)
			if p.module == "mqtt" {
				wantOutput(t, "ctl list connections", `(?s)CLIENT-ID\n.*sensor`, env)
			}
			must.Get(c.Write([]byte(goodbye)))(t)
			if goodbye == "" {
				c.Close()
			}
			s.wantLog(t, `"connection (closed|lost)"`+peer+`.*duration=[\d.m]+s`)
		}
	}
}
