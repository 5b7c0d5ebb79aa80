package definitions

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/auth"
	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/internal/acl"
	"github.com/firemq/firemq/internal/jsonobject"
	"github.com/firemq/firemq/internal/kafkaquota"
	"github.com/firemq/firemq/internal/linkdef"
	"github.com/firemq/firemq/internal/misspelt"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/route"
)

// SyntaxError gives the line, column and cause when a document is not a JSON object.
type SyntaxError struct{ error }

// ImportOptions control Import.
type ImportOptions struct {
	VHost  string // the vhost that receives every object; "": each object names its own
	DryRun bool   // validate and report, but change nothing
	Strict bool   // treat warnings as errors
	User   string // who imports, for the events about users and permissions
	// Review receives the effects of the document on existing messages. It may be nil.
	Review *broker.Review
}

// Import loads a definitions document of FireMQ or RabbitMQ. It keeps existing queues and exchanges,
// and replaces users, permissions, policies and parameters. The whole document is validated first,
// so an invalid one changes nothing. Unsupported objects are skipped with at most 1,000 warnings.
func Import(b *broker.Broker, document []byte, o ImportOptions) (api.ImportReport, error) {
	doc, err := api.Document(document)
	if err != nil {
		return api.ImportReport{}, SyntaxError{err}
	}
	m := &importer{b: b, actor: o.User, only: o.VHost, vhosts: map[string]bool{}, users: map[string]bool{}, passwords: map[int]string{}}
	for _, v := range b.VHosts() {
		m.vhosts[v] = true
	}
	for _, u := range b.Users().Users() {
		m.users[u.Name] = true
	}
	repeated := jsonobject.RepeatedKeys(document)
	for name, file := range jsonobject.Files(doc) {
		if name != "" {
			m.prefix = name + ": "
		}
		if err := jsonobject.CheckNames(document, file); err != nil {
			m.fault("%s", err)
		}
		m.checkSections(file, repeated[name])
		m.read(file)
	}
	m.prefix = ""
	m.planSCRAM()
	policies := m.planPolicies()
	m.skipDanglingBindings()
	m.planLimits()
	m.checkObjectLimits()
	m.skipTopicsWithoutStreams()
	m.noteDenies()
	if !m.found && (len(doc) > 0 || len(document) == 0) && doc["limits"] == nil {
		m.warn("there are no definitions in the file")
	}
	if m.unsaid > 0 {
		m.warnings = append(m.warnings, fmt.Sprintf("and %d more", m.unsaid))
	}
	switch {
	case len(m.faults) > 0:
		return api.ImportReport{}, errors.New(strings.Join(m.faults, "; "))
	case o.Strict && len(m.warnings) > 0:
		return api.ImportReport{}, errors.New("a strict import allows no warnings: " + strings.Join(m.warnings, "; "))
	case !o.DryRun:
		err = m.apply(policies, o.Review)
	}
	objects := map[string]int{
		"users": len(m.newUsers), "vhosts": len(m.newVHosts), "permissions": len(m.permissions),
		"topic_permissions": len(m.topics), "global_parameters": len(m.globals), "policies": len(m.policies),
		"vhost_limits": len(m.limits), "exchanges": len(m.exchanges), "queues": len(m.queues), "bindings": len(m.bindings),
		"shovels": m.countLinks(linkdef.ComponentShovel), "federation_upstreams": m.countLinks(linkdef.ComponentUpstream),
		"federation_upstream_sets": m.countLinks(linkdef.ComponentUpstreamSet),
	}
	if len(m.kafkaQuotas) > 0 {
		objects["kafka_quotas"] = len(m.kafkaQuotas)
	}
	for _, list := range m.acls {
		objects[aclsSection] += len(list)
	}
	return api.ImportReport{Warnings: orEmpty(m.warnings), Notes: orEmpty(m.notes), Objects: objects}, err
}

// newVHost is what a file says of a vhost: each is one change.
type newVHost []func(v *broker.VHostMeta)

