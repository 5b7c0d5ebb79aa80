package mgmt

import (
	"maps"
	"slices"

	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/internal/ops"
)

// featureFlags are the names and descriptions of RabbitMQ's flags whose behaviour FireMQ has.
// Frameworks rely on this list, so an unsupported optional feature must stay out of it.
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

// requiredFlags are the other flags that every node has enabled from a series on, so tools expect them.
var requiredFlags = [...][]string{
	policy.RabbitMQ42: {
		"classic_mirrored_queue_version", "classic_queue_type_delivery_support", "delete_ra_cluster_mqtt_node",
		"direct_exchange_routing_v2", "feature_flags_v2", "listener_records_in_ets", "maintenance_mode_status",
		"message_containers", "mqtt_v5", "rabbit_mqtt_qos0_queue", "restart_streams",
		"stream_sac_coordinator_unblock_group", "stream_update_config_command", "tracking_records_in_ets",
	},
	policy.RabbitMQ43: {"khepri_db", "message_containers_deaths_v2", "quorum_queue_non_voters", "rabbit_exchange_type_local_random"},
}

func enabledFlags(r *request) map[string]string {
	flags := maps.Clone(featureFlags)
	series := r.s.opt.Broker.Compatibility()
	for _, name := range slices.Concat(requiredFlags[:series+1]...) {
		flags[name] = "Required by this RabbitMQ release series"
	}
	for _, name := range series.FeatureFlags() {
		flags[name] = "Features of this RabbitMQ release series"
	}
	return flags
}

func listFlags(r *request) error {
	flags := enabledFlags(r)
	var items []ops.FeatureFlag
	for _, name := range sortedKeys(flags) {
		items = append(items, ops.FeatureFlag{
			Name: name, Description: flags[name], State: "enabled", Stability: "required",
			RequireLevel: "hard", ExperimentLevel: "supported", ProvidedBy: "rabbit",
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
