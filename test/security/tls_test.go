package security_test

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	paho "github.com/eclipse/paho.mqtt.golang"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/youmark/pkcs8"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/testca"
	fire "github.com/firemq/firemq/sdk/go"
	"github.com/firemq/firemq/server"
)

// issueFrom returns a certificate with only the names that edit sets. Its chain includes the root.
func issueFrom(t *testing.T, ca *testca.Identity, edit func(*x509.Certificate)) *testca.Identity {
	return ca.Issue(t, "", testca.Hosts(), testca.WithRoot(), testca.Edit(edit))
}

func issueBelow(t *testing.T, ca *testca.Identity, intermediates int) *testca.Identity {
	for i := range intermediates {
		ca = ca.Issue(t, fmt.Sprint("ca", i), testca.CA())
	}
	return issue(t, ca, "app", testca.WithRoot())
}

// subjects are the user names that RabbitMQ derives from certificates.
func subjects() map[string]pkix.RDNSequence {
	type rdn = pkix.RelativeDistinguishedNameSET
	of := func(tag int, value string, oid ...int) rdn {
		return rdn{{Type: oid, Value: asn1.RawValue{Tag: tag, Bytes: []byte(value)}}}
	}
	text := func(n int, value string) rdn { return of(asn1.TagUTF8String, value, 2, 5, 4, n) }
	plain := func(n int, value string) rdn { return of(asn1.TagPrintableString, value, 2, 5, 4, n) }
	domain := func(value string) rdn { return of(asn1.TagIA5String, value, 0, 9, 2342, 19200300, 100, 1, 25) }
	app := text(3, "app")
	return map[string]pkix.RDNSequence{
		`CN=app,OU=Services,DC=example,DC=com`:                        {domain("com"), domain("example"), text(11, "Services"), app},
		`EMAILADDRESS=a@example.com,CN=app,C=DE`:                      {plain(6, "DE"), app, of(asn1.TagIA5String, "a@example.com", 1, 2, 840, 113549, 1, 9, 1)},
		`CN=app,UID=u1`:                                               {of(asn1.TagUTF8String, "u1", 0, 9, 2342, 19200300, 100, 1, 1), app},
		`SN=a,GIVENNAME=b,TITLE=c,INITIALS=d`:                         {text(43, "d"), text(12, "c"), text(42, "b"), text(4, "a")},
		`PSEUDONYM=a,GENERATIONQUALIFIER=b,SERIALNUMBER=1,2.5.4.46=q`: {plain(46, "q"), plain(5, "1"), text(44, "b"), text(65, "a")},
		`2.5.4.17=94000,2.5.4.9=Main,L=SF,ST=CA`:                      {text(8, "CA"), text(7, "SF"), text(9, "Main"), plain(17, "94000")},
		`CN=app,O=M\C3\BCller`:                                        {text(10, "Müller"), app},
		`OU=\C3\BC,O=\C3\BC`:                                          {of(asn1.TagBMPString, "\x00\xfc", 2, 5, 4, 10), of(asn1.TagT61String, "\xfc", 2, 5, 4, 11)},
		`CN=\#a\,\+\"\\\<\>\;=#\7E\09\ ,O=\ b`:                        {text(10, " b"), text(3, "#a,+\"\\<>;=#~\t ")},
		`O=b+CN=app`:                                                  {slices.Concat(text(10, "b"), app)},
		`1.2.3.4=\<\<22\,1\,120\>\>,CN=app`:                           {app, of(asn1.TagIA5String, "x", 1, 2, 3, 4)},
	}
}

// target is FireMQ or RabbitMQ, with an administrator's token.
type target struct {
	amqp, amqps, http, token string
	roots                    *x509.CertPool
}

func (s *site) target() target {
	return target{s.AMQPAddr().String(), s.AMQPSAddr().String(), s.HTTPAddr().String(), s.token(nil), s.tls(nil).RootCAs}
}

