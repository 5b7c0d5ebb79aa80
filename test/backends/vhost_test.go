package backends_test

import (
	"fmt"
	"net"
	"net/url"
	"testing"

	paho "github.com/eclipse/paho.mqtt.golang"
)

func TestMQTTVHostOfACertificate(t *testing.T) {
	t.Parallel()
	ca, service := issue(t, nil, "ca"), startService(t, nil)
	own := issue(t, ca, "broker")
	s := start(t, service.flags(flags{
		"tls-cert": own.cert, "tls-key": own.key, "tls-client-ca": ca.cert, "tls-login-from": "common_name",
		"amqps": "off", "fires": "off", "mqtts": anyPort, "mqtt-certificate-login": "true",
	}))
	_, port, _ := net.SplitHostPort(s.node["mqtts"])
	s.admin(t, "PUT", "/global-parameters/mqtt_default_vhosts", `{"value":{"web-mapped":"own"}}`)
	s.admin(t, "PUT", "/global-parameters/mqtt_port_to_vhost_mapping", fmt.Sprintf(`{"value":{%q:"port"}}`, port))
	for name, vhost := range map[string]string{"web-mapped": "own", "web": "port"} {
		s.admin(t, "PUT", "/vhosts/"+vhost, "")
		c := s.dialMQTT("", "device", func(o *paho.ClientOptions) {
			o.SetTLSConfig(issue(t, ca, name).config(ca)).Servers[0] = &url.URL{Scheme: "ssl", Host: s.node["mqtts"]}
		})
		want(t, name, c.result, ok)
		want(t, "request without a password", service.take(name)[0], "POST /user client_id=device&username="+name+"&vhost="+vhost)
		s.wantLog(t, "connection open.*user="+name+" vhost="+vhost)
	}
}
