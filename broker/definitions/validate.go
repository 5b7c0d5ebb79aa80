package definitions

import (
	"html"
	"maps"
	"slices"
	"strings"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/auth"
	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/jsonobject"
	"github.com/firemq/firemq/internal/quota"
	"github.com/firemq/firemq/mgmt/api"
)

// maxKept limits the size of one policy, user, permission, parameter or vhost description, in bytes.
const maxKept = 16 << 10

// itemSize is what an item of a list takes beside its bytes.
const itemSize = 16

func sizeOf(list []string) (n int) {
	for _, s := range list {
		n += len(s) + itemSize
	}
	return n
}

// CheckSize refuses an object that takes more.
func CheckSize(what string, bytes int) error {
	if bytes > maxKept {
		return jsonobject.Invalidf("%s size %d exceeds the limit of %d bytes", what, bytes, maxKept)
	}
	return nil
}

// ParseUser reads a user's definition. It leaves the slow auth.User.DeriveSCRAM to the caller.
func ParseUser(name string, b jsonobject.Object) (auth.User, error) {
	u := auth.User{Name: name}
	var err error
	if u.Tags, err = ParseTags(b["tags"]); err != nil {
		return u, err
	}
	if b["tags"] == nil {
		if admin, err := b.Bool("administrator", false); err != nil {
			return u, err
		} else if b["administrator"] == nil {
			return u, jsonobject.Invalid("tags_not_present")
		} else if admin {
			u.Tags = []string{"administrator"}
		}
	}
	password, err := b.NonNullText("password")
	if err != nil {
		return u, err
	}
	hash, err := b.NonNullText("password_hash")
	if err != nil {
		return u, err
	}
	algorithm, err := b.Text("hashing_algorithm")
	if err != nil {
		return u, err
	}
	_, withPassword := b["password"]
	_, withHash := b["password_hash"]
	switch {
	case withPassword && withHash:
		return u, jsonobject.Invalid("both_password_and_password_hash_are_provided")
	case withPassword:
		u.Hash, u.Algorithm = auth.HashPassword(password), auth.DefaultAlgorithm
	case withHash:
		u.Hash, u.Algorithm = hash, auth.Algorithm(algorithm)
		u.SCRAM, err = parseSCRAM(b)
		if err != nil {
			return u, err
		}
	}
	if limits, ok := b["limits"].(map[string]any); ok {
		for k := range limits {
			n, err := jsonobject.Object(limits).Int(k, -1)
			if err != nil {
				return u, err
			}
			if u.Limits == nil {
				u.Limits = make(map[string]int)
			}
			u.Limits[k] = n
		}
	}
	if err := quota.User.Check(u.Limits); err != nil {
		return u, jsonobject.Invalid(err.Error())
	}
	size := len(name) + len(u.Hash) + len(u.Algorithm) + sizeOf(u.Tags)
	for k := range u.Limits {
		size += len(k) + itemSize
	}
	return u, CheckSize("user", size)
}

func ParsePermission(user, vhost string, b jsonobject.Object) (auth.Permission, error) {
	p := auth.Permission{User: user, VHost: vhost}
	if err := b.Require("configure", "write", "read"); err != nil {
		return p, err
	}
	for key, field := range map[string]*string{"configure": &p.Configure, "write": &p.Write, "read": &p.Read} {
		s, ok := b[key].(string)
		if !ok {
			return p, jsonobject.Invalid([]string{"not_string", key})
		}
		*field = s
	}
	return p, CheckSize("permission", len(p.Configure)+len(p.Write)+len(p.Read))
}

// ParsePolicy checks a policy's definition.
func ParsePolicy(name string, b jsonobject.Object, operator bool) (*policy.Policy, error) {
	return ParseReplacement(nil, name, b, operator)
}

// ParseReplacement is ParsePolicy for a policy that replaces old, which may be nil. It keeps the
// meaning of old unless it has the field firemq_semantics, which RabbitMQ's tools cannot send.
func ParseReplacement(old *policy.Policy, name string, b jsonobject.Object, operator bool) (*policy.Policy, error) {
	if err := b.Require("pattern", "definition"); err != nil {
		return nil, err
	}
	fields := [...]table.Value{2: table.IntValue(0), 3: table.StringValue("all")}
	for i, key := range [...]string{"pattern", "definition", "priority", "apply-to"} {
		if v, ok := b[key]; ok {
			var err error
			if fields[i], err = table.FromAny(v); err != nil {
				return nil, jsonobject.Invalid(err.Error())
			}
		}
	}
	if err := CheckSize("policy", len(name)+len(fields[0].Str)+fields[1].Table.Size()); err != nil {
		return nil, err
	}
	create := policy.New
	switch semantics := b["firemq_semantics"]; {
	case semantics == rabbitMQSemantics:
		create = policy.FromRabbitMQ
	case semantics == nil || semantics == "":
		create = old.Replacement
	case semantics != fireMQSemantics:
		return nil, jsonobject.Invalidf("firemq_semantics must be '%s' or '%s'", rabbitMQSemantics, fireMQSemantics)
	}
	p, err := create(name, fields[0], fields[1], fields[2], fields[3], operator)
	if err != nil {
		text := err.Error()
		if !operator {
			text = html.EscapeString(text)
			text = strings.NewReplacer("&#34;", `"`, "&#39;", "'").Replace(text)
		}
		return nil, jsonobject.Invalid("Validation failed\n\n" + text + "\n")
	}
	return p, nil
}

// ParseLimits reads the limits of a vhost.
func ParseLimits(value map[string]any) (broker.Limits, error) {
	limits := make(broker.Limits)
	for _, name := range slices.Sorted(maps.Keys(value)) {
		if !quota.VHost.Has(name) {
			return nil, jsonobject.Invalidf("Validation failed\n\nUnrecognised terms [{<<\"%s\">>,%s}] in limits\n", name, jsonobject.Term(value[name]))
		}
		n, err := jsonobject.Object(value).Int(name, -1)
		if err != nil {
			return nil, jsonobject.Invalidf("Validation failed\n\n%s should be a number, actually was %s\n", name, jsonobject.Term(value[name]))
		}
		limits[name] = n
	}
	return limits, nil
}

// CheckMetadata refuses too much to note about a vhost.
func CheckMetadata(m *broker.VHostMeta) error {
	return CheckSize("metadata", len(m.Description)+sizeOf(m.Tags))
}

// ParseTags reads a list of strings, or one string with commas.
func ParseTags(v any) ([]string, error) {
	switch v := v.(type) {
	case nil:
		return nil, nil
	case string:
		return api.SplitTags(v), nil
	case []any:
		tags := make([]string, 0, len(v))
		for _, t := range v {
			s, ok := t.(string)
			if !ok {
				return nil, jsonobject.Invalid([]string{"not_string", "tags"})
			}
			tags = append(tags, s)
		}
		return tags, nil
	}
	return nil, jsonobject.Invalid([]string{"not_string", "tags"})
}
