package kafka

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/acl"
	wire "github.com/firemq/firemq/internal/frames/kafka"
)

type (
	config  = kmsg.DescribeConfigsResponseResourceConfig
	synonym = kmsg.DescribeConfigsResponseResourceConfigConfigSynonym
)

// newConfig returns a setting that has its default.
func newConfig(name, value string, kind kmsg.ConfigType) config {
	return config{Name: name, Value: &value, ConfigType: kind, IsDefault: true, Source: kmsg.ConfigSourceDefaultConfig}
}

// topicConfigs returns the settings that are in effect, including those from policies.
func (s *Session) topicConfigs(t *broker.KafkaTopic, withSynonyms bool) []config {
	list, current := make([]config, len(settings)), settingsOf(t)
	for i := range settings {
		row, c := &settings[i], &list[i]
		value, own := s.valueOf(current, row)
		*c = newConfig(row.name, value, row.syntax.kind)
		if own {
			c.IsDefault, c.Source = false, kmsg.ConfigSourceDynamicTopicConfig
		}
		if withSynonyms && own {
			c.ConfigSynonyms = []synonym{{Name: c.Name, Value: c.Value, Source: c.Source}}
		}
		if withSynonyms && row.synonym != "" {
			inherited := synonym{Name: row.synonym, Value: c.Value, Source: kmsg.ConfigSourceDefaultConfig}
			if own {
				fallback, _ := s.valueOf(defaultsOf(t), row)
				inherited.Value = &fallback
			}
			c.ConfigSynonyms = append(c.ConfigSynonyms, inherited)
		}
	}
	return list
}

// brokerConfigs returns the defaults of topics, and the other settings that clients rely on.
func (s *Session) brokerConfigs(withSynonyms bool) []config {
	list := []config{
		newConfig("auto.create.topics.enable", strconv.FormatBool(!s.opt.NoAutoCreate), kmsg.ConfigTypeBoolean),
		newConfig("default.replication.factor", strconv.Itoa(s.nodes()), kmsg.ConfigTypeInt),
		newConfig("delete.topic.enable", "true", kmsg.ConfigTypeBoolean),
		newConfig("num.partitions", strconv.Itoa(s.opt.Partitions), kmsg.ConfigTypeInt),
		newConfig("remote.log.storage.system.enable", strconv.FormatBool(s.b.HasBucket()), kmsg.ConfigTypeBoolean),
	}
	list = append(list, s.coordinatorConfigs()...)
	for i := range settings {
		if row := &settings[i]; row.synonym != "" {
			list = append(list, newConfig(row.synonym, s.defaultOf(row), row.syntax.kind))
		}
	}
	for i := range list {
		c := &list[i]
		c.ReadOnly = true
		if withSynonyms {
			c.ConfigSynonyms = []synonym{{Name: c.Name, Value: c.Value, Source: c.Source}}
		}
	}
	return list
}

var (
	errResource = wire.Errorf(wire.InvalidRequest, "only topics and groups have settings here; configure the broker in firemq.toml")
	errBrokerID = wire.Errorf(wire.InvalidRequest, "no broker has this ID; use an ID from the metadata, or an empty name")
)

// namesBroker accepts one spelling of each ID, so that a request cannot multiply its response.
func (v clusterView) namesBroker(name string) bool {
	id, _ := strconv.ParseInt(name, 10, 32)
	return name == "" || name == strconv.FormatInt(id, 10) && v.assignable([]int32{int32(id)})
}

// resource identifies what a request describes or alters.
type resource struct {
	kind kmsg.ConfigResourceType
	name string
}

func (s *Session) describeConfigs(r *kmsg.DescribeConfigsRequest) {
	result, view, items := new(kmsg.DescribeConfigsResponse), s.view(), 0
	key := func(r kmsg.DescribeConfigsRequestResource) resource { return resource{r.ResourceType, r.ResourceName} }
	walk(s, distinct(r.Resources, key), topicCost, func(wanted *kmsg.DescribeConfigsRequestResource) {
		described := kmsg.DescribeConfigsResponseResource{ResourceType: wanted.ResourceType, ResourceName: wanted.ResourceName}
		e := errResource
		switch wanted.ResourceType {
		case kmsg.ConfigResourceTypeBroker:
			e = errBrokerID
			if view.namesBroker(wanted.ResourceName) {
				e = s.checkCluster(acl.DescribeConfigs, anyTag, "describe the broker's settings")
			}
			if e == nil {
				described.Configs = s.brokerConfigs(r.IncludeSynonyms)
			}
		case kmsg.ConfigResourceTypeGroupConfig:
			described.Configs, e = s.groupConfigs(wanted.ResourceName)
		case kmsg.ConfigResourceTypeTopic:
			var t *broker.KafkaTopic
			t, e = s.topic(wanted.ResourceName, acl.DescribeConfigs)
			if e == nil {
				described.Configs = s.topicConfigs(t, r.IncludeSynonyms)
			}
			if e == errOffsetsTopic {
				described.Configs = s.offsetsTopicConfigs()
				e = nil
			}
		}
		described.Configs = selectConfigs(described.Configs, wanted.ConfigNames)
		described.ErrorCode, described.ErrorMessage = e.Fields()
		result.Resources = append(result.Resources, described)
		items += 1 + 2*len(described.Configs)
	}, func() { s.respondBuilt(items, result, nil) })
}

