package oauth

import (
	"crypto/ed25519"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/firemq/firemq/broker/auth"
	"github.com/firemq/firemq/internal/leak"
)

func TestMain(m *testing.M) { os.Exit(leak.Main(m.Run)) }

type object = map[string]any

var (
	signer = ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	encode = base64.RawURLEncoding.EncodeToString
)

func toJSON(v any) []byte {
	text, err := json.Marshal(v)
	if err != nil {
		panic(err)
	}
	return text
}

func publicJWK(extra object) object {
	key := object{"kty": "OKP", "crv": "Ed25519", "kid": "k", "x": encode(signer.Public().(ed25519.PublicKey))}
	maps.Copy(key, extra)
	return key
}

// token is signed with HS256 if there is a secret, and otherwise by signer.
func token(secret []byte, extra object) string {
	claims := object{"aud": "mq", "sub": "alice", "exp": time.Now().Unix() + 600}
	maps.Copy(claims, extra)
	if secret == nil {
		text := encode([]byte(`{"alg":"EdDSA","kid":"k"}`)) + "." + encode(toJSON(claims))
		return text + "." + encode(ed25519.Sign(signer, []byte(text)))
	}
	text, mac := encode([]byte(`{"alg":"HS256","kid":"k"}`))+"."+encode(toJSON(claims)), hmac.New(sha256.New, secret)
	mac.Write([]byte(text))
	return text + "." + encode(mac.Sum(nil))
}

// verifier has the audience mq, the static keys, and a provider if serve is not nil.
func verifier(t testing.TB, serve http.HandlerFunc, static ...any) *Verifier {
	p, log := &Provider{Client: NewClient(nil)}, slog.New(slog.DiscardHandler)
	if serve != nil {
		issuer := httptest.NewServer(serve)
		t.Cleanup(issuer.Close)
		p.DiscoveryURL = issuer.URL
	}
	keys, err := ParseKeys(string(toJSON(static)))
	if err != nil {
		t.Fatal(err)
	}
	published := NewKeys(p, "", log)
	t.Cleanup(published.Close)
	return &Verifier{Log: log, Servers: []*ResourceServer{{Audience: "mq", ScopePrefix: "mq.", Provider: p, Keys: published, Static: keys}}}
}

// publish serves one document that is both the discovery document and the key set.
func publish(issuer string, key object) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		w.Write(toJSON(object{"issuer": issuer, "jwks_uri": "http://" + r.Host, "keys": []any{key}}))
	}
}

func wantResult(t *testing.T, v *Verifier, raw, refusal string) {
	t.Helper()
	_, err := v.Verify(raw)
	if (err == nil) != (refusal == "") || !strings.Contains(fmt.Sprint(err), refusal) {
		t.Errorf("got %v, want %q", err, refusal)
	}
}

func TestPublishedKeysAreUsedAsDeclared(t *testing.T) {
	for refusal, key := range map[string]object{
		"":                 {"alg": "EdDSA", "key_ops": []string{"verify"}},
		"key is for ES256": {"alg": "ES256"},
		"does not publish": {"key_ops": []string{"encrypt"}},
		"not publish":      {"d": encode(signer.Seed())},
	} {
		wantResult(t, verifier(t, publish("", publicJWK(key))), token(nil, nil), refusal)
	}
}

func TestOnlyConfiguredSecretsSign(t *testing.T) {
	secret, public := []byte("short"), []byte(signer.Public().(ed25519.PublicKey))
	published := publish("", object{"kty": "oct", "kid": "k", "k": encode(public)})
	wantResult(t, verifier(t, published, publicJWK(nil)), token(public, nil), "algorithm is not allowed")
	for _, key := range []object{{"kty": "MAC", "value": "short", "alg": "HMACSHA256"}, {"kty": "oct", "k": encode(secret)}} {
		v := verifier(t, published, key, publicJWK(nil))
		wantResult(t, v, token(secret, nil), "")
		wantResult(t, v, token(nil, nil), "")
		wantResult(t, v, token(public, nil), "invalid signature")
		wantResult(t, v, token([]byte{}, nil), "invalid signature")
	}
}

