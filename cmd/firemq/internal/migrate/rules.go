package migrate

import (
	"fmt"
	"slices"
	"strings"

	"github.com/firemq/firemq/internal/kafkaquota"
)

// rule is a definition that decides what clients may do, and that an import replaces: a user, a
// permission, an ACL, a limit or a policy.
type rule struct {
	section string
	name    string // for the report; unique among all rules
	object  map[string]any

	values          map[string]any // that the report may show
	password, scram string         // which it must not show
}

// ruleSections has each section after those that its objects depend on.
var ruleSections = []string{"users", "permissions", "topic_permissions", "kafka_acls", "policies", "parameters"}

const vhostLimits = "vhost-limits"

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
	}
	return r
}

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
	list := differences(r.values, destination.values, allKeys(r.values, destination.values)...)
	switch {
	case r.password != destination.password:
		list = slices.Insert(list, 0, "password hash")
	case r.scram != destination.scram && r.scram != absent: // otherwise the import keeps them
		list = slices.Insert(list, 0, "SCRAM credentials")
	}
	return strings.Join(list, ", ")
}