func (b target) api(method, path, body string) (int, string) {
	return send(new(http.Transport), b.token, method, "http://"+b.http+"/api"+path, body)
}

func (b target) addUser(t *testing.T, name string) {
	created, _ := b.api("PUT", "/users/"+url.PathEscape(name), `{"password_hash":"","tags":""}`)
	granted, body := b.api("PUT", "/permissions/%2F/"+url.PathEscape(name), `{"configure":".*","write":".*","read":".*"}`)
	if created/100 != 2 || granted/100 != 2 {
		t.Fatalf("user %s: %d, %d %s", name, created, granted, body)
	}
}

func (b target) external(client *testca.Identity, config *tls.Config) (*amqp.Connection, error) {
	config.RootCAs, config.Certificates = b.roots, []tls.Certificate{client.Certificate}
	return amqp.DialConfig("amqps://"+b.amqps, amqp.Config{TLSClientConfig: config, SASL: []amqp.Authentication{&amqp.ExternalAuth{}}})
}

// connectionOf returns what the API shows of a user's connection.
func (b target) connectionOf(t *testing.T, user string) (found claims) {
	must.Within(t, timeout, "the connection of "+user, func() bool {
		var all []claims
		_, body := b.api("GET", "/connections", "")
		must.Succeed(t, json.Unmarshal([]byte(body), &all))
		i := slices.IndexFunc(all, func(c claims) bool { return c["user"] == user })
		if i >= 0 {
			found = all[i]
		}
		return i >= 0
	})
	return found
}

func (b target) testCertificateUsers(t *testing.T, ca *testca.Identity) {
	clients := map[string]*testca.Identity{}
	for name, subject := range subjects() {
		b.addUser(t, name)
		client, config := issueFrom(t, ca, func(c *x509.Certificate) { c.RawSubject = must.Get(asn1.Marshal(subject))(t) }), new(tls.Config)
		if strings.Contains(name, "DC=") {
			config.MaxVersion, config.CipherSuites = tls.VersionTLS12, []uint16{tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384}
		}
		c, err := b.external(client, config)
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		defer c.Close()
		clients[name] = client
	}
	for name, client := range clients {
		c := b.connectionOf(t, name)
		got := fmt.Sprintln(c["ssl"], c["peer_cert_subject"], c["peer_cert_issuer"], c["peer_cert_validity"], c["ssl_protocol"], c["ssl_key_exchange"], c["ssl_hash"])
		validity := client.Leaf.NotBefore.Format(time.RFC3339) + " - " + client.Leaf.NotAfter.Format(time.RFC3339)
		suite := "tlsv1.3 any aead"
		if strings.Contains(name, "DC=") {
			got, suite = fmt.Sprint(got, c["ssl_cipher"], "\n"), "tlsv1.2 ecdhe_ecdsa aead\naes_256_gcm"
		}
		if want := fmt.Sprintln(true, name, "CN=ca,O=Example", validity, suite); got != want {
			t.Errorf("got %swant %s", got, want)
		}
	}
}

func TestCertificateUserNames(t *testing.T) {
	t.Parallel()
	s := start(t, 1, nil)
	b := s.target()
	b.testCertificateUsers(t, s.ca)
	b.addUser(t, "CN=earlier,O=Müller")
	earlier := issueFrom(t, s.ca, func(c *x509.Certificate) {
		c.Subject = pkix.Name{CommonName: "earlier", Organization: []string{"Müller"}}
	})
	roundTrip(t, must.Get(s.external(earlier))(t))
}

