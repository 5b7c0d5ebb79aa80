package backends_test

import (
	"fmt"
	"net"
	"net/url"
	"testing"

	paho "github.com/eclipse/paho.mqtt.golang"

	"github.com/firemq/firemq/internal/testca"
	"github.com/firemq/firemq/test/internal/brokertest"
)

func TestMQTTVHostOfACertificate(t *testing.T) {
	t.Parallel()
	ca, service := testca.New(t, "ca"), startService(t, nil)
	own := ca.Issue(t, "broker")
	s := start(t, service.flags(flags{
		"tls-cert": own.CertFile, "tls-key": own.KeyFile, "tls-client-ca": ca.CertFile, "tls-login-from": "common_name",
		"amqps": "off", "fires": "off", "mqtts": brokertest.AnyPort, "mqtt-certificate-login": "true",
	}))
	_, port, _ := net.SplitHostPort(s.node["mqtts"])
	s.admin(t, "PUT", "/global-parameters/mqtt_default_vhosts", `{"value":{"web-mapped":"own"}}`)
	s.admin(t, "PUT", "/global-parameters/mqtt_port_to_vhost_mapping", fmt.Sprintf(`{"value":{%q:"port"}}`, port))
	for name, vhost := range map[string]string{"web-mapped": "own", "web": "port"} {
		s.admin(t, "PUT", "/vhosts/"+vhost, "")
		c := s.dialMQTT("", "device", func(o *paho.ClientOptions) {
			o.SetTLSConfig(mutualTLS(t, ca, name)).Servers[0] = &url.URL{Scheme: "ssl", Host: s.node["mqtts"]}
		})
		want(t, name, c.result, ok)
		want(t, "request without a password", service.take(name)[0], "POST /user client_id=device&username="+name+"&vhost="+vhost)
		s.wantLog(t, "connection open.*user="+name+" vhost="+vhost)
	}
}
