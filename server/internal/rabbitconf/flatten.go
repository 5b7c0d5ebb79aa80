package rabbitconf

import (
	"cmp"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// parameter is one setting of an Erlang application, as the keys of rabbitmq.conf.
type parameter struct {
	key, place string
	entries    []entry
}

func newParameter(app string, name, value term) parameter {
	key := confKey(app, name.text)
	return parameter{key, name.place, flatten(key, value)}
}

var application = regexp.MustCompile(`(?:^|\s)-(rabbit\w*|ssl|kernel|mnesia|ra|osiris)\s`)

// parseErlang reads rabbitmq.config or advanced.config.
func parseErlang(file, text string) (parameters []parameter, err error) {
	apps, err := parseList(file, text)
	if err != nil {
		return nil, err
	}
	for _, app := range apps {
		if !app.isPair() || app.items[1].kind != '[' {
			return nil, fmt.Errorf("%s: expected {application, [settings]}", app.place)
		}
		for _, s := range app.items[1].items {
			if !s.isPair() {
				return nil, fmt.Errorf("%s: expected {key, value}", s.place)
			}
			parameters = append(parameters, newParameter(app.items[0].text, s.items[0], s.items[1]))
		}
	}
	return parameters, nil
}

// parseArguments reads the "-rabbit key value" groups among the arguments of the Erlang VM.
func parseArguments(name, text string) (parameters []parameter, err error) {
	for _, m := range application.FindAllStringSubmatchIndex(text, -1) {
		p := erlangParser{name: name, rest: text[m[1]:]}
		for p.advance(0); p.rest != "" && p.rest[0] != '-' && p.rest[0] != '+'; {
			key, value := p.term(0), p.term(0)
			app := text[m[2]:m[3]]
			if p.err != nil && (app == "ssl" || strings.HasPrefix(app, "rabbit")) {
				return nil, p.err
			}
			if p.err != nil {
				break // the VM's own arguments can have shell quoting
			}
			parameters = append(parameters, newParameter(app, key, value))
		}
	}
	return parameters, nil
}

// confKey returns the rabbitmq.conf name of an application's parameter.
func confKey(app, key string) string {
	switch key {
	case "tcp_listeners", "ssl_listeners":
		key = "listeners." + key[:3]
	case "tcp_config", "ssl_config":
		key = key[:3]
	case "cluster_nodes":
		key = nodesKey
	}
	if app == "rabbit" {
		return key
	}
	return strings.TrimPrefix(app, "rabbitmq_") + "." + key
}

// flatten converts a term to the entries that rabbitmq.conf would have for it.
func flatten(key string, t term) (entries []entry) {
	add := func(suffix, value string) { entries = append(entries, entry{key + suffix, value, t.place}) }
	switch {
	case slices.Contains(termKeys, key):
		add("", t.source)
	case key == shovelsKey:
		return flattenShovels(t)
	case key == "vm_memory_high_watermark" && t.kind == 0:
		add(".relative", t.text)
	case key == "disk_free_limit" && t.kind == 0:
		add(".absolute", t.text)
	case t.kind == 0:
		add("", t.text)
	case t.ip() != "":
		add("", t.ip())
	case key == nodesKey && t.kind == '{' && len(t.items) == 2: // {Nodes, disc}
		return flatten(key, t.items[0])
	case t.isPair() && t.items[0].text == "encrypted":
		add("", "encrypted:")
	case t.isPair() && key == "disk_free_limit":
		return flatten(key+"."+strings.TrimPrefix(t.items[0].text, "mem_"), t.items[1])
	case t.isPair() && strings.HasPrefix(key, "default_"): // names of users and policies can have dots
		return flatten(key+"."+strings.ReplaceAll(t.items[0].text, ".", `\.`), t.items[1])
	case t.isPair():
		return flatten(key+"."+t.items[0].text, t.items[1])
	case key == "prometheus.tcp" && len(t.items) == 0:
		add(".listener", "none")
	case key == "default_permissions" && len(t.items) == 3:
		for i, right := range []string{".configure", ".write", ".read"} {
			add(right, t.items[i].text)
		}
	case key == "loopback_users" || key == "default_user_tags":
		add("", "none")
		for _, item := range t.items {
			add("."+item.text, "true")
		}
	case strings.HasSuffix(key, "listeners.tcp") || strings.HasSuffix(key, "listeners.ssl"):
		add("", "none")
		for i, item := range t.items {
			if len(item.items) >= 2 {
				item.text = cmp.Or(item.items[0].ip(), item.items[0].text, "invalid host") + ":" + item.items[1].text
			}
			add("."+strconv.Itoa(i+1), item.text)
		}
	default:
		for i, item := range t.items {
			if item.isPair() {
				entries = append(entries, flatten(key, item)...)
			} else {
				entries = append(entries, flatten(key+"."+strconv.Itoa(i+1), item)...)
			}
		}
	}
	return entries
}

// ip returns the address that a tuple of four or eight numbers stands for, or "".
func (t term) ip() string {
	if t.kind != '{' || len(t.items) != 4 && len(t.items) != 8 {
		return ""
	}
	var raw []byte
	for _, item := range t.items {
		n, err := strconv.ParseUint(item.text, 10, 2*len(t.items))
		if err != nil {
			return ""
		}
		if len(t.items) == 8 {
			raw = append(raw, byte(n>>8))
		}
		raw = append(raw, byte(n))
	}
	ip, _ := netip.AddrFromSlice(raw)
	return ip.String()
}
