package rabbitconf

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// authRules are the keys for authentication backends, mechanisms and anonymous logins.
var authRules = slices.Concat([]rule{
	{"auth_backends auth_backends.$n auth_backends.$n.authn auth_backends.$n.authz", backendChain("auth-backends", "auth_backends")},
	{
		"web_dispatch.auth_backends http_dispatch.auth_backends http_dispatch.auth_backends.$n http_dispatch.auth_backends.$n.authn http_dispatch.auth_backends.$n.authz",
		backendChain("auth-api-backends", "web_dispatch.auth_backends", "http_dispatch.auth_backends"),
	},
	{"auth_mechanisms auth_mechanisms.$name", mechanisms},

	{"anonymous_login_user", anonymousUser},
	{"anonymous_login_pass", anonymousPassword("anonymous")},
	{"mqtt.allow_anonymous", allowAnonymousMQTT},
	{"mqtt.default_user", mapping{flag: "mqtt-anonymous-user", aliases: map[string]string{"undefined": "none"}}.apply}, // before 4.0
	{"mqtt.default_pass", anonymousPassword("mqtt-anonymous")},
	{"stomp.default_user", stompDefaultUser},
	{"stomp.default_pass", anonymousPassword("stomp-anonymous")},
	{"web_stomp.use_http_auth", only("false", "the Authorization header is not used; send login and passcode in CONNECT")},
	{"stomp.implicit_connect", only("false", "STOMP clients must send CONNECT, which needs no headers; remove the key")},
}, ldapRules, httpRules, cacheRules)

// termKeys are the keys whose Erlang term is not flattened. Its source text is the entry's value.
var termKeys = slices.Concat(
	[]string{"auth_backends", "web_dispatch.auth_backends", "http_dispatch.auth_backends", "auth_mechanisms", "stomp.default_user"},
	ldapKeys.all("servers dn_lookup_bind other_bind vhost_access_query resource_access_query topic_access_query tag_queries"),
	cacheKeys.all("cached_backend cache_module_args"),
)

// backendName returns FireMQ's name for a module or its alias.
func backendName(module string) (string, error) {
	switch name := strings.TrimPrefix(module, "rabbit_auth_backend_"); name {
	case "oauth":
		return "oauth2", nil
	case "internal", "internal_loopback", "ldap", "http", "oauth2", "cache":
		return name, nil
	}
	return "", errors.New("the backend is not supported; use internal, internal_loopback, ldap, http, oauth2 or cache")
}

// backendLink spells a pair of modules as FireMQ does. If one is missing, the other does both jobs.
func (l *loader) backendLink(authn, authz string, e entry) (string, error) {
	first, errFirst := backendName(cmp.Or(authn, authz))
	second, errSecond := backendName(cmp.Or(authz, authn))
	if first == "http" || second == "http" {
		l.setHTTPDefaults(e)
	}
	if first != second {
		first += "+" + second
	}
	return first, cmp.Or(errFirst, errSecond)
}

// termLink reads Module, {Authn, Authz} or {Authn, [Authz]}.
func (l *loader) termLink(t Term, e entry) (string, error) {
	if t.Kind != Tuple || len(t.Items) != 2 {
		return l.backendLink(t.Text, "", e)
	}
	authz := t.Items[1]
	if authz.Kind == List && len(authz.Items) == 1 {
		authz = authz.Items[0]
	}
	if t.Items[0].Kind != Atom || authz.Kind != Atom {
		return "", errors.New("a step has one backend for authentication and one for authorization; keep one of each")
	}
	return l.backendLink(t.Items[0].Text, authz.Text, e)
}

// confLink reads key, or else key.authn and key.authz.
func (l *loader) confLink(key string, e entry) (string, error) {
	both, authn, authz := l.value(key), l.value(key+".authn"), l.value(key+".authz")
	if both != "" && authn+authz != "" {
		return "", fmt.Errorf("%s is also set; use either that key or its authn and authz keys", key)
	}
	return l.backendLink(cmp.Or(both, authn), authz, e)
}

// termList reads a list in the Erlang format.
func termList(text string) ([]Term, error) {
	t, err := ParseTerm(text)
	if err == nil && t.Kind != List {
		err = errors.New("expected a list in square brackets")
	}
	return t.Items, err
}

const overriddenByList = "the list in the Erlang format takes precedence"

