package rabbitconf

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/firemq/firemq/internal/misspelt"
)

// Ignore is the flag that drops keys. Errors name it for keys that earlier releases ignored.
const Ignore = "ignore-rabbitmq-keys"

var (
	// securityKey matches whole families, so it includes the keys of later RabbitMQ versions. Errors
	// do not advise to ignore these keys.
	securityKey = regexp.MustCompile(`(?i)^(auth_|ssl[_.]|trust_store|credential_validator|` +
		`proxy_protocol|default_(user|pass|permissions)|loopback_user|listeners|` +
		`(management|prometheus)\.(ssl|oauth|enable_uaa|disable_basic_auth|restrictions|authentication|` +
		`listener\.ssl$|(tcp|listener)\.ip))`)
	// criticalKey matches the other families that affect access, storage or topology.
	criticalKey = regexp.MustCompile(`(?i)^(default_|cluster|autocluster|definitions|shovel\.|raft\.|metadata_store|` +
		`(quorum|classic)_queue|(queue|exchange)_types|runtime_parameters)|` +
		`(^|[._])(auth[nz]?|anonymous|ssl|tls|password|listeners?|data_dir|vhosts?|cors|limits?)($|[._])`)
	numberedKey = regexp.MustCompile(`\.\d+$`)
)

// isCritical reports whether a key may affect access, storage or topology.
func isCritical(key string) bool { return securityKey.MatchString(key) || criticalKey.MatchString(key) }

// translate classifies and applies every entry.
func (l *loader) translate() {
	for _, e := range slices.Clone(l.entries) {
		if l.ignores(e.key) {
			l.record(e, verdict{Irrelevant, "it is listed in --" + Ignore})
		}
	}
	l.entries = slices.DeleteFunc(l.entries, func(e entry) bool { return l.ignores(e.key) })
	l.findPlugins()
	for _, e := range l.entries {
		l.changed = nil
		l.record(e, l.classify(e))
	}
	l.finishListeners()
	l.finishVHostDefaults()
}

func (l *loader) ignores(key string) bool {
	list, _ := l.Own(Ignore)
	return slices.ContainsFunc(strings.Split(list, ","), func(family string) bool { return within(key, strings.TrimSpace(family)) })
}

// within reports whether key is family or a key below it.
func within(key, family string) bool { return strings.HasPrefix(key+".", family+".") }

func (l *loader) classify(e entry) verdict {
	if act := ruleFor(e.key); act != nil {
		return act(l, e)
	}
	hint := ""
	if meant, ok := misspelt.Meant(strings.ToLower(e.key), plainKeys()); ok {
		hint = "; did you mean " + meant + "?"
	}
	if isCritical(e.key) {
		return refuse("unknown key that may affect access, storage or topology%s", cmp.Or(hint, "; correct or remove it"))
	}
	return verdict{Irrelevant, "RabbitMQ 4.3 has no such key" + hint}
}

// record adds an entry to the report, and to the warnings or errors.
func (l *loader) record(e entry, v verdict) {
	if v.class == Applied && v.note == "" {
		v.note = l.describeChanges()
	}
	family := numberedKey.ReplaceAllString(e.key, "")
	// The items of a list share one message, and so do keys whose note names what to ignore.
	hasRemedy := v.class == Refused && strings.Contains(v.note, Ignore)
	repeated := slices.ContainsFunc(l.Keys, func(k Key) bool { return k.Note == v.note && (hasRemedy || within(k.Name, family)) })
	l.Keys = append(l.Keys, Key{e.key, e.place, v.class, v.note})
	switch {
	case repeated:
	case v.class == Irrelevant:
		l.warn("%s: %s is ignored: %s", e.place, e.key, v.note)
	case v.class == Refused && (hasRemedy || securityKey.MatchString(e.key)):
		l.check(fmt.Errorf("%s: %s: %s", e.place, e.key, v.note))
	case v.class == Refused:
		l.check(fmt.Errorf("%s: %s: %s (to start without this key, set --%s %s)", e.place, e.key, v.note, Ignore, family))
	}
}

// describeChanges names the settings that the current entry has set.
func (l *loader) describeChanges() string {
	var flags []string
	for _, flag := range l.changed {
		if _, own := l.Own(flag); own {
			flag += " (overridden)"
		}
		flags = append(flags, "--"+flag)
	}
	if flags == nil {
		return "it takes effect with the related keys"
	}
	return "sets " + strings.Join(flags, ", ")
}

func (l *loader) set(flag, text string, e entry) {
	l.Settings[flag] = Value{text, e.key, e.place}
	if !slices.Contains(l.changed, flag) {
		l.changed = append(l.changed, flag)
	}
}

func (l *loader) setDefault(flag, text string, e entry) {
	if _, ok := l.Settings[flag]; !ok {
		l.set(flag, text, e)
	}
}

// addItem appends to a list setting.
func (l *loader) addItem(flag, item string, e entry) error {
	if strings.Contains(item, ",") {
		return errors.New("the value cannot contain a comma")
	}
	l.set(flag, strings.TrimPrefix(l.Settings[flag].Text+","+item, ","), e)
	return nil
}

// value returns the value of the first of the keys that is set.
func (l *loader) value(keys ...string) string {
	for _, key := range keys {
		if i := slices.IndexFunc(l.entries, func(e entry) bool { return e.key == key }); i >= 0 {
			return l.entries[i].value
		}
	}
	return ""
}

// numbered joins the values of family.1, family.2 and so on, in numeric order.
func (l *loader) numbered(family string) string {
	var values []string
	byNumber := func(a, b entry) int { return cmp.Or(len(a.key)-len(b.key), cmp.Compare(a.key, b.key)) }
	for _, e := range slices.SortedFunc(slices.Values(l.entries), byNumber) {
		if within(e.key, family) {
			values = append(values, strings.TrimPrefix(e.value, "rabbit_auth_backend_"))
		}
	}
	return strings.Join(values, ",")
}
