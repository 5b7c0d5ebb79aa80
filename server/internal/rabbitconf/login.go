package rabbitconf

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
)

// listSettings maps families of numbered keys to settings.
var listSettings = map[string]string{
	"auth_backends":                         "auth-backends",
	"auth_mechanisms":                       "auth-mechanisms",
	"auth_oauth2.algorithms":                "oauth-algorithms",
	"auth_oauth2.preferred_username_claims": "oauth-user-claims",
}

// applyLogin translates keys for HTTPS, client certificates, OAuth 2 and the PROXY protocol. It
// reports whether it knows the key.
func (l *loader) applyLogin(e entry) (bool, error) {
	family := strings.TrimSuffix(strings.TrimRight(e.key, "0123456789"), ".")
	if flag, ok := listSettings[family]; ok {
		l.set(flag, l.numbered(family), e)
		return true, nil
	}
	if strings.HasPrefix(e.key, "auth_oauth2.signing_keys.") {
		return true, l.addItem("oauth-keys", e.value, e)
	}
	if alias, ok := strings.CutPrefix(e.key, "auth_oauth2.scope_aliases."); ok {
		if pair, ok := strings.CutSuffix(e.key, ".alias"); ok {
			return l.value(pair+".scope") != "", nil
		}
		if pair, ok := strings.CutSuffix(e.key, ".scope"); ok {
			alias = l.value(pair + ".alias")
		}
		if strings.Contains(alias, "=") {
			return true, errors.New("an alias cannot contain '='")
		}
		return true, l.addItem("oauth-scope-aliases", alias+"="+e.value, e)
	}
	switch e.key {
	case "auth_oauth2.default_key": // every static key is tried
		return l.value("auth_oauth2.signing_keys."+e.value) != "", nil
	case "management.ssl.port", "management.ssl.ip":
		l.set("https", address(l.value("management.ssl.ip"), cmp.Or(l.value("management.ssl.port"), "15671")), e)
		l.setDefault("http", "off", e) // RabbitMQ then has no plain listener unless it is configured
	case "management.ssl.certfile":
		return true, l.setShared("tls-cert", "certfile", e)
	case "management.ssl.keyfile":
		return true, l.setShared("tls-key", "keyfile", e)
	case "ssl_options.verify", "management.ssl.verify":
		return true, l.setVerify(e)
	case "management.ssl.cacertfile": // used by setVerify
	case "ssl_options.cacertfile":
		return l.value("ssl_options.verify") != "", nil
	case "ssl_options.fail_if_no_peer_cert", "management.ssl.fail_if_no_peer_cert":
		return e.value == "false" || l.value(strings.Replace(e.key, "fail_if_no_peer_cert", "verify", 1)) == "verify_peer", nil
	case "ssl_cert_login_from":
		if e.value == "subject_alternative_name" || e.value == "subject_alt_name" {
			e.value = cmp.Or(l.value("ssl_cert_login_san_type"), "dns")
		}
		l.set("tls-login-from", e.value, e)
	case "ssl_cert_login_san_type": // used above
	case "ssl_cert_login_san_index":
		return e.value == "0", nil
	case "auth_oauth2.verify_aud":
		return e.value == "true", nil
	case "auth_oauth2.https.peer_verification":
		return e.value == "verify_peer", nil
	case "auth_oauth2.additional_scopes_key":
		l.set("oauth-scope-claims", strings.Join(strings.Fields(e.value), ","), e)
	case "proxy_protocol":
		if e.value != "true" {
			return false, nil
		}
		return true, errors.Join(l.addItem("proxy-protocol", "amqp", e), l.addItem("proxy-protocol", "amqps", e))
	default:
		return false, nil
	}
	return true, nil
}

// setShared sets a file that RabbitMQ configures per listener and FireMQ for all listeners.
func (l *loader) setShared(flag, name string, e entry) error {
	amqp, https := "ssl_options."+name, "management.ssl."+name
	if l.value(amqp, https) != l.value(https, amqp) {
		return fmt.Errorf("all TLS listeners share their files; give %s and %s the same value", amqp, https)
	}
	l.set(flag, l.value(amqp, https), e)
	return nil
}

func (l *loader) setVerify(e entry) error {
	prefix := strings.TrimSuffix(e.key, "verify")
	if e.value == "verify_none" {
		return nil
	}
	if e.value != "verify_peer" || l.value(prefix+"cacertfile") == "" {
		return fmt.Errorf("expected verify_none, or verify_peer with %scacertfile", prefix)
	}
	own, other, mode := "tls-client-auth", "https-client-auth", "require"
	if prefix != "ssl_options." {
		own, other = other, own
	}
	if l.value(prefix+"fail_if_no_peer_cert") == "false" {
		mode = "optional"
	}
	l.set(own, mode, e)
	l.setDefault(other, "off", e)
	l.setDefault("auth-mechanisms", "PLAIN,AMQPLAIN,ANONYMOUS", e) // EXTERNAL is opt-in in RabbitMQ
	return l.setShared("tls-client-ca", "cacertfile", e)
}
