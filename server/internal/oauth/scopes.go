package oauth

import (
	"cmp"
	"net/url"
	"regexp"
	"slices"
	"strings"
)

// scopes returns the token's scopes for this resource server, without their prefix.
func (s *ResourceServer) scopes(claims map[string]any) (scopes []string) {
	var all []string
	// Keycloak's authorization services use the second claim, which RabbitMQ always reads.
	for _, path := range slices.Concat([]string{"scope", "authorization.permissions.scopes"}, s.ScopeClaims) {
		for _, scope := range s.lookup(claims, path) {
			all = append(all, scope) // an alias can itself be a scope
			all = append(all, s.ScopeAliases[scope]...)
		}
	}
	for _, scope := range append(all, s.detailScopes(claims)...) {
		if scope, ok := strings.CutPrefix(scope, s.ScopePrefix); ok {
			scopes = append(scopes, substitute(scope, claims))
		}
	}
	return scopes
}

// lookup follows a dotted path through maps and lists. A key may itself contain dots.
func (s *ResourceServer) lookup(value any, path string) (scopes []string) {
	switch v := value.(type) {
	case []any:
		for _, item := range v {
			scopes = append(scopes, s.lookup(item, path)...)
		}
	case map[string]any:
		if last, ok := v[path]; ok {
			return s.scopesIn(last)
		}
		for i := range len(path) {
			if path[i] == '.' {
				scopes = append(scopes, s.lookup(v[path[:i]], path[i+1:])...)
			}
		}
	}
	return scopes
}

// scopesIn reads the end of a path. A map has scopes without a prefix, by resource server.
func (s *ResourceServer) scopesIn(value any) (scopes []string) {
	byServer, ok := value.(map[string]any)
	if !ok {
		return words(value)
	}
	for _, scope := range words(byServer[s.Audience]) {
		scopes = append(scopes, s.Audience+"."+scope)
	}
	return scopes
}

// words reads a space-separated string or a list of strings.
func words(claim any) []string {
	if s, ok := claim.(string); ok {
		return strings.Fields(s)
	}
	return items(claim)
}

// items reads a string or a list of strings.
func items(claim any) (all []string) {
	list, ok := claim.([]any)
	if !ok {
		list = []any{claim}
	}
	for _, item := range list {
		if s, ok := item.(string); ok {
			all = append(all, s)
		}
	}
	return all
}

var variable = regexp.MustCompile(`\{[^{}]+\}`)

// substitute replaces {claim} with the claim's value, escaped so that it is neither a wildcard, a
// separator nor a variable. Without a value the variable stays, because "{team}*" must not become
// "*". The broker replaces {vhost}.
func substitute(scope string, claims map[string]any) string {
	verb, path, _ := strings.Cut(scope, ":")
	if verb == "tag" || path == "" {
		return scope
	}
	return verb + ":" + variable.ReplaceAllStringFunc(path, func(name string) string {
		value, _ := claims[name[1:len(name)-1]].(string)
		if value == "" || name == "{vhost}" {
			return name
		}
		return url.PathEscape(value)
	})
}

// detailScopes converts a rich authorization request (RFC 9396) in RabbitMQ's format.
func (s *ResourceServer) detailScopes(claims map[string]any) (scopes []string) {
	details, _ := claims["authorization_details"].([]any)
	for _, item := range details {
		detail, _ := item.(map[string]any)
		if kind, _ := detail["type"].(string); kind == "" || kind != s.DetailsType {
			continue
		}
		for _, location := range items(detail["locations"]) {
			path, ok := s.locationPath(location)
			if !ok {
				continue
			}
			for _, action := range items(detail["actions"]) {
				switch action {
				case "configure", "write", "read":
					scopes = append(scopes, s.Audience+"."+action+":"+path)
				case "administrator", "monitoring", "policymaker", "management":
					scopes = append(scopes, s.Audience+".tag:"+action)
				}
			}
		}
	}
	return scopes
}

// locationPath converts "cluster:ID/vhost:V/queue:Q/routing-key:K" to "V/Q/K". It reports false
// for another cluster, or for both a queue and an exchange.
func (s *ResourceServer) locationPath(location string) (string, bool) {
	parts := map[string]string{"vhost": "*", "routing-key": "*"}
	for part := range strings.SplitSeq(location, "/") {
		if key, value, _ := strings.Cut(part, ":"); value != "" {
			parts[key] = value
		}
	}
	cluster := strings.ReplaceAll(regexp.QuoteMeta(parts["cluster"]), `\*`, ".*")
	ours, _ := regexp.MatchString("^"+cluster+"$", s.Audience)
	name := cmp.Or(parts["queue"], parts["exchange"], "*")
	return parts["vhost"] + "/" + name + "/" + parts["routing-key"], ours && name == cmp.Or(parts["exchange"], name)
}
