package rabbitconf

import (
	"cmp"
	"encoding/json"
	"net/url"
	"slices"
	"strings"
)

// resourceServer holds the values of FireMQ's oauth section, by key. Empty values are not set.
type resourceServer map[string]option

// translateOAuth gives the top-level resource server to the oauth settings, and all others, with
// what they inherit, to oauth.resource_servers.
func (l *loader) translateOAuth() {
	all := l.oauthOptions()
	root, management := all.under("auth_oauth2"), all.under("management")
	named := root.under("resource_servers")
	var servers []resourceServer
	rootID := root.get("resource_server_id")
	for _, name := range named.names() {
		own := named.under(name)
		id := own.get().with(cmp.Or(own.get("id").value, name))
		if id.value != rootID.value { // RabbitMQ prefers the top-level keys
			servers = append(servers, newResourceServer(id, own.inherit(root), management))
		}
	}
	if servers != nil {
		l.set("oauth-resource-servers", encodeResourceServers(servers), named.get().from)
	}
	if rootID.value != "" || servers == nil {
		servers = append(servers, newResourceServer(rootID, root, management))
		for key, o := range servers[len(servers)-1] {
			l.setOAuth(key, o)
		}
	}
	opposite := map[string]string{"true": "false", "false": "true"}
	for key, from := range map[string]string{"ui_passwords": "oauth_disable_basic_auth", "http_passwords": "disable_basic_auth"} {
		o := management.get(from)
		l.setOAuth(key, o.with(opposite[o.value]))
	}
	hasLogin := func(r resourceServer) bool { return r["ui_client_id"].value+r["ui_portal_url"].value != "" }
	if enabled := management.get("oauth_enabled"); enabled.value == "true" && !slices.ContainsFunc(servers, hasLogin) {
		l.warn("%s: the UI asks for a password or a pasted token, because single sign-on also needs "+
			"management.oauth_client_id, and auth_oauth2.issuer or management.oauth_provider_url", enabled.from.place)
	}
}

func (l *loader) setOAuth(key string, o option) {
	if o.value != "" {
		l.set("oauth-"+strings.ReplaceAll(key, "_", "-"), o.value, o.from)
	}
}

func encodeResourceServers(servers []resourceServer) string {
	objects := make([]map[string]string, len(servers))
	for i, r := range servers {
		objects[i] = map[string]string{}
		for key, o := range r {
			if o.value != "" {
				objects[i][key] = o.value
			}
		}
	}
	text, _ := json.Marshal(objects) // strings cannot fail
	return string(text)
}

func newResourceServer(id option, own, management options) resourceServer {
	provider := own
	if name := cmp.Or(own.get("oauth_provider_id").value, own.get("default_oauth_provider").value); name != "" {
		provider = own.under("oauth_providers", name)
	}
	claims, inline := own.get("additional_scopes_key"), provider.under("inline_keys").list()
	r := resourceServer{
		"audience":        id,
		"verify_audience": own.get("verify_aud"),
		"details_type":    own.get("resource_server_type"),
		"user_claims":     own.under("preferred_username_claims").list(),
		"scope_claims":    claims.with(strings.Join(strings.Fields(claims.value), ",")),
		"scope_aliases":   aliases(own.under("scope_aliases")),
		"issuer":          provider.get("issuer"),
		"discovery_url":   discoveryURL(provider),
		"jwks_url":        append(provider.under("jwks_url"), provider.under("jwks_uri")...).get(),
		"keys":            provider.under("signing_keys").list(),
		"algorithms":      provider.under("algorithms").list(),
		"ca":              provider.get("https", "cacertfile"),
		"ca_depth":        provider.get("https", "depth"),
	}
	if inline.value != "" {
		r["inline_keys"] = inline.with("[" + inline.value + "]")
	}
	if prefix := own.get("scope_prefix"); prefix.from.key != "" {
		r["scope_prefix"] = prefix.with(cmp.Or(strings.TrimSuffix(prefix.value, "''"), "none"))
	}
	if management.get("oauth_enabled").value == "true" && id.value != "" {
		r.addLogin(management, provider)
	}
	return r
}

func aliases(all options) option {
	var pairs []string
	for _, name := range all.names() {
		alias, scopes := name, all.get(name).value
		if numbered := all.get(name, "alias").value; numbered != "" {
			alias, scopes = numbered, all.get(name, "scope").value
		}
		if scopes != "" {
			pairs = append(pairs, alias+"="+scopes)
		}
	}
	return all.get().with(strings.Join(pairs, ","))
}

func query(all options) option {
	values := url.Values{}
	for _, name := range all.names() {
		values.Set(name, all.get(name).value)
	}
	return all.get().with(values.Encode())
}

func discoveryURL(provider options) option {
	issuer, path, params := provider.get("issuer"), provider.get("discovery_endpoint_path"), query(provider.under("discovery_endpoint_params"))
	if issuer.value == "" || path.value+params.value == "" {
		return option{}
	}
	address := strings.TrimSuffix(issuer.value, "/") + "/" + strings.TrimPrefix(cmp.Or(path.value, ".well-known/openid-configuration"), "/")
	return issuer.with(strings.TrimSuffix(address+"?"+params.value, "?"))
}

// addLogin adds the UI's settings, unless RabbitMQ's login page would not offer the resource server.
func (r resourceServer) addLogin(management, provider options) {
	ui, named := management, management.under("oauth_resource_servers")
	for _, name := range named.names() {
		if own := named.under(name); cmp.Or(own.get("id").value, name) == r["audience"].value {
			ui = own.inherit(management)
		}
	}
	site := append(provider.under("issuer"), ui.under("oauth_provider_url")...).get()
	portal := ui.get("oauth_initiated_logon_type").value == "idp_initiated"
	if ui.get("disabled").value == "true" || site.value == "" || !portal && ui.get("oauth_client_id").value == "" {
		return
	}
	r["ui_label"], r["ui_logout_url"] = ui.get("label"), provider.get("end_session_endpoint")
	if portal {
		r["ui_portal_url"] = site
		return
	}
	for key, name := range map[string]string{
		"ui_client_id": "oauth_client_id", "ui_client_secret": "oauth_client_secret", "ui_scopes": "oauth_scopes",
		"ui_issuer": "oauth_provider_url", "ui_discovery_url": "oauth_metadata_url",
	} {
		r[key] = ui.get(name)
	}
	r["ui_authorize_params"] = query(ui.under("oauth_authorization_endpoint_params"))
	r["ui_token_params"] = query(ui.under("oauth_token_endpoint_params"))
}