// importer is one import: what it has read and will make.
type importer struct {
	b        *broker.Broker
	actor    string          // ImportOptions.User
	only     string          // the vhost that everything goes to; "": each object names its own
	vhosts   map[string]bool // that exist or are made
	users    map[string]bool
	faults   []string
	found    bool // there is a section of definitions in it
	warnings []string
	unsaid   int // warnings beyond those
	notes    []string
	prefix   string // names the current file of a directory in errors and warnings
	native   bool   // FireMQ exported the current file
	rabbitMQ bool   // RabbitMQ did

	newUsers    []auth.User
	passwords   map[int]string // in plain text, by the index in newUsers
	newVHosts   map[string]newVHost
	permissions []auth.Permission
	topics      []auth.TopicPermission
	globals     []api.GlobalParameter
	policies    []broker.PolicyDef
	links       []broker.Parameter
	limits      map[string]broker.Limits
	exchanges   []inVHost[broker.ExchangeDeclare]
	queues      []inVHost[broker.QueueDeclare]
	bindings    []route.Binding
	kafkaQuotas []broker.Parameter
	kafkaTopics []broker.TopicDef
	acls        map[string][]*acl.ACL // by vhost
}

type inVHost[T any] struct {
	vhost string
	def   T
}

// fault says what is wrong, the same once.
func (m *importer) fault(format string, args ...any) {
	// A document can be wrong in every line; the first ones are enough.
	const most = 100
	if text := m.prefix + fmt.Sprintf(format, args...); len(m.faults) < most && !slices.Contains(m.faults, text) {
		m.faults = append(m.faults, text)
	}
}

// warn says what is skipped.
func (m *importer) warn(format string, args ...any) {
	const most = 1000
	if len(m.warnings) >= most {
		m.unsaid++
		return
	}
	m.warnings = append(m.warnings, m.prefix+fmt.Sprintf(format, args...))
}

// section gives each object of a list to read.
func (m *importer) section(doc jsonobject.Object, key string, read func(b jsonobject.Object)) {
	if doc[key] == nil {
		return
	}
	m.found = true
	list, ok := doc[key].([]any)
	if !ok {
		m.fault("%s is not a list", key)
		return
	}
	for i, v := range list {
		o, ok := v.(map[string]any)
		if !ok {
			m.fault("%s[%d] is not an object", key, i)
			continue
		}
		read(o)
	}
}

// name reads a mandatory string.
func (m *importer) name(b jsonobject.Object, section, key string) (string, bool) {
	s, ok := b[key].(string)
	if !ok || s == "" {
		m.fault("an object of %s has no %s", section, key)
		return "", false
	}
	if len(s) > 255 {
		m.fault("%s %s is longer than 255 bytes", section, key)
		return "", false
	}
	return s, true
}

// vhost reads the vhost of an object, which must exist or be made.
func (m *importer) vhost(b jsonobject.Object, section string) (string, bool) {
	if m.only != "" {
		return m.only, true
	}
	v, ok := b["vhost"].(string)
	if !ok {
		m.fault("an object of %s names no vhost: is this the export of one vhost?", section)
		return "", false
	}
	if !m.vhosts[v] {
		m.fault("%s: vhost '%s' does not exist", section, v)
		return "", false
	}
	return v, true
}

func (m *importer) read(doc jsonobject.Object) {
	m.native = doc["product_name"] == "FireMQ"
	version, _ := doc["rabbit_version"].(string)
	m.rabbitMQ = !m.native && version != ""
	if source, own := policy.SeriesOf(version), m.b.Compatibility(); source > own {
		m.notes = append(m.notes, fmt.Sprintf("%sthe definitions are from RabbitMQ %s, but this broker follows %s; "+
			"start it with --rabbitmq-compatibility %[2]s to keep the priorities, delivery limits and consumer timeouts", m.prefix, source, own))
	}
	if m.only == "" {
		m.readUsers(doc)
		m.section(doc, "vhosts", m.readVHost)
		m.readPermissions(doc)
		m.section(doc, "global_parameters", func(b jsonobject.Object) {
			if name, ok := m.name(b, "global_parameters", "name"); ok && name != acl.DefaultParameter {
				value := jsonobject.Encode(b["value"])
				if err := CheckSize("global parameter '"+name+"'", len(value)); err != nil {
					m.fault("%s", err)
				}
				m.globals = append(m.globals, api.GlobalParameter{Name: name, Value: value})
			}
		})
	}
	if m.only != "" {
		m.readLimits(m.only, doc["limits"])
	}
	m.section(doc, "exchanges", m.readExchange)
	m.section(doc, "policies", func(b jsonobject.Object) { m.readPolicy(b, b, false) })
	m.section(doc, "parameters", m.readParameter)
	m.section(doc, "queues", m.readQueue)
	m.section(doc, "bindings", m.readBinding)
	m.section(doc, topicsSection, m.readTopic)
	m.section(doc, aclsSection, m.readACL)
}

