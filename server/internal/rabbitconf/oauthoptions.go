package rabbitconf

import (
	"cmp"
	"encoding/json"
	"slices"
	"strconv"
	"strings"
)

// option is an OAuth 2 key as rabbitmq.conf has it. Its path is a list, because the names in an
// Erlang term, such as aliases, may contain dots.
type option struct {
	path  []string
	value string
	from  entry
}

// options are in increasing precedence.
type options []option

// oauthOptions returns the OAuth 2 options of both formats.
func (l *loader) oauthOptions() (all options) {
	for _, e := range l.entries {
		if isOAuthEntry(e) && !l.replacedByTerm(e) {
			all = append(all, optionsOf(e)...)
		}
	}
	return all
}

// replacedByTerm reports whether advanced.config replaces the whole parameter that a key is part of.
func (l *loader) replacedByTerm(e entry) bool {
	path := segments(e.key)
	if slices.Contains(oauthTerms, e.key) || len(path) < 2 {
		return false
	}
	parameter := path[1]
	switch parameter {
	case "default_key", "signing_keys", "jwks_url", "https", "algorithms":
		parameter = "key_config"
	case "additional_scopes_key":
		parameter = "extra_scopes_source"
	}
	key := strings.Replace(path[0], "auth_oauth2", "auth_backend_oauth2", 1) + "." + parameter
	return slices.Contains(oauthTerms, key) && l.value(key) != ""
}

func optionsOf(e entry) options {
	path := segments(e.key)
	if !slices.Contains(oauthTerms, e.key) {
		return options{{path, e.value, e}}
	}
	terms, err := parseList(e.place, "["+e.value+"\n].")
	if err != nil || len(terms) != 1 {
		return options{{path, "", e}} // no rule accepts it
	}
	if path[0] == "auth_backend_oauth2" {
		path[0] = "auth_oauth2"
	}
	all := termOptions(path, terms[0])
	for i := range all {
		all[i].from = e
		all[i].path = confPath(all[i].path)
	}
	return all
}

// confPath renames the parts of a path that the Erlang format spells differently.
func confPath(path []string) []string {
	path = slices.Clone(path)
	if last := len(path) - 1; path[last] == "extra_scopes_source" {
		path[last] = "additional_scopes_key"
	}
	if len(path) < 3 || path[1] != "key_config" {
		return path
	}
	switch path[2] {
	case "peer_verification", "verify", "cacertfile", "depth", "hostname_verification", "crl_check", "fail_if_no_peer_cert":
		path[1] = "https"
		return path
	}
	return slices.Delete(path, 1, 2)
}

func termOptions(path []string, t term) (all options) {
	switch parent := path[len(path)-2]; {
	case t.isPair() && t.items[0].text == "encrypted":
		return options{{path: path, value: "encrypted:"}}
	case parent == "signing_keys" && t.isPair():
		return options{signingKey(path, t.items[0].text, t.items[1])}
	case parent == "scope_aliases" && t.kind == '[':
		var scopes []string
		for _, scope := range t.items {
			scopes = append(scopes, scope.text)
		}
		return options{{path: path, value: strings.Join(scopes, " ")}}
	case t.kind == 0:
		return options{{path: path, value: t.text}}
	case strings.HasSuffix(parent, "resource_servers") && len(t.items) == 0:
		return options{{path: slices.Concat(path, []string{"id"}), value: path[len(path)-1]}}
	}
	for i, item := range t.items {
		name := strconv.Itoa(i + 1)
		if item.isPair() {
			name, item = item.items[0].text, item.items[1]
		}
		all = append(all, termOptions(slices.Concat(path, []string{name}), item)...)
	}
	return all
}

// signingKey converts {pem_file, File}, or {pem, Text}, {json, Text} or {map, Fields} to an element of
// oauth.inline_keys.
func signingKey(path []string, kind string, t term) option {
	var value any
	switch kind {
	case "pem_file":
		return option{path: path, value: t.text}
	case "pem":
		value = t.text
	case "json":
		value = json.RawMessage(t.text)
	case "map":
		value = termJSON(t)
	}
	text, err := json.Marshal(value)
	if err != nil || value == nil {
		text = []byte("{}") // the setting reports it as an incomplete key
	}
	path = slices.Clone(path)
	path[len(path)-2] = "inline_keys"
	return option{path: path, value: string(text)}
}

func termJSON(t term) any {
	fields, list := map[string]any{}, []any{}
	for _, item := range t.items {
		if item.isPair() {
			fields[item.items[0].text] = termJSON(item.items[1])
		} else {
			list = append(list, termJSON(item))
		}
	}
	switch t.kind {
	case 0:
		return t.text
	case '#':
		return fields
	}
	return list
}

// under returns the options below prefix, with paths relative to it.
func (all options) under(prefix ...string) (found options) {
	for _, o := range all {
		if len(o.path) >= len(prefix) && slices.Equal(o.path[:len(prefix)], prefix) {
			o.path = o.path[len(prefix):]
			found = append(found, o)
		}
	}
	return found
}

// get returns the option with the highest precedence below path, or the zero value.
func (all options) get(path ...string) option {
	found := all.under(path...)
	if found == nil {
		return option{}
	}
	return found[len(found)-1]
}

// names returns the distinct first parts of the paths, with numbers in numeric order.
func (all options) names() (names []string) {
	for _, o := range all {
		if len(o.path) > 0 {
			names = append(names, o.path[0])
		}
	}
	slices.SortStableFunc(names, func(a, b string) int { return cmp.Or(len(a)-len(b), cmp.Compare(a, b)) })
	return slices.Compact(names)
}

// list joins the values below each name.
func (all options) list() option {
	var values []string
	for _, name := range all.names() {
		values = append(values, all.get(name).value)
	}
	return all.get().with(strings.Join(values, ","))
}

// with returns a value that is derived from o.
func (o option) with(value string) option {
	o.value = value
	return o
}

// inherit adds the options of parent under every name that all lacks.
func (all options) inherit(parent options) options {
	inherited := slices.DeleteFunc(slices.Clone(parent), func(o option) bool {
		return len(o.path) == 0 || all.under(o.path[0]) != nil
	})
	return append(inherited, all...)
}
