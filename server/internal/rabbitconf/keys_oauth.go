package rabbitconf

import (
	"slices"
	"strings"
)

// oauthRules are the keys for OAuth 2. They only check an entry. translateOAuth applies all entries
// together, because resource servers inherit from other keys.
var oauthRules = translatingOAuth(append([]rule{{strings.Join(oauthTerms, " "), checkOAuthTerm}}, oauthOptionRules...))

// oauthTerms are the parameters of the Erlang format whose terms oauthOptions converts.
var oauthTerms = slices.Concat(
	strings.Fields(below("auth_backend_oauth2", `resource_server_id resource_server_type scope_prefix extra_scopes_source
		scope_aliases verify_aud require_exp preferred_username_claims key_config issuer jwks_uri token_endpoint authorization_endpoint
		end_session_endpoint discovery_endpoint_path discovery_endpoint_params default_oauth_provider oauth_providers resource_servers`)),
	strings.Fields(below("management", "oauth_resource_servers oauth_authorization_endpoint_params oauth_token_endpoint_params")),
)

func init() { termKeys = append(termKeys, oauthTerms...) }

// below returns each of the keys below each of the prefixes.
func below(prefixes, keys string) string {
	var all []string
	for prefix := range strings.FieldsSeq(prefixes) {
		for key := range strings.FieldsSeq(keys) {
			all = append(all, prefix+"."+key)
		}
	}
	return strings.Join(all, " ")
}

const (
	resourceServerKeys = "auth_oauth2 auth_oauth2.resource_servers.$name"
	providerKeys       = "auth_oauth2 auth_oauth2.oauth_providers.$name"
	uiKeys             = "management management.oauth_resource_servers.$name"
)

var oauthOptionRules = []rule{
	{"auth_oauth2.resource_server_id auth_oauth2.resource_servers.$name.id", always(Applied, "")},
	{"auth_oauth2.default_oauth_provider auth_oauth2.resource_servers.$name.oauth_provider_id", checkProviderID},
	{below(resourceServerKeys, "scope_prefix resource_server_type"), always(Applied, "")},
	{below(resourceServerKeys, "verify_aud"), checkBoolean},
	{below(resourceServerKeys, "require_exp"), matching("true", "FireMQ always refuses tokens without an expiry")},
	{below(resourceServerKeys, "additional_scopes_key preferred_username_claims.$claim"), checkListItem},
	{below(resourceServerKeys, "scope_aliases.$alias scope_aliases.$index.alias scope_aliases.$index.scope"), checkAlias},

	{below(providerKeys, `issuer jwks_uri jwks_url end_session_endpoint discovery_endpoint_path discovery_endpoint_params.$param
		https.cacertfile https.depth inline_keys.$id`), always(Applied, "")},
	{below(providerKeys, "signing_keys.$id algorithms.$algorithm"), checkListItem},
	{below(providerKeys, "default_key"), always(Satisfied, "every key is tried for a token without a key ID")},
	{below(providerKeys, "token_endpoint authorization_endpoint"), always(Satisfied, "the UI discovers the endpoints, as RabbitMQ's does")},
	{below(providerKeys, "https.verify https.peer_verification"), only("verify_peer",
		"signing keys are fetched only from a verified server; remove this key and put the server's CA in https.cacertfile")},
	{below(providerKeys, "https.hostname_verification"), always(Satisfied, "host names are always verified, including wildcards")},
	{below(providerKeys, "https.fail_if_no_peer_cert"), always(Satisfied, "the server must always present a certificate")},
	{below(providerKeys, "https.crl_check"), only("false", "revocation lists are not checked; remove this key, or use signing_keys")},

	{"management.oauth_enabled management.oauth_disable_basic_auth management.disable_basic_auth " +
		"management.oauth_resource_servers.$name.disabled", checkBoolean},
	{below("management.oauth_resource_servers.$name", "id label"), always(Applied, "")},
	{"management.oauth_resource_servers.$name.index", always(Irrelevant, "the login page lists the resource servers in their own order")},
	{below(uiKeys, `oauth_client_id oauth_client_secret oauth_scopes oauth_provider_url oauth_metadata_url
		oauth_authorization_endpoint_params.$name oauth_token_endpoint_params.$name`), always(Applied, "")},
	{below(uiKeys, "oauth_initiated_logon_type"), checkChoice("sp_initiated", "idp_initiated")},
	{below(uiKeys, "oauth_response_type"), only("code", "the UI uses the authorization code flow; remove this key")},
	{"management.enable_uaa", only("false", "RabbitMQ 4 has removed this key; use management.oauth_enabled")},
	{"management.uaa_client_id management.uaa_client_secret management.uaa_location",
		always(Irrelevant, "RabbitMQ 4 has replaced it with management.oauth_client_id and management.oauth_provider_url")},

	{"auth_oauth2.* auth_backend_oauth2.* management.oauth_resource_servers.*",
		always(Refused, "unknown OAuth 2 setting; check its spelling against RabbitMQ 4's manual")},
}