func TestIssuers(t *testing.T) {
	v := verifier(t, publish("https://v2.example/", publicJWK(nil)))
	p := v.Servers[0].Provider
	p.Issuer = "https://v2.example"
	wantResult(t, v, token(nil, object{"iss": "https://v2.example/"}), "")
	wantResult(t, v, token(nil, nil), "oauth.accepted_issuers")
	wantResult(t, v, token(nil, object{"iss": "https://v1.example/"}), "oauth.accepted_issuers")
	p.Accepted = []string{"https://v1.example"}
	wantResult(t, v, token(nil, object{"iss": "https://v1.example/"}), "")

	v = verifier(t, publish("https://other.example", publicJWK(nil)))
	v.Servers[0].Provider.Issuer = "https://v2.example"
	wantResult(t, v, token(nil, object{"iss": "https://v2.example"}), "discovery document's issuer")
}

func TestEachAudienceHasItsOwnKeys(t *testing.T) {
	v := verifier(t, nil, publicJWK(nil))
	dev := verifier(t, nil, object{"kty": "MAC", "value": "dev"}).Servers[0]
	dev.Audience, v.Servers = "dev", append(v.Servers, dev)
	wantResult(t, v, token([]byte("dev"), object{"aud": "other dev"}), "")
	wantResult(t, v, token([]byte("dev"), nil), "algorithm is not allowed")
	wantResult(t, v, token(nil, object{"aud": "dev"}), "invalid signature")
	wantResult(t, v, token(nil, object{"aud": []string{"dev", "mq"}}), "more than one")
	wantResult(t, v, token(nil, object{"aud": "other"}), "does not include mq or dev")
	v.Servers[0].AnyAudience = true
	wantResult(t, v, token(nil, object{"aud": "other"}), "")
}

// transport serves requests without a network, so that a fake clock can advance.
type transport http.HandlerFunc

func (serve transport) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	serve(w, r)
	return w.Result(), nil
}

func TestKeysAreRefreshedWithoutLogins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var published atomic.Value
		v := verifier(t, nil)
		p := v.Servers[0].Provider
		p.DiscoveryURL = "http://localhost"
		p.Client.Transport = transport(func(w http.ResponseWriter, r *http.Request) { published.Load().(http.HandlerFunc)(w, r) })
		published.Store(publish("", publicJWK(nil)))
		wantResult(t, v, token(nil, nil), "")
		published.Store(http.HandlerFunc(http.NotFound))
		time.Sleep(time.Hour + time.Second)
		wantResult(t, v, token(nil, nil), "")
		published.Store(publish("", publicJWK(object{"kid": "next"})))
		time.Sleep(maxKeyAge)
		wantResult(t, v, token(nil, nil), "does not publish")

		published.Store(publish("", publicJWK(nil)))
		wantResult(t, v, token(nil, nil), "")
		published.Store(publish("", publicJWK(object{"kid": "next"})))
		time.Sleep(maxKeyAge + time.Second)
		wantResult(t, v, token(nil, nil), "does not publish")
	})
}

func TestUnusedKeyFieldsAreIgnored(t *testing.T) {
	for _, fields := range []object{
		{"x5t": base64.URLEncoding.EncodeToString(make([]byte, 20))},
		{"x5t": "not a thumbprint", "x5t#S256": "AA"},
		{"x5c": []string{"AAAA"}, "x5u": ":"},
		{"x": base64.StdEncoding.EncodeToString(signer.Public().(ed25519.PublicKey))},
		{"value": 1},
	} {
		wantResult(t, verifier(t, publish("", publicJWK(fields))), token(nil, nil), "")
		wantResult(t, verifier(t, nil, publicJWK(fields)), token(nil, nil), "")
	}
}

func TestSkippedKeyIsExplained(t *testing.T) {
	v := verifier(t, publish("", publicJWK(object{"use": "enc"})))
	var log strings.Builder
	v.Servers[0].Keys.log = slog.New(slog.NewTextHandler(&log, nil))
	wantResult(t, v, token(nil, nil), "does not allow verifying")
	if !strings.Contains(log.String(), `kid=k reason="its use`) {
		t.Errorf("log: %s", &log)
	}
}

func TestOnlyCheckedClaimsNeedTheirType(t *testing.T) {
	v := verifier(t, nil, publicJWK(nil))
	wantResult(t, v, token(nil, object{"sub": 1, "jti": 2, "iat": "today", "iss": 3, "aud": []any{4, "mq"}}), "")
	wantResult(t, v, token(nil, object{"exp": "never"}), "malformed claims")
	wantResult(t, v, token(nil, object{"nbf": "now"}), "malformed claims")
	v.Servers[0].Provider.Accepted = []string{"3"}
	wantResult(t, v, token(nil, object{"iss": 3}), "oauth.accepted_issuers")
}

