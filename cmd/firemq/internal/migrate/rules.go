package migrate

import (
	"fmt"
	"slices"
	"strings"

	"github.com/firemq/firemq/broker/auth"
	"github.com/firemq/firemq/internal/jsonobject"
	"github.com/firemq/firemq/internal/kafkaquota"
	"github.com/firemq/firemq/internal/linkdef"
)

// rule is a definition that an import replaces, and that can decide what clients may do: a user, a
// vhost's metadata, a permission, an ACL, a limit, a policy or a parameter.
type rule struct {
	section string
	name    string // for the report; unique among all rules
	object  map[string]any

	values          map[string]any // that the report may show
	password, scram string         // which it must not show
	secret          string         // likewise: a parameter's value, which can have credentials
}

// ruleSections has each section after those that its objects depend on.
var ruleSections = []string{"users", "vhosts", "permissions", "topic_permissions", "kafka_acls", "policies", "parameters", "global_parameters"}

const (
	vhostLimits     = "vhost-limits"
	defaultUser     = "guest"
	defaultPassword = "guest"
)

func rulesOf(document map[string]any) (all []rule) {
	for _, section := range ruleSections {
		for _, object := range objectsOf(document, section) {
			if r := ruleOf(section, object); r.name != "" {
				all = append(all, r)
			}
		}
	}
	return all
}

// ruleOf leaves the name empty for an object that is no rule.
func ruleOf(section string, o map[string]any) rule {
	r := rule{section: section, object: o}
	name, user, vhost := text(o, "name"), text(o, "user"), text(o, "vhost")
	switch component := text(o, "component"); {
	case section == "users":
		r.name = userName(name)
		r.values = map[string]any{"tags": tagsOf(o), "limits": o["limits"]}
		r.password = text(o, "hashing_algorithm") + text(o, "password_hash")
		r.scram = show(o["firemq_scram"])
	case section == "vhosts":
		r.name = vhostName(name)
		r.values = metadataOf(o)
	case section == "global_parameters" && !isHistory(o):
		r.name = fmt.Sprintf("global parameter '%s'", name)
		r.secret = show(o["value"])
	case section == "permissions":
		r.name = permissionsName(user, vhost)
		r.values = pick(o, "configure", "write", "read")
	case section == "topic_permissions":
		r.name = fmt.Sprintf("the topic permission of user '%s' on exchange '%s' in vhost '%s'", user, text(o, "exchange"), vhost)
		r.values = pick(o, "write", "read")
	case section == "kafka_acls":
		r.name = fmt.Sprintf("the Kafka ACL '%v %v from %v %v %v %v %v' in vhost '%s'", o["permission"], o["principal"], o["host"],
			o["operation"], o["pattern_type"], o["resource_type"], o["resource_name"], vhost)
	case section == "policies":
		r.name = fmt.Sprintf("policy '%s' in vhost '%s'", name, vhost)
		r.values = pick(o, "pattern", "apply-to", "priority", "definition")
	case component == "operator_policy":
		r.name = fmt.Sprintf("operator policy '%s' in vhost '%s'", name, vhost)
		r.values, _ = o["value"].(map[string]any)
	case component == vhostLimits:
		r.name = limitsName(vhost)
		r.values, _ = o["value"].(map[string]any)
	case component == kafkaquota.Component:
		r.name = fmt.Sprintf("Kafka quota '%s' in vhost '%s'", name, vhost)
		r.values, _ = o["value"].(map[string]any)
	case isValidLink(o):
		r.name = fmt.Sprintf("%s '%s' in vhost '%s'", component, name, vhost)
		r.secret = show(o["value"])
	}
	return r
}

// isValidLink excludes the parameters that an import skips, which a later run would take for deleted.
func isValidLink(o map[string]any) bool {
	switch component := text(o, "component"); component {
	case linkdef.ComponentShovel, linkdef.ComponentUpstream, linkdef.ComponentUpstreamSet:
		_, err := linkdef.Check(component, text(o, "vhost"), text(o, "name"), jsonobject.Encode(o["value"]))
		return err == nil
	}
	return false
}

// metadataKeys can be in a vhost's object or in its "metadata", which takes precedence.
var metadataKeys = []string{"description", "tags", "default_queue_type", "tracing", "protected_from_deletion"}

// metadataOf has only the keys that an export states, because an import keeps the others.
func metadataOf(vhost map[string]any) map[string]any {
	nested, _ := vhost["metadata"].(map[string]any)
	values := map[string]any{}
	for _, from := range []map[string]any{vhost, nested} {
		for _, key := range metadataKeys {
			if from[key] != nil {
				values[key] = from[key]
			}
		}
	}
	if values["tags"] != nil {
		values["tags"] = tagsOf(values)
	}
	if kind, ok := values["default_queue_type"].(string); ok {
		kind = strings.TrimSuffix(strings.TrimPrefix(kind, "rabbit_"), "_queue")
		if kind == "" || kind == "undefined" {
			kind = "classic"
		}
		values["default_queue_type"] = kind
	}
	if values["protected_from_deletion"] == false { // FireMQ exports only true
		values["protected_from_deletion"] = nil
	}
	return values
}

// hasDefaultPassword verifies the hash as the destination will.
func (r rule) hasDefaultPassword() bool {
	if r.section != "users" {
		return false
	}
	name, users := text(r.object, "name"), auth.NewStore()
	_, err := users.PutUser(auth.User{Name: name, Hash: text(r.object, "password_hash"), Algorithm: auth.Algorithm(text(r.object, "hashing_algorithm"))})
	if err == nil {
		_, err = users.Authenticate(name, defaultPassword)
	}
	return err == nil
}

func vhostName(vhost string) string { return fmt.Sprintf("vhost '%s'", vhost) }

func userName(user string) string { return fmt.Sprintf("user '%s'", user) }

func limitsName(vhost string) string { return fmt.Sprintf("the set of limits of vhost '%s'", vhost) }

func permissionsName(user, vhost string) string {
	return fmt.Sprintf("the permission of user '%s' in vhost '%s'", user, vhost)
}

func pick(object map[string]any, keys ...string) map[string]any {
	picked := map[string]any{}
	for _, key := range keys {
		picked[key] = object[key]
	}
	return picked
}

// tagsOf also reads the comma-separated string of RabbitMQ before 3.9.
func tagsOf(user map[string]any) []string {
	tags := strings.FieldsFunc(text(user, "tags"), func(c rune) bool { return c == ',' || c == ' ' })
	list, _ := user["tags"].([]any)
	for _, tag := range list {
		tags = append(tags, fmt.Sprint(tag))
	}
	slices.Sort(tags)
	return tags
}

// differencesFrom compares a rule of the source with the destination's. Hashes are salted, so the
// same password can differ too.
func (r rule) differencesFrom(destination rule) string {
	keys := allKeys(r.values, destination.values)
	if r.section == "vhosts" {
		keys = allKeys(r.values, nil)
	}
	list := differences(r.values, destination.values, keys...)
	switch {
	case r.secret != destination.secret:
		list = append(list, "value")
	case r.password != destination.password:
		list = slices.Insert(list, 0, "password hash")
	case r.scram != destination.scram && r.scram != absent: // otherwise the import keeps them
		list = slices.Insert(list, 0, "SCRAM credentials")
	}
	return strings.Join(list, ", ")
}