func TestTLSFieldsOfOtherProtocols(t *testing.T) {
	t.Parallel()
	s := start(t, 1, flags{"mqtts": anyPort, "stomps": anyPort})
	login := func(user string) string { return s.token(claims{"sub": user}) }
	config := must.Get(fire.ParseURL(fmt.Sprintf("fires://token:%s@%s", login("fires"), s.FiresAddr())))(t)
	config.TLS = s.tls(s.client)
	defer must.Get(config.Dial(t.Context()))(t).Close()
	for _, l := range s.ExtraListeners() {
		switch l.Flag {
		case "stomps":
			c := must.Get(tls.Dial("tcp", l.Bound.String(), s.tls(s.client)))(t)
			defer c.Close()
			must.Get(fmt.Fprintf(c, "CONNECT\naccept-version:1.2\nlogin:token\npasscode:%s\n\n\x00", login(l.Flag)))(t)
		case "mqtts":
			options := paho.NewClientOptions().AddBroker("ssl://" + l.Bound.String()).SetTLSConfig(s.tls(s.client))
			c := paho.NewClient(options.SetClientID("c").SetUsername("token").SetPassword(login(l.Flag)))
			must.Receive(t, c.Connect().Done())
			defer c.Disconnect(1000)
		}
	}
	for _, user := range []string{"fires", "stomps", "mqtts"} {
		if c := s.target().connectionOf(t, user); c["peer_cert_subject"] != "CN=app,O=Example" || c["ssl_protocol"] != "tlsv1.3" {
			t.Errorf("%s: %v", user, c)
		}
	}
}

func TestAlternativeNameLogin(t *testing.T) {
	t.Parallel()
	s := start(t, 1, flags{"tls-login-from": "other_name", "tls-login-index": "1"})
	s.target().addUser(t, "second@example.com")
	var names []asn1.RawValue
	for _, name := range []string{"first@example.com", "second@example.com"} {
		principal := struct {
			Type  asn1.ObjectIdentifier
			Value string `asn1:"explicit,tag:0,utf8"`
		}{asn1.ObjectIdentifier{1, 3, 6, 1, 4, 1, 311, 20, 2, 3}, name}
		names = append(names, asn1.RawValue{FullBytes: must.Get(asn1.MarshalWithParams(principal, "tag:0"))(t)})
	}
	with := func(names []asn1.RawValue) *testca.Identity {
		return issueFrom(t, s.ca, func(c *x509.Certificate) {
			c.ExtraExtensions = []pkix.Extension{{Id: asn1.ObjectIdentifier{2, 5, 29, 17}, Value: must.Get(asn1.Marshal(names))(t)}}
		})
	}
	roundTrip(t, must.Get(s.external(with(names)))(t))
	_, err := s.external(with(names[1:]))
	if err == nil {
		t.Error("logged in without a second name")
	}
}