// selectConfigs takes linear time, because a request can have a million names.
func selectConfigs(all []config, names []string) []config {
	if len(names) == 0 {
		return all
	}
	wanted := make(map[string]bool, len(all))
	for i := range all {
		wanted[all[i].Name] = false
	}
	for _, name := range names {
		if _, known := wanted[name]; known {
			wanted[name] = true
		}
	}
	return slices.DeleteFunc(all, func(c config) bool { return !wanted[c.Name] })
}

// configChange is one operation on a setting. Setting a nil value selects the default.
type configChange struct {
	name  string
	op    kmsg.IncrementalAlterConfigOp
	value *string
}

// changedValue returns a setting's value after a change, or "" for the default.
func (s *Session) changedValue(current topicSettings, c *setting, change configChange) (string, *wire.Error) {
	if change.op == kmsg.IncrementalAlterConfigOpDelete || change.value == nil {
		return "", nil
	}
	text := strings.TrimSpace(*change.value)
	if change.op != kmsg.IncrementalAlterConfigOpSet {
		if c.syntax.kind != kmsg.ConfigTypeList {
			return "", wire.Errorf(wire.InvalidConfig, "cannot append to or subtract from %s, which is not a list; set it instead", c.name)
		}
		old, _ := s.valueOf(current, c)
		text = changeList(old, text, change.op == kmsg.IncrementalAlterConfigOpAppend)
	}
	value, ok := c.syntax.parse(text)
	if !ok {
		return "", wire.Errorf(wire.InvalidConfig, "invalid value %.64q for %s: expected %s", text, c.name, c.syntax.expected)
	}
	return value, s.checkSupported(c, value)
}

// changeList appends or subtracts items. It leaves repetitions and a long list to the syntax.
func changeList(list, items string, add bool) string {
	if len(items) > maxList {
		return items
	}
	kept, named := splitList(list), splitList(items)
	if add {
		return strings.Join(append(kept, named...), ",")
	}
	return strings.Join(slices.DeleteFunc(kept, func(item string) bool { return slices.Contains(named, item) }), ",")
}

// configPlan is a change of a topic's settings.
type configPlan struct {
	s       *Session
	current topicSettings
	values  map[string]string // of the changed settings; "" for the default

	arguments       map[string]string // of the streams; "" removes one
	deleteOffloaded bool
}

// result returns the value of a setting after the change.
func (p *configPlan) result(name string) string {
	c := findSetting(name)
	value, changed := p.values[name]
	if !changed {
		value, _ = p.s.valueOf(p.current, c)
	}
	return cmp.Or(value, c.initial)
}

func (p *configPlan) number(name string) int64 {
	n, _ := strconv.ParseInt(p.result(name), 10, 64)
	return n
}

// planConfigs validates changes. With replace, the settings that they omit return to their defaults.
// The plan is empty after an error. Any goroutine may call it.
func (s *Session) planConfigs(current topicSettings, changes []configChange, replace bool) (configPlan, *wire.Error) {
	p := configPlan{s: s, current: current, values: map[string]string{}, arguments: map[string]string{}}
	for _, change := range changes {
		c := findSetting(change.name)
		if c == nil && change.op == kmsg.IncrementalAlterConfigOpDelete {
			continue
		}
		if c == nil {
			return configPlan{}, wire.Errorf(wire.InvalidConfig, "unknown topic setting %.64q; use the name of a topic setting of Kafka 4", change.name)
		}
		var e *wire.Error
		p.values[c.name], e = s.changedValue(current, c, change)
		if e != nil {
			return configPlan{}, e
		}
	}
	for i := range settings {
		c := &settings[i]
		value, named := p.values[c.name]
		if !named && !replace {
			continue
		}
		p.values[c.name] = value
		if e := s.setArguments(p.arguments, c, value); e != nil {
			return configPlan{}, e
		}
	}
	if least, most := p.number(minLag), p.number(maxLag); least > most {
		return configPlan{}, wire.Errorf(wire.InvalidConfig, "%s of %d exceeds %s of %d; change one of them", minLag, least, maxLag, most)
	}
	if e := p.planTiering(); e != nil {
		return configPlan{}, e
	}
	return p, nil
}

