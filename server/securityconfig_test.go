package server

import "maps"

func init() {
	text := sampleSet{good: []sample{{"a", ""}, {"b", ""}}}
	urls := sampleSet{good: []sample{{"https://id.example", ""}, {"http://127.0.0.1:1", ""}}}
	choices := func(a, b, invalid string) sampleSet {
		return sampleSet{good: []sample{{a, ""}, {b, ""}}, bad: []sample{{invalid, "expected"}}}
	}
	maps.Copy(samples, map[string]sampleSet{
		"https": listenerSamples, "metrics-per-queue": boolSamples, "event-exchange": boolSamples,
		"tls-client-ca": text, "oauth-audience": text, "oauth-ca": text, "oauth-keys": text,
		"oauth-scope-prefix": text, "oauth-scope-claims": text, "oauth-user-claims": text,
		"oauth-issuer": urls, "oauth-jwks-url": urls,

		"tls-client-auth":     choices("optional", "off", "yes"),
		"https-client-auth":   choices("optional", "off", "yes"),
		"tls-login-from":      choices("common_name", "uri", "serial"),
		"auth-backends":       choices("internal", "oauth2,internal", "kerberos"),
		"auth-mechanisms":     choices("PLAIN", "EXTERNAL,PLAIN", "GSSAPI"),
		"oauth-algorithms":    choices("RS256", "ES256,EdDSA", "none"),
		"oauth-scope-aliases": choices("a=b c", "a=b,c=d", "a"),
		"proxy-protocol":      choices("amqp", "fires,https", "true"),
		"trusted-proxies":     choices("192.0.2.1", "192.0.2.0/24,::1", "proxy"),
		"path-prefix":         choices("/mq", "/a/b/", "/api"),
	})
	audience := map[string]string{"oauth-audience": "mq"}
	maps.Copy(companions, map[string]map[string]string{
		"https": companions["amqps"], "tls-client-ca": companions["amqps"],
		"oauth-issuer": audience, "oauth-jwks-url": audience, "oauth-keys": audience,

		"oauth-audience": {"oauth-keys": "key.pem"},
		"proxy-protocol": {"trusted-proxies": "::1"},
	})
}
