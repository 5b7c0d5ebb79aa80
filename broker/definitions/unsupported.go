package definitions

import (
	"fmt"
	"slices"
	"strings"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/jsonobject"
	"github.com/firemq/firemq/internal/linkdef"
	"github.com/firemq/firemq/route"
)

var unsupportedQueueTypes = []string{"rabbit_mqtt_qos0_queue"}

func stringArgument(object jsonobject.Object, name string) string {
	args, _ := object["arguments"].(map[string]any)
	s, _ := args[name].(string)
	return s
}

// keyConsequences describes the effect of ignoring the sorted policy keys.
func keyConsequences(keys []string) string {
	return strings.Join(slices.Compact(convert(keys, func(key string) string {
		if strings.HasPrefix(key, "ha-") {
			return "queues will not be mirrored"
		}
		return key + " has no effect"
	})), ", ")
}

// parameterConsequence describes the effect of skipping a parameter. It omits URIs, which can
// contain passwords.
func parameterConsequence(component string, value jsonobject.Object) string {
	endpoint := func(side, fallback string) string {
		for _, kind := range []string{"queue", "exchange", "address"} {
			if name, ok := value[side+"-"+kind].(string); ok {
				return fmt.Sprintf("%s '%s'", kind, name)
			}
		}
		return fallback
	}
	switch {
	case component == "shovel":
		return "messages will not be forwarded from " + endpoint("src", "its source") + " to " + endpoint("dest", "its destination")
	case linkdef.IsComponent(component):
		return "no messages will arrive from upstream brokers"
	}
	return "the component is not supported, so the parameter has no effect"
}

// skipDanglingBindings removes the bindings whose source or destination will not exist. It runs
// before any change, so that a dry run and a strict import see these warnings too.
func (m *importer) skipDanglingBindings() {
	type object struct{ kind, vhost, name string }
	planned := map[object]bool{}
	for _, x := range m.exchanges {
		planned[object{"exchange", x.vhost, x.def.Name}] = true
	}
	for _, q := range m.queues {
		planned[object{"queue", q.vhost, q.def.Name}] = true
	}
	exists := func(o object) (found bool) {
		if o.kind == "queue" {
			_, found = m.b.Queue(o.vhost, o.name)
		} else if _, found = m.b.Exchange(o.vhost, o.name); !m.b.HasVHost(o.vhost) {
			found = broker.IsBuiltInExchange(o.name)
		}
		return found || planned[o]
	}
	m.bindings = slices.DeleteFunc(m.bindings, func(r route.Binding) bool {
		ends := [...]object{{"exchange", r.VHost, r.Source}, {"queue", r.VHost, r.Dest}}
		if r.ToExchange {
			ends[1].kind = "exchange"
		}
		for _, o := range ends {
			if !exists(o) {
				m.warn("binding of '%s' to '%s' with the key '%s' in vhost '%s' was skipped: no %s '%s' in vhost '%s'", r.Dest, r.Source, r.Key, r.VHost, o.kind, o.name, o.vhost)
				return true
			}
		}
		return false
	})
}