// alteration is the part of a request that concerns one resource.
type alteration struct {
	resource
	changes []configChange
	replace bool
}

// check applies Kafka's rules for the form of a request.
func (a *alteration) check() *wire.Error {
	seen := map[string]bool{}
	for _, c := range a.changes {
		switch {
		case len(seen) > 4*len(settings): // bounds the work, because unknown names can be deleted
			return wire.Errorf(wire.InvalidConfig, "the request names more settings than a topic has; omit the unknown ones")
		case seen[c.name]:
			return wire.Errorf(wire.InvalidRequest, "the request has the setting %.64q twice; send one change for each setting", c.name)
		case c.op < kmsg.IncrementalAlterConfigOpSet || c.op > kmsg.IncrementalAlterConfigOpSubtract:
			return wire.Errorf(wire.InvalidRequest, "unknown operation %d for %.64q; use set, delete, append or subtract", c.op, c.name)
		}
		seen[c.name] = true
	}
	if a.kind != kmsg.ConfigResourceTypeTopic && a.kind != kmsg.ConfigResourceTypeGroupConfig {
		return errResource
	}
	return nil
}

// alter applies all changes of a resource or none. It belongs to a step of a walk; see changeTopic.
func (s *Session) alter(a *alteration, validateOnly bool, done func(*wire.Error)) {
	var t *broker.KafkaTopic
	var plan configPlan
	e := a.check()
	if e == nil && a.kind == kmsg.ConfigResourceTypeGroupConfig {
		done(s.alterGroup(a, validateOnly))
		return
	}
	if e == nil {
		t, e = s.topic(a.name, acl.AlterConfigs)
	}
	if e == nil {
		plan, e = s.planConfigs(settingsOf(t), a.changes, a.replace)
	}
	if e != nil || validateOnly || len(plan.arguments) == 0 {
		done(e)
		return
	}
	// The plan depends on the current settings, which another client may change before this one's turn.
	var invalid *wire.Error
	replan := func(current *broker.KafkaTopic) map[string]string {
		t = current
		plan, invalid = s.planConfigs(settingsOf(current), a.changes, a.replace)
		return plan.arguments
	}
	s.changeTopic(s.conn.PlanAlterKafkaTopic(t, replan), func(e *wire.Error) {
		if e == nil && plan.deleteOffloaded {
			e = s.deleteOffloaded(t)
		}
		done(cmp.Or(e, invalid))
	})
}

// replaceConfigs resets the settings that the request omits.
func (s *Session) replaceConfigs(r *kmsg.AlterConfigsRequest) {
	result := new(kmsg.AlterConfigsResponse)
	key := func(r kmsg.AlterConfigsRequestResource) resource { return resource{r.ResourceType, r.ResourceName} }
	resources, repeated := findRepeated(r.Resources, key)
	walk(s, resources, topicCost, func(wanted *kmsg.AlterConfigsRequestResource) {
		a := alteration{resource: key(*wanted), replace: true}
		for _, c := range wanted.Configs {
			a.changes = append(a.changes, configChange{name: c.Name, value: c.Value})
		}
		done := func(e *wire.Error) {
			altered := kmsg.AlterConfigsResponseResource{ResourceType: a.kind, ResourceName: a.name}
			altered.ErrorCode, altered.ErrorMessage = e.Fields()
			result.Resources = append(result.Resources, altered)
		}
		if repeated[a.resource] {
			done(errRepeated)
			return
		}
		s.alter(&a, r.ValidateOnly, done)
	}, func() { s.respondBuilt(len(resources), result, s.awaitSettings) })
}

func (s *Session) alterConfigs(r *kmsg.IncrementalAlterConfigsRequest) {
	result := new(kmsg.IncrementalAlterConfigsResponse)
	key := func(r kmsg.IncrementalAlterConfigsRequestResource) resource {
		return resource{r.ResourceType, r.ResourceName}
	}
	resources, repeated := findRepeated(r.Resources, key)
	walk(s, resources, topicCost, func(wanted *kmsg.IncrementalAlterConfigsRequestResource) {
		a := alteration{resource: key(*wanted)}
		for _, c := range wanted.Configs {
			a.changes = append(a.changes, configChange{c.Name, c.Op, c.Value})
		}
		done := func(e *wire.Error) {
			altered := kmsg.IncrementalAlterConfigsResponseResource{ResourceType: a.kind, ResourceName: a.name}
			altered.ErrorCode, altered.ErrorMessage = e.Fields()
			result.Resources = append(result.Resources, altered)
		}
		if repeated[a.resource] {
			done(errRepeated)
			return
		}
		s.alter(&a, r.ValidateOnly, done)
	}, func() { s.respondBuilt(len(resources), result, s.awaitSettings) })
}