// backendChain applies a list under one of keys, or else the numbered keys below the last of them.
func backendChain(flag string, keys ...string) action {
	family := keys[len(keys)-1]
	return func(l *loader, e entry) verdict {
		var links []string
		var err error
		switch {
		case slices.Contains(keys, e.key):
			links, err = l.termChain(e)
		case l.value(keys...) != "":
			return verdict{Satisfied, overriddenByList}
		default:
			links, err = l.confChain(family, e)
		}
		if err == nil {
			l.set(flag, strings.Join(links, ","), e)
		}
		return appliedUnless(err)
	}
}

func (l *loader) termChain(e entry) (links []string, _ error) {
	items, err := termList(e.value)
	for _, t := range items {
		link, err := l.termLink(t, e)
		if err != nil {
			return nil, err
		}
		links = append(links, link)
	}
	return links, err
}

// confChain reports only the error of e's own step. The other keys report theirs.
func (l *loader) confChain(family string, e entry) (links []string, _ error) {
	steps := map[int]string{}
	for _, other := range l.entries {
		rest, ok := strings.CutPrefix(other.key, family+".")
		if !ok {
			continue
		}
		position, _, _ := strings.Cut(rest, ".")
		link, err := l.confLink(family+"."+position, e)
		n, errPosition := strconv.Atoi(position)
		if errPosition != nil {
			err = errors.New("the position in the chain must be a number")
		}
		if err == nil {
			steps[n] = link
		} else if other.key == e.key {
			return nil, err
		}
	}
	for _, n := range slices.Sorted(maps.Keys(steps)) {
		links = append(links, steps[n])
	}
	return links, nil
}

// listSetting applies the list under one of keys, or else the keys below them.
func listSetting(flag string, keys ...string) action {
	return func(l *loader, e entry) verdict {
		switch {
		case !slices.Contains(keys, e.key) && l.value(keys...) != "":
			return verdict{Satisfied, overriddenByList}
		case !slices.Contains(keys, e.key):
			l.set(flag, l.numbered(e.key[:strings.LastIndexByte(e.key, '.')]), e)
			return applied
		case e.value == "none":
			l.set(flag, "", e)
			return applied
		}
		items, err := termList(e.value)
		var texts []string
		for _, t := range items {
			texts = append(texts, t.Text)
		}
		l.set(flag, strings.Join(texts, ","), e)
		return appliedUnless(err)
	}
}

func mechanisms(l *loader, e entry) verdict {
	l.set("auth-mechanisms-sasl-only", "true", e)
	return listSetting("auth-mechanisms", "auth_mechanisms")(l, e)
}

func anonymousUser(l *loader, e entry) verdict {
	if e.value != "none" { // STOMP has its own default user in RabbitMQ
		l.setDefault("stomp-anonymous-user", "guest", e)
	}
	return setting("anonymous-user")(l, e)
}

// anonymousPassword also names RabbitMQ's default user, without which FireMQ ignores the password.
func anonymousPassword(flag string) action {
	return func(l *loader, e entry) verdict {
		l.setDefault(flag+"-user", "guest", e)
		return setting(flag+"-pass")(l, e)
	}
}

// allowAnonymousMQTT takes an explicit true as the wish for RabbitMQ's rule, under which only
// loopback_users keeps remote clients out.
func allowAnonymousMQTT(l *loader, e entry) verdict {
	if e.value == "true" && l.value("anonymous_login_user", "anonymous_login_pass") == "" {
		l.setDefault("mqtt-anonymous-user", "guest", e)
	}
	return setting("mqtt-anonymous")(l, e)
}

// stompDefaultUser reads a name, or [{login, Name}, {passcode, Password}].
func stompDefaultUser(l *loader, e entry) verdict {
	if !strings.HasPrefix(e.value, "[") {
		return setting("stomp-anonymous-user")(l, e)
	}
	items, err := termList(e.value)
	l.set("stomp-anonymous-user", "none", e)
	for _, t := range items {
		if t.Kind != Tuple || len(t.Items) != 2 || !t.Items[1].IsText() {
			return refuse(`expected [{login, "name"}, {passcode, "password"}] with plain values`)
		}
		switch t.Items[0].Text {
		case "login":
			l.set("stomp-anonymous-user", t.Items[1].Text, e)
		case "passcode":
			l.set("stomp-anonymous-pass", t.Items[1].Text, e)
		}
	}
	return appliedUnless(err)
}
