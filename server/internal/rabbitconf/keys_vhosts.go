package rabbitconf

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/auth"
	"github.com/firemq/firemq/broker/pattern"
	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/quota"
)

// vhostRules are the keys for the users, limits and operator policies of new vhosts.
var vhostRules = []rule{
	{"default_users.$name.vhost_pattern default_limits.vhosts.$id.pattern default_policies.operator.$id.vhost_pattern", inTemplate(setVHosts)},
	{"default_users.$name.password", inTemplate(setPassword)},
	{"default_users.$name.tags default_users.$name.tags.$n", inTemplate(addTags)},
	{`default_users.$name.configure default_users.$name.write default_users.$name.read
		default_policies.operator.$id.queue_pattern default_policies.operator.$id.apply_to`, inTemplate(setText)},
	{"default_policies.operator.$id.expires default_policies.operator.$id.message_ttl", inTemplate(setNumber(parseMilliseconds))},
	{`default_limits.vhosts.$id.max_connections default_limits.vhosts.$id.max_queues default_policies.operator.$id.max_length
		default_policies.operator.$id.max_length_bytes default_policies.operator.$id.delivery_limit`, inTemplate(setNumber(parseCount))},
	{`default_limits.vhosts.$id.max_exchanges default_limits.vhosts.$id.max_bindings default_limits.vhosts.$id.max_bytes
		default_limits.vhosts.$id.max_consumers default_limits.vhosts.$id.max_publish_rate default_limits.vhosts.$id.max_publish_byte_rate`, inTemplate(setQuota)},
	{`default_policies.operator.$id.max_in_memory_bytes default_policies.operator.$id.max_in_memory_length
		default_policies.operator.$id.classic_queues.queue_version default_policies.operator.$id.queue_version`, always(Irrelevant, ownEngine)},
	{`default_policies.operator.$id.classic_queues.ha_mode default_policies.operator.$id.classic_queues.ha_params
		default_policies.operator.$id.classic_queues.ha_sync_mode default_policies.operator.$id.ha_mode
		default_policies.operator.$id.ha_params.* default_policies.operator.$id.ha_sync_mode`, always(Satisfied, allReplicate)},
}

// template collects the keys of one user, set of limits or policy.
type template struct {
	family, name string
	first        entry
	vhosts       *pattern.Regexp
	user         auth.User
	texts        map[string]string
	numbers      table.Table
}

// fieldSetter stores the value of a key, of which field is the part after the template's name.
type fieldSetter func(t *template, field, value string) error

func inTemplate(set fieldSetter) action {
	return func(l *loader, e entry) verdict {
		path := segments(e.key)
		if path[0] != "default_users" {
			path = slices.Delete(path, 1, 2)
		}
		i := slices.IndexFunc(l.templates, func(t *template) bool { return t.family == path[0] && t.name == path[1] })
		if i < 0 {
			i = len(l.templates)
			all, _ := pattern.Compile("")
			l.templates = append(l.templates, &template{family: path[0], name: path[1], first: e, vhosts: all, texts: map[string]string{}})
		}
		err := set(l.templates[i], path[2], e.value)
		if err != nil {
			return refuse("%v", err)
		}
		return verdict{Applied, "it applies to vhosts that are created from now on"}
	}
}

func setVHosts(t *template, _, value string) (err error) {
	t.vhosts, err = pattern.Compile(value)
	return err
}

func setPassword(t *template, _, value string) error {
	if strings.HasPrefix(value, "encrypted:") {
		return errEncrypted
	}
	t.user.SetPassword(value)
	return nil
}

func addTags(t *template, _, value string) error {
	t.user.Tags = append(t.user.Tags, strings.Fields(strings.ReplaceAll(value, ",", " "))...)
	return nil
}

func setText(t *template, field, value string) error {
	t.texts[field] = value
	return nil
}

func setNumber(parse func(string) (int64, error)) fieldSetter {
	return func(t *template, field, value string) error {
		n, err := parse(value)
		if err == nil {
			t.numbers = append(t.numbers, table.Field{Name: strings.ReplaceAll(field, "_", "-"), Value: table.IntValue(n)})
		}
		return err
	}
}

// setQuota reads a limit that RabbitMQ lacks. Its units are those of firemq ctl, where MB is decimal.
func setQuota(t *template, field, value string) error {
	name := strings.ReplaceAll(field, "_", "-")
	parse := func(text string) (int64, error) {
		if text == "-1" {
			return -1, nil
		}
		n, err := quota.ParseValue(name, text)
		return int64(n), cmp.Or(err, quota.VHost.Check(map[string]int{name: n}))
	}
	return setNumber(parse)(t, field, value)
}

func parseCount(text string) (int64, error) {
	if text == "-1" {
		return -1, nil
	}
	n, ok := parseByteSize(text)
	if !ok {
		return 0, errors.New("expected a whole number, or a size such as 10MB")
	}
	return n, nil
}

var longUnits = regexp.MustCompile(`^(?:(\d{1,3})f)?(?:(\d{1,3})w)?(?:(\d{1,4})d)?(.*)$`)

// parseMilliseconds reads the schema type duration, such as 1d12h, or the number of the Erlang format.
func parseMilliseconds(text string) (int64, error) {
	ms, err := strconv.ParseInt(text, 10, 64)
	if err == nil {
		return ms, nil
	}
	invalid := errors.New("expected a duration such as 30m or 1d12h")
	m := longUnits.FindStringSubmatch(text)
	if m == nil {
		return 0, invalid
	}
	rest, err := time.ParseDuration(cmp.Or(m[4], "0"))
	if err != nil {
		return 0, invalid
	}
	ms = rest.Milliseconds()
	for i, days := range []int64{14, 7, 1} {
		n, _ := strconv.ParseInt(m[i+1], 10, 64)
		ms += n * days * (24 * time.Hour).Milliseconds()
	}
	return ms, nil
}

// finishVHostDefaults orders the templates by name, because only the first matching limits apply.
func (l *loader) finishVHostDefaults() {
	slices.SortStableFunc(l.templates, func(a, b *template) int { return strings.Compare(a.name, b.name) })
	for _, t := range l.templates {
		if t.family == "default_policies" && t.numbers == nil {
			continue // it has only keys without effect
		}
		d, err := t.build()
		if err != nil {
			l.check(fmt.Errorf("%s: %s %s: %w", t.first.place, t.family, t.name, err))
		}
		l.NewVHosts = append(l.NewVHosts, d)
	}
}

func (t *template) build() (d broker.VHostDefault, err error) {
	text := func(field, otherwise string) string {
		if value, ok := t.texts[field]; ok {
			return value
		}
		return otherwise
	}
	d.VHosts = t.vhosts
	switch t.family {
	case "default_users":
		t.user.Name = t.name
		d.User = &t.user
		d.Permission = auth.Permission{Configure: text("configure", ".*"), Write: text("write", ".*"), Read: text("read", ".*")}
		err = d.Permission.Validate()
	case "default_policies":
		d.Policy, err = policy.Restore(t.name, text("queue_pattern", ".*"), t.numbers, 0, text("apply_to", "all"), true, true)
	default:
		d.Limits = broker.Limits{}
		for _, f := range t.numbers {
			n, _ := f.Value.AsInt()
			d.Limits[f.Name] = int(n)
		}
	}
	return d, err
}
