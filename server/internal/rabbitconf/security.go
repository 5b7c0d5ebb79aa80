package rabbitconf

import (
	"slices"
	"strings"
)

// satisfied reports whether FireMQ already behaves as a security key requires.
func (l *loader) satisfied(e entry) bool {
	has := func(prefix, value string) bool {
		return slices.ContainsFunc(l.entries, func(e entry) bool {
			return strings.HasPrefix(e.key, prefix) && e.value == value
		})
	}
	switch {
	case strings.HasPrefix(e.key, "auth_backends."):
		internal := e.value == "internal" || e.value == "rabbit_auth_backend_internal"
		return internal && strings.IndexAny(e.key, "123456789") == len("auth_backends.")
	case strings.HasPrefix(e.key, "ssl_options.versions."):
		return has("ssl_options.versions.", "tlsv1.2") // FireMQ's minimum
	}
	switch e.key {
	case "ssl_options.depth":
		return has("ssl_options.verify", "verify_none")
	case "management.listener.ssl", "proxy_protocol",
		"management.disable_basic_auth", "management.oauth_enabled", "prometheus.authentication.enabled":
		return e.value == "false"
	case "ssl_options.honor_cipher_order", "ssl_options.honor_ecc_order":
		return true // crypto/tls always uses its own order
	}
	return false
}
