package rabbitconf

import (
	"slices"
	"strings"

	"github.com/firemq/firemq/internal/linkdef"
)

// linkRules are the TLS defaults of shovels and federation links.
var linkRules = slices.Concat(
	linkTLSRules("amqp_client.ssl_options", linkdef.AMQP091),
	linkTLSRules("amqp10_client.ssl_options", linkdef.AMQP10),
)

func linkTLSRules(prefix, protocol string) []rule {
	sameName := func(l *loader, e entry) verdict {
		return appliedUnless(l.LinkTLS.Set(protocol, strings.TrimPrefix(e.key, prefix+"."), e.value))
	}
	serverName := func(l *loader, e entry) verdict {
		if e.value == "none" {
			return verdict{Satisfied, "the server name is the URI's host by default"}
		}
		return appliedUnless(l.LinkTLS.Set(protocol, "server_name_indication", e.value))
	}
	versions := func(l *loader, _ entry) verdict {
		return appliedUnless(l.LinkTLS.Set(protocol, "versions", l.numbered(prefix+".versions")))
	}
	return []rule{
		{prefix, only("none", "expected none, or keys below this one")},
		{below(prefix, "cacertfile certfile keyfile password depth verify"), sameName},
		{below(prefix, "sni server_name_indication"), serverName},
		{below(prefix, "versions.*"), versions},
		{below(prefix, "crl_check"), only("false", "revocation lists are not checked; trust a dedicated CA with cacertfile instead")},
		{below(prefix, "cacerts.* cert key.*"), always(Refused, "use cacertfile, certfile and keyfile")},
		{below(prefix, "psk_identity"), always(Refused, "pre-shared keys are not supported; use certificates")},
		{below(prefix, "secure_renegotiate"), always(Satisfied, "FireMQ never renegotiates")},
		{below(prefix, "log_alert reuse_sessions"), always(Irrelevant, "FireMQ logs each failed handshake, and keeps connections instead of sessions")},
	}
}
