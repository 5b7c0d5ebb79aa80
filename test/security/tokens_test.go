package security_test

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha1"
	"crypto/tls"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/testca"
)

// testTopicScopes combines a scope without a routing key and one with a key.
func (b target) testTopicScopes(t *testing.T, token func(claims) string) {
	scopes := "mq.configure:*/* mq.write:*/* mq.read:*/* mq.write:*/amq.topic/eu.* mq.read:*/amq.topic/eu.*"
	c := must.Get(amqp.Dial("amqp://:" + token(claims{"scope": scopes}) + "@" + b.amqp))(t)
	defer c.Close()
	must.Get(must.Get(c.Channel())(t).QueueDeclare("topics", true, false, false, false, nil))(t)
	for key, want := range map[string]bool{"eu.a": true, "us.a": false} {
		ch := must.Get(c.Channel())(t)
		must.Succeed(t, ch.Confirm(false))
		published := must.Get(ch.PublishWithDeferredConfirm("amq.topic", key, false, false, amqp.Publishing{}))(t).Wait()
		bound := must.Get(c.Channel())(t).QueueBind("topics", key, "amq.topic", false, nil) == nil
		if published != want || bound != want {
			t.Errorf("%s: published %t and bound %t, want %t", key, published, bound, want)
		}
	}
}

// publishIrregularKeys serves one RSA key in several forms that break RFC 7517. It returns a token
// for the audience "third" for each key ID.
func publishIrregularKeys(t *testing.T, own *testca.Identity) (url string, tokens map[string]string) {
	private := must.Get(rsa.GenerateKey(rand.Reader, 2048))(t)
	thumbprint := sha1.Sum(nil)
	keys := []claims{
		{"kid": "padded-x5t", "x5t": base64.URLEncoding.EncodeToString(thumbprint[:])},
		{"kid": "hexadecimal-x5t", "x5t": hex.EncodeToString(thumbprint[:])},
		{"kid": "padded-n", "n": base64.URLEncoding.EncodeToString(private.N.Bytes())},
		{"kid": "unreadable-x5c", "x5c": []string{"AAAA"}},
	}
	tokens = map[string]string{}
	for _, key := range keys {
		key["kty"] = "RSA"
		key["e"] = "AQAB"
		if key["n"] == nil {
			key["n"] = base64.RawURLEncoding.EncodeToString(private.N.Bytes())
		}
		id := key["kid"].(string)
		signer := must.Get(jose.NewSigner(jose.SigningKey{Algorithm: jose.RS256, Key: jose.JSONWebKey{Key: private, KeyID: id}}, nil))(t)
		payload := claims{"aud": "third", "sub": "app", "scope": "third.configure:*/*", "exp": time.Now().Add(time.Hour).Unix()}
		tokens[id] = must.Get(jwt.Signed(signer).Claims(payload).Serialize())(t)
	}
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		json.NewEncoder(w).Encode(claims{"keys": keys})
	}))
	server.TLS = &tls.Config{Certificates: []tls.Certificate{must.Get(tls.LoadX509KeyPair(own.CertFile, own.KeyFile))(t)}}
	server.StartTLS()
	t.Cleanup(server.Close)
	return strings.Replace(server.URL, "127.0.0.1", "localhost", 1), tokens
}

func (b target) testIrregularKeys(t *testing.T, tokens map[string]string) {
	for id, token := range tokens {
		if got := b.declare(t, token, "u-alice-1"); got != "200" {
			t.Errorf("key %s: got %s, want 200", id, got)
		}
	}
}