func (m *importer) readUsers(doc jsonobject.Object) {
	algorithm := auth.DefaultAlgorithm
	if v, _ := doc["rabbit_version"].(string); v != "" && olderThan(v, 3, 6) {
		algorithm = auth.MD5
	}
	m.section(doc, "users", func(b jsonobject.Object) {
		name, ok := m.name(b, "users", "name")
		if !ok {
			return
		}
		u, err := ParseUser(name, b)
		if err == nil {
			err = m.b.CheckUser(&u)
		}
		if err != nil {
			m.fault("user '%s': %s", name, err)
			return
		}
		m.skipUnknownLimits(&u)
		if password, ok := b["password"].(string); ok && m.b.CheckPassword(password) != nil {
			m.fault("user '%s': %s", name, m.b.CheckPassword(password).Text)
		}
		if u.Algorithm == "" {
			u.Algorithm = algorithm
		}
		if err := u.Validate(); errors.Is(err, auth.ErrBadAlgorithm) {
			m.warn("user '%s' has the unsupported hashing algorithm '%s' and cannot log in until a password is set", name, u.Algorithm)
			u.Hash, u.Algorithm = "", auth.DefaultAlgorithm
		} else if err != nil {
			m.fault("user '%s': %s", name, err)
			return
		}
		if password, ok := b["password"].(string); ok {
			m.passwords[len(m.newUsers)] = password
		}
		m.users[name] = true
		m.newUsers = append(m.newUsers, u)
	})
}

// olderThan compares the first two numbers of a version.
func olderThan(version string, major, minor int) bool {
	var a, b int
	if _, err := fmt.Sscanf(version, "%d.%d", &a, &b); err != nil {
		return false
	}
	return a < major || a == major && b < minor
}

func (m *importer) readVHost(b jsonobject.Object) {
	name, ok := m.name(b, "vhosts", "name")
	if !ok {
		return
	}
	meta, _ := b["metadata"].(map[string]any)
	pick := func(key string) any {
		if v := meta[key]; v != nil {
			return v
		}
		return b[key]
	}
	// What a file does not say of a vhost that exists, as those of older versions, stays.
	var says newVHost
	if d, ok := pick("description").(string); ok {
		if err := CheckMetadata(&broker.VHostMeta{Description: d}); err != nil {
			m.fault("vhost '%s': %s", name, err)
		}
		says = append(says, func(v *broker.VHostMeta) { v.Description = d })
	}
	if t := pick("tags"); t != nil {
		tags, err := ParseTags(t)
		if err != nil {
			m.fault("vhost '%s': tags are neither a list nor a string", name)
		}
		if err := CheckMetadata(&broker.VHostMeta{Tags: tags}); err != nil {
			m.fault("vhost '%s': %s", name, err)
		}
		says = append(says, func(v *broker.VHostMeta) { v.Tags = tags })
	}
	if kind, ok := pick("default_queue_type").(string); ok {
		switch kind {
		case "", "undefined":
			kind = ""
		case "classic", "rabbit_classic_queue":
			kind = "classic"
		case "quorum", "rabbit_quorum_queue":
			kind = "quorum"
		case "stream", "rabbit_stream_queue":
			kind = "stream"
		default:
			m.fault("vhost '%s': default queue type '%s' is not supported", name, kind)
		}
		says = append(says, func(v *broker.VHostMeta) { v.DefaultQueueType = kind })
	}
	if on, ok := pick("tracing").(bool); ok {
		says = append(says, func(v *broker.VHostMeta) { v.Tracing = on })
	}
	if on, ok := pick("protected_from_deletion").(bool); ok {
		says = append(says, func(v *broker.VHostMeta) { v.Protected = on })
	}
	m.readLimits(name, b["limits"])
	if m.newVHosts == nil {
		m.newVHosts = make(map[string]newVHost)
	}
	m.newVHosts[name] = append(m.newVHosts[name], says...)
	if e := m.b.CheckVHostLimit(name, len(m.vhosts)+1); e != nil && !m.vhosts[name] {
		m.fault("%s", e.Text)
	}
	m.vhosts[name] = true
}

// readLimits reads the limits of a vhost as a newer RabbitMQ has them beside the parameter of that name, which comes
// later; what is empty says nothing.
func (m *importer) readLimits(vhost string, v any) {
	if l, ok := v.(map[string]any); ok && len(l) > 0 {
		m.setLimits(vhost, l)
	}
}

func (m *importer) setLimits(vhost string, value map[string]any) {
	limits, err := ParseLimits(value)
	if err != nil {
		m.fault("limits of vhost '%s': %s", vhost, err)
		return
	}
	if m.limits == nil {
		m.limits = make(map[string]broker.Limits)
	}
	m.limits[vhost] = limits
}