// testHandshakes expects the depth 1, and the suites ECDHE-ECDSA-AES256-GCM-SHA384 and those of TLS 1.3.
func (b target) testHandshakes(t *testing.T, ca *testca.Identity) {
	b.addUser(t, "CN=app,O=Example")
	for _, c := range []struct {
		intermediates int
		suite         uint16
		accepted      bool
	}{
		{1, 0, true}, {2, 0, false},
		{0, tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384, true}, {0, tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, false},
	} {
		config := new(tls.Config)
		if c.suite != 0 {
			config.MaxVersion, config.CipherSuites = tls.VersionTLS12, []uint16{c.suite}
		}
		conn, err := b.external(issueBelow(t, ca, c.intermediates), config)
		if err == nil {
			conn.Close()
		}
		if (err == nil) != c.accepted {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestTLSPolicyAndOverrides(t *testing.T) {
	t.Parallel()
	ui := testca.New(t, "ui")
	s := start(t, 1, flags{
		"tls-depth": "1", "tls-ciphers": "ECDHE-ECDSA-AES256-GCM-SHA384,TLS_AES_128_GCM_SHA256,TLS_CHACHA20_POLY1305_SHA256",
		"tls-overrides": fmt.Sprintf("https.cert=%s,https.key=%[1]s,https.client_auth=off,https.min_version=1.3,fires.max_version=1.2", ui.File),
	})
	s.target().testHandshakes(t, s.ca)
	s.wantLog(t, "more than 1 intermediate CAs")
	handshake := func(at net.Addr, config *tls.Config) string {
		c, err := tls.Dial("tcp", at.String(), config)
		if err != nil {
			return "refused"
		}
		defer c.Close()
		return c.ConnectionState().PeerCertificates[0].Subject.CommonName + " " + tls.VersionName(c.ConnectionState().Version)
	}
	roots := ui.Pool()
	got := []string{
		handshake(s.HTTPSAddr(), &tls.Config{RootCAs: roots}),
		handshake(s.HTTPSAddr(), &tls.Config{RootCAs: roots, MaxVersion: tls.VersionTLS12}),
		handshake(s.FiresAddr(), s.tls(s.client)),
	}
	if !slices.Equal(got, []string{"ui TLS 1.3", "refused", "broker TLS 1.2"}) {
		t.Errorf("handshakes: %q", got)
	}
}

func startError(t *testing.T, f flags) error {
	for _, listener := range []string{"amqps", "fire", "fires", "http"} {
		f[listener] = "off"
	}
	f["amqp"], f["ephemeral"] = anyPort, "true"
	s, err := server.Start(t.Context(), must.Get(server.Resolve(server.Sources{Flags: f}))(t).Options)
	if err == nil {
		must.Succeed(t, s.Shutdown(t.Context()))
	}
	return err
}

func TestEncryptedKeys(t *testing.T) {
	t.Parallel()
	own := testca.New(t, "broker")
	//lint:ignore SA1019 OpenSSL's traditional format is still in use
	traditional := must.Get(x509.EncryptPEMBlock(rand.Reader, "PRIVATE KEY", must.Get(x509.MarshalPKCS8PrivateKey(own.PrivateKey))(t), []byte("hunter2"), x509.PEMCipherAES256))(t)
	modern := &pem.Block{Type: "ENCRYPTED PRIVATE KEY", Bytes: must.Get(pkcs8.MarshalPrivateKey(own.PrivateKey, []byte("hunter2"), nil))(t)}
	for _, block := range []*pem.Block{traditional, modern} {
		key := writeFile(t, "# key\r\n"+strings.ReplaceAll(string(pem.EncodeToMemory(block)), "\n", "\r\n  "))
		for password, accepted := range map[string]bool{"hunter2": true, "hunter3": false, "": false} {
			err := startError(t, flags{"tls-cert": own.File, "tls-key": key, "tls-key-password": password})
			if (err == nil) != accepted || err != nil && (!strings.Contains(err.Error(), key+":2: ") || strings.Contains(err.Error(), "hunter")) {
				t.Errorf("%s with %q: %v", block.Type, password, err)
			}
		}
	}
}

func TestEveryPEMSettingIsStrict(t *testing.T) {
	t.Parallel()
	own := testca.New(t, "broker")
	text := string(must.Get(os.ReadFile(own.File))(t))
	lines := strings.SplitAfter(text, "\n")
	edited := writeFile(t, strings.TrimSpace(text)+"\uFEFF"+strings.ReplaceAll(text, "\n", "\r\n"))
	damaged := writeFile(t, text+strings.Join(slices.Delete(slices.Clone(lines), 2, 3), ""))
	for _, flag := range []string{"tls-cert", "tls-key", "tls-client-ca", "oauth-ca", "oauth-keys"} {
		f := flags{"tls-cert": own.File, "tls-key": own.File, "oauth-audience": "mq", "oauth-keys": own.File}
		f[flag] = edited
		must.Succeed(t, startError(t, f))
		f[flag] = damaged
		err := startError(t, f)
		if text := fmt.Sprint(err); !strings.Contains(text, fmt.Sprintf("%s:%d: ", damaged, len(lines))) || !strings.Contains(text, "--"+flag) {
			t.Errorf("%s: %v", flag, err)
		}
	}
}