// translatingOAuth makes the first OAuth 2 entry call translateOAuth.
func translatingOAuth(rules []rule) []rule {
	for i, r := range rules {
		rules[i].apply = func(l *loader, e entry) verdict {
			first := slices.IndexFunc(l.entries, isOAuthEntry)
			if first >= 0 && l.entries[first].key == e.key {
				l.translateOAuth()
			}
			if l.replacedByTerm(e) {
				return verdict{Satisfied, "advanced.config replaces the whole parameter, as in RabbitMQ"}
			}
			if strings.HasPrefix(e.value, "encrypted:") {
				return refuse("encrypted values are not supported; use the plain value")
			}
			return r.apply(l, e)
		}
	}
	return rules
}

func isOAuthEntry(e entry) bool {
	return slices.ContainsFunc([]string{"auth_oauth2.", "auth_backend_oauth2.", "management.oauth_", "management.disable_basic_auth"},
		func(prefix string) bool { return strings.HasPrefix(e.key, prefix) })
}

// checkOAuthTerm checks the options in an Erlang term like those of rabbitmq.conf.
func checkOAuthTerm(l *loader, e entry) verdict {
	for _, o := range optionsOf(e) {
		i := slices.IndexFunc(oauthOptionRules, func(r rule) bool {
			return slices.ContainsFunc(strings.Fields(r.keys), func(key string) bool { return matches(segments(key), o.path) })
		})
		name := strings.Join(o.path[1:], ".")
		if i < 0 || strings.HasPrefix(o.value, "encrypted:") {
			return refuse("%s: unsupported or encrypted value; write it as in RabbitMQ's manual, in plain text", name)
		}
		v := oauthOptionRules[i].apply(l, entry{key: name, value: o.value, place: e.place})
		if v.class == Refused {
			return refuse("%s: %s", name, v.note)
		}
	}
	return applied
}

func checkChoice(choices ...string) action {
	return func(_ *loader, e entry) verdict {
		if !slices.Contains(choices, e.value) {
			return refuse("expected %s", strings.Join(choices, " or "))
		}
		return applied
	}
}

var checkBoolean = checkChoice("true", "false")

func checkListItem(_ *loader, e entry) verdict {
	if strings.Contains(e.value, ",") {
		return refuse("the value cannot contain a comma")
	}
	return applied
}

func checkAlias(l *loader, e entry) verdict {
	alias := e.key
	if pair, ok := strings.CutSuffix(e.key, ".alias"); ok && l.value(e.key) != "" {
		alias = e.value
		if l.value(pair+".scope") == "" {
			return refuse("%s.scope is missing", pair)
		}
	}
	if pair, ok := strings.CutSuffix(e.key, ".scope"); ok && l.value(e.key) != "" && l.value(pair+".alias") == "" {
		return refuse("%s.alias is missing", pair)
	}
	if strings.ContainsAny(alias, "=,") {
		return refuse("an alias cannot contain '=' or a comma")
	}
	return checkListItem(l, e)
}

func checkProviderID(l *loader, e entry) verdict {
	if l.oauthOptions().under("auth_oauth2", "oauth_providers", e.value) == nil {
		return refuse("auth_oauth2.oauth_providers has no provider with this name")
	}
	return applied
}
