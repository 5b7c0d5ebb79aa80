package mgmt

import "maps"

// featureFlags are the names and descriptions of RabbitMQ's flags whose behaviour FireMQ has.
// Frameworks rely on this list, so an unsupported feature must stay out of it.
var featureFlags = map[string]string{
	"detailed_queues_endpoint":      "GET /api/queues/detailed",
	"drop_unroutable_metric":        "Count dropped unroutable messages",
	"empty_basic_get_metric":        "Count basic.get requests on empty queues",
	"implicit_default_bindings":     "Implicit bindings of the default exchange",
	"quorum_queue":                  "Queues of type quorum",
	"stream_filtering":              "Filter values in streams",
	"stream_queue":                  "Queues of type stream",
	"stream_single_active_consumer": "Single active consumer for streams",
	"user_limits":                   "Connection and channel limits per user",
	"virtual_host_metadata":         "Descriptions and tags of virtual hosts",
}

func enabledFlags(r *request) map[string]string {
	flags := maps.Clone(featureFlags)
	for _, name := range r.s.opt.Broker.Compatibility().FeatureFlags() {
		flags[name] = "Features of this RabbitMQ release series"
	}
	return flags
}

func listFlags(r *request) error {
	flags := enabledFlags(r)
	var items []map[string]any
	for _, name := range sortedKeys(flags) {
		items = append(items, map[string]any{
			"name": name, "desc": flags[name], "doc_url": "", "state": "enabled", "stability": "required",
			"require_level": "hard", "experiment_level": "supported", "callbacks": []any{}, "provided_by": "rabbit",
		})
	}
	return r.ok(items)
}

func enableFlag(r *request) error {
	if enabledFlags(r)[r.vars["flag"]] == "" {
		return badRequest("unsupported")
	}
	return r.done(false)
}