func TestAliasKeepsItsOwnMeaning(t *testing.T) {
	v := verifier(t, nil, publicJWK(nil))
	v.Servers[0].ScopeAliases = map[string][]string{"mq.read:*/a": {"mq.read:*/b"}}
	claims := object{"scope": "mq.read:*/a"}
	if !mayRead(t, v, claims, "a") || !mayRead(t, v, claims, "b") {
		t.Error("the alias or its expansion is lost")
	}
}

func TestScopeSources(t *testing.T) {
	v := verifier(t, nil, publicJWK(nil))
	var log strings.Builder
	v.Log = slog.New(slog.NewTextHandler(&log, nil))
	v.Servers[0].ScopeClaims, v.Servers[0].DetailsType = []string{"a.b.c", "extra", "https://x.example/claims.roles"}, "broker"
	const detail = `{"authorization_details": [{"type": %q, "locations": %q, "actions": ["read"]}]}`
	for claims, allowed := range map[string]bool{
		`{"a": [{"b": [[{"c": "x mq.read:*/q"}]]}]}`:                        true,
		`{"authorization": {"permissions": [{"scopes": ["mq.read:*/q"]}]}}`: true,
		`{"https://x.example/claims": {"roles": ["mq.read:*/q"]}}`:          true,
		`{"extra": {"mq": "write:*/q read:*/q"}}`:                           true,
		`{"extra": {"other": ["read:*/q"]}}`:                                false,
		`{"scope": "mq.read:{vhost}/{team}", "team": "q"}`:                  true,
		`{"scope": "mq.read:*/{team}*", "team": ""}`:                        false,
		`{"scope": "mq.read:*/{team}*"}`:                                    false,

		fmt.Sprintf(detail, "broker", "cluster:m*/queue:q"):            true,
		fmt.Sprintf(detail, "other", "cluster:mq"):                     false,
		fmt.Sprintf(detail, "broker", "cluster:m"):                     false,
		fmt.Sprintf(detail, "broker", "vhost:*"):                       false,
		fmt.Sprintf(detail, "broker", "cluster:mq/queue:q/exchange:x"): false,
	} {
		var extra object
		err := json.Unmarshal([]byte(claims), &extra)
		if err != nil {
			t.Fatal(err)
		}
		if got := mayRead(t, v, extra, "q"); got != allowed {
			t.Errorf("%s: allowed is %t", claims, got)
		}
	}
	if !strings.Contains(log.String(), "no applicable scope") {
		t.Errorf("log: %s", &log)
	}
}

func mayRead(t *testing.T, v *Verifier, claims object, name string) bool {
	u, err := v.Verify(token(nil, claims))
	if err != nil {
		t.Fatal(err)
	}
	access, ok := auth.NewStore().AccessOf(u, "/")
	return ok && access.Allowed(auth.Read, name)
}

// FuzzScopeVariable checks that a claim's value grants exactly one name.
func FuzzScopeVariable(f *testing.F) {
	for _, value := range []string{"alice", "*", "a/b", "%2A", "{vhost}", "{sub}", "a b", ".+", "a:b"} {
		f.Add(value)
	}
	v := verifier(f, nil, publicJWK(nil))
	f.Fuzz(func(t *testing.T, value string) {
		if value == "" || len(value) > 200 || strings.ToValidUTF8(value, "") != value {
			return
		}
		claims := object{"scope": "mq.read:*/u-{team}", "team": value}
		if !mayRead(t, v, claims, "u-"+value) || mayRead(t, v, claims, "u-"+value+"x") || value != "/" && mayRead(t, v, claims, "u-/") {
			t.Errorf("%q is not literal", value)
		}
	})
}

func FuzzKeysAndClaims(f *testing.F) {
	f.Add(string(toJSON([]any{publicJWK(nil), object{"kty": "MAC", "value": "a"}, "-----BEGIN PUBLIC KEY-----"})))
	f.Add(`{"a": [{"b": {"mq": "read:*/{a}"}}], "authorization_details": [{"type": "t", "locations": "cluster:*", "actions": "read"}]}`)
	s := ResourceServer{Audience: "mq", ScopeClaims: []string{"a.b"}, DetailsType: "t"}
	f.Fuzz(func(t *testing.T, text string) {
		keys, _ := ParseKeys(text)
		for _, k := range keys {
			if k.isSecret() && (k.public || len(k.value.([]byte)) == 0) {
				t.Error("accepted an empty or public secret")
			}
		}
		var claims object
		if json.Unmarshal([]byte(text), &claims) == nil {
			auth.NewStore().AccessOf(auth.TokenUser("u", s.scopes(claims), time.Time{}), "/")
		}
	})
}
