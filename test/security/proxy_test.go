//go:build linux

package security_test

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	fire "github.com/firemq/firemq/sdk/go"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// Proxies connect from 127.0.0.2, and their clients from 127.0.0.3.
var behindProxy = flags{"proxy-protocol": "amqp,amqps,https", "trusted-proxies": "127.0.0.2"}

func from(ip string) *net.Dialer { return &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(ip)}} }

func TestProxyProtocol(t *testing.T) {
	const v1 = "PROXY TCP4 192.0.2.1 192.0.2.9 1000 5672\r\n"
	const v2 = "\r\n\r\n\x00\r\nQUIT\n\x21\x11\x00\x0c\xc0\x00\x02\x02\xc0\x00\x02\x09\x03\xe8\x16\x28"
	everywhere(t, behindProxy, func(t *testing.T, s *site) {
		dial := func(ip, header, password string) (*amqp.Connection, error) {
			c := must.Get(from(ip).Dial("tcp", s.AMQPAddr().String()))(t)
			must.Get(io.WriteString(c, header))(t)
			login := &amqp.PlainAuth{Username: "guest", Password: password}
			return amqp.Open(c, amqp.Config{Vhost: "/", SASL: []amqp.Authentication{login}})
		}
		for i, header := range []string{v1, v2} {
			roundTrip(t, must.Get(dial("127.0.0.2", header, s.token(nil)))(t))
			s.wantLog(t, fmt.Sprintf(`connection open.*peer="192.0.2.%d:1000 `, i+1))
		}
		roundTrip(t, must.Get(dial("127.0.0.3", "", "guest"))(t))
		for name, c := range map[string][3]string{
			"unlisted proxy": {"127.0.0.3", v1, s.token(nil)},
			"no header":      {"127.0.0.2", "", s.token(nil)},
			"unknown guest":  {"127.0.0.2", "PROXY UNKNOWN\r\n", "guest"},
			"remote guest":   {"127.0.0.2", v1, "guest"},
		} {
			if _, err := dial(c[0], c[1], c[2]); err == nil {
				t.Errorf("%s: logged in", name)
			}
		}
	})
}

func runProxy(t *testing.T, address, name string, args ...string) {
	root := brokertest.Need(t, ".cache", "proxies", "usr")
	cmd := exec.Command(filepath.Join(root, "sbin", name), args...)
	cmd.Env = append(os.Environ(), "LD_LIBRARY_PATH="+strings.Join(must.Get(filepath.Glob(root+"/lib/*-gnu"))(t), ":"))
	cmd.Stdout, cmd.Stderr = t.Output(), t.Output()
	brokertest.Spawn(t, cmd)
	brokertest.AwaitListener(t, address)
}

func TestInteropHAProxy(t *testing.T) {
	everywhere(t, behindProxy, func(t *testing.T, s *site) {
		s.addCertificateUser(t)
		p := []string{brokertest.FreeAddress(t), brokertest.FreeAddress(t), brokertest.FreeAddress(t)}
		config := "global\n maxconn 50\ndefaults\n mode tcp\n source 127.0.0.2\n timeout connect 30s\n timeout client 30s\n timeout server 30s\n"
		for i, backend := range []net.Addr{s.AMQPAddr(), s.AMQPSAddr(), s.HTTPSAddr()} {
			version := []string{"send-proxy", "send-proxy-v2", "send-proxy-v2"}[i]
			config += fmt.Sprintf("listen l%d\n bind %s\n server mq %s %s\n", i, p[i], backend, version)
		}
		runProxy(t, p[2], "haproxy", "-db", "-f", writeFile(t, config))
		client := from("127.0.0.3")
		roundTrip(t, must.Get(amqp.DialConfig(fmt.Sprintf("amqp://token:%s@%s", s.token(nil), p[0]), amqp.Config{Dial: client.Dial}))(t))
		s.wantLog(t, `connection open.*peer="127.0.0.3:.*user=service`)
		roundTrip(t, must.Get(amqp.DialConfig("amqps://"+p[1], amqp.Config{
			Dial: client.Dial, TLSClientConfig: s.tls(s.client), SASL: []amqp.Authentication{&amqp.ExternalAuth{}},
		}))(t))
		s.wantLog(t, `connection open.*peer="127.0.0.3:.*user="CN=app`)
		via := &http.Transport{DialContext: client.DialContext, TLSClientConfig: s.tls(s.client)}
		send(via, s.token(nil), "PUT", fmt.Sprintf("https://%s/api/vhosts/v", p[2]), "{}")
		s.wantLog(t, `module=audit user=service peer=127.0.0.3:.* vhost=v`)
	})
}

const nginxConfig = `daemon off; master_process off; pid pid; error_log stderr; events {}
http {
  access_log off; client_body_temp_path t; proxy_temp_path t; fastcgi_temp_path t; uwsgi_temp_path t; scgi_temp_path t;
  server {
    listen %s;
    proxy_http_version 1.1;
    proxy_set_header Host $http_host;
    proxy_set_header X-Forwarded-For $remote_addr;
    proxy_set_header Upgrade $http_upgrade;
    proxy_set_header Connection $http_connection;
    location /mq/ { proxy_pass http://%[2]s; }
    location /stripped/ { proxy_pass http://%[2]s/; }
  }
}`

func TestInteropNginx(t *testing.T) {
	s, address := start(t, 1, flags{"path-prefix": "/mq", "fire-websocket": "on"}), brokertest.FreeAddress(t)
	runProxy(t, address, "nginx", "-e", "stderr", "-p", t.TempDir(), "-c", writeFile(t, fmt.Sprintf(nginxConfig, address, s.HTTPAddr())))
	for _, path := range []string{"mq/", "mq/ui/app.js", "mq/api/queues/%2F", "stripped/", "stripped/ui/app.js", "stripped/api/overview"} {
		status, body := send(new(http.Transport), s.token(nil), "GET", fmt.Sprintf("http://%s/%s", address, path), "")
		if status != 200 || strings.Contains(body, `"/ui/`) {
			t.Errorf("%s: %d %.200s", path, status, body)
		}
	}
	config := must.Get(fire.ParseURL(fmt.Sprintf("ws://token:%s@%s/mq/fire", s.token(nil), address)))(t)
	must.Succeed(t, must.Get(config.Dial(t.Context()))(t).Close())
}
