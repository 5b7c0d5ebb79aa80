package security_test

import (
	"crypto/tls"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	paho "github.com/eclipse/paho.mqtt.golang"

	"github.com/firemq/firemq/internal/must"
)

func TestMQTTAndSTOMPLogins(t *testing.T) {
	f := flags{"mqtts": anyPort, "web-mqtts": anyPort, "stomps": anyPort, "mqtt-certificate-login": "true", "stomp-anonymous": "false"}
	everywhere(t, f, func(t *testing.T, s *site) {
		s.addCertificateUser(t)
		at := map[string]string{}
		for _, l := range s.ExtraListeners() {
			at[l.Flag] = fmt.Sprint(l.Bound)
		}
		for _, url := range []string{"ssl://" + at["mqtts"], "wss://" + at["web-mqtts"] + "/ws"} {
			for token, accepted := range map[string]bool{"": true, s.token(nil): true, s.token(claims{"aud": "other"}): false} {
				options := paho.NewClientOptions().AddBroker(url).SetTLSConfig(s.tls(s.client)).SetProtocolVersion(4)
				if token != "" {
					options.SetUsername("token").SetPassword(token)
				}
				c := paho.NewClient(options)
				result := c.Connect()
				must.Receive(t, result.Done())
				if (result.Error() == nil) != accepted {
					t.Errorf("%s: %v, want accepted: %t", url, result.Error(), accepted)
				}
				c.Disconnect(5000)
			}
		}
		s.wantLog(t, `module=mqtt.*user="CN=app,O=Example".*Web MQTT`)
		s.wantLog(t, `module=mqtt.*user=service`)
		// Frames behind CONNECT wait while the token is verified.
		for headers, want := range map[string]string{"": "Bad CONNECT", "passcode:" + s.token(nil) + "\n": "receipt-id:1"} {
			c := must.Get(tls.Dial("tcp", at["stomps"], s.tls(s.client)))(t)
			c.SetDeadline(time.Now().Add(time.Minute))
			io.WriteString(c, "CONNECT\n"+headers+"\n\x00SEND\ndestination:q\nreceipt:1\n\n\x00DISCONNECT\n\n\x00")
			if got, _ := io.ReadAll(c); !strings.Contains(string(got), want) {
				t.Errorf("got %q, want %q", got, want)
			}
			c.Close()
		}
		if s.logged(`eyJ`) {
			t.Error("the log contains a token")
		}
	})
}