func (m *importer) readPermissions(doc jsonobject.Object) {
	subject := func(b jsonobject.Object, section string) (user, vhost string, ok bool) {
		if user, ok = m.name(b, section, "user"); !ok {
			return
		}
		if !m.users[user] {
			m.fault("%s: user '%s' does not exist", section, user)
			return user, "", false
		}
		vhost, ok = m.vhost(b, section)
		return user, vhost, ok
	}
	m.section(doc, "permissions", func(b jsonobject.Object) {
		user, vhost, ok := subject(b, "permissions")
		if !ok {
			return
		}
		p, err := ParsePermission(user, vhost, b)
		if err == nil {
			err = p.Validate()
		}
		if err != nil {
			m.fault("permissions of user '%s' in vhost '%s': %s", user, vhost, err)
			return
		}
		m.permissions = append(m.permissions, p)
	})
	m.section(doc, "topic_permissions", func(b jsonobject.Object) {
		user, vhost, ok := subject(b, "topic_permissions")
		if !ok {
			return
		}
		if key, ok := misspelt.Meant("exchange", slices.Sorted(maps.Keys(b))); ok && key != "exchange" {
			m.fault("topic permissions of user '%s' in vhost '%s' have the unknown key %q; rename it to exchange", user, vhost, key)
		}
		p := auth.TopicPermission{User: user, VHost: vhost}
		p.Exchange, _ = b["exchange"].(string)
		p.Write, _ = b["write"].(string)
		p.Read, _ = b["read"].(string)
		err := CheckSize("topic permission", len(p.Exchange)+len(p.Write)+len(p.Read))
		if err == nil {
			err = p.Validate()
		}
		if err != nil {
			m.fault("topic permissions of user '%s' in vhost '%s': %s", user, vhost, err)
			return
		}
		m.topics = append(m.topics, p)
	})
}

// readPolicy reads a policy, or the value of an operator policy.
func (m *importer) readPolicy(b, value jsonobject.Object, operator bool) {
	name, ok := m.name(b, "policies", "name")
	if !ok {
		return
	}
	vhost, ok := m.vhost(b, "policies")
	if !ok {
		return
	}
	what := fmt.Sprintf("policy '%s' in vhost '%s'", name, vhost)
	if operator {
		what = "operator " + what
	}
	if def, ok := value["definition"].(map[string]any); ok {
		_, unsupported := splitKeys(def, operator)
		if len(unsupported) > 0 {
			m.warn("%s has unsupported keys (%s): %s; it still overrides policies of lower priority", what, strings.Join(unsupported, ", "), keyConsequences(unsupported))
		}
		value["firemq_semantics"] = b["firemq_semantics"]
		if !m.native && b["firemq_semantics"] != fireMQSemantics || len(unsupported) > 0 {
			value["firemq_semantics"] = rabbitMQSemantics
		}
	}
	p, err := ParseReplacement(m.b.Policy(vhost, name, operator), name, value, operator)
	if err != nil {
		m.fault("%s (%s/%s)", err, vhost, name)
		return
	}
	if p.RabbitMQSemantics() && p.LimitsClassicQueues() && m.b.Extensions() {
		m.notes = append(m.notes, what+" has delivery-limit and, as in RabbitMQ, does not apply to classic queues")
	}
	m.warnOfPolicyKeys(what, p)
	m.policies = append(m.policies, broker.PolicyDef{VHost: vhost, Operator: operator, Policy: p})
}

func (m *importer) readParameter(b jsonobject.Object) {
	component, _ := b["component"].(string)
	name, ok := m.name(b, "parameters", "name")
	if !ok {
		return
	}
	vhost, ok := m.vhost(b, "parameters")
	if !ok {
		return
	}
	value, isObject := b["value"].(map[string]any)
	switch component {
	case operatorPolicy:
		m.readPolicy(b, value, true)
	case kafkaquota.Component:
		m.readKafkaQuota(vhost, name, b["value"])
	case linkdef.ComponentShovel, linkdef.ComponentUpstream, linkdef.ComponentUpstreamSet:
		m.readLink(vhost, component, name, b)
	case vhostLimits:
		if list, ok := b["value"].([]any); ok && len(list) == 0 {
			isObject = true
		}
		if !isObject {
			m.fault("limits of vhost '%s' are not an object", vhost)
			return
		}
		m.setLimits(vhost, value)
	default:
		m.warn("parameter '%s' of component '%s' in vhost '%s' was skipped: %s", name, component, vhost, parameterConsequence(component, value))
	}
}
