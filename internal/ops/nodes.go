package ops

import (
	"github.com/firemq/firemq/internal/cluster/status"
	"github.com/firemq/firemq/mgmt/api"
)

var (
	GetIndex = Op[None, string]{
		ID: "getIndex", Route: "GET /index.html", Access: Public, Local: true, Produces: "text/plain",
		Summary: "List the paths of the API",
	}
	GetDescription = Op[None, map[string]any]{
		ID: "getDescription", Route: "GET /openapi.json", Access: Public, Added: true, Local: true,
		Summary: "Describe the API in OpenAPI 3.1", Manual: "../docs/http-api.md#openapi",
	}
	GetOverview = Op[OverviewQuery, api.Overview]{
		ID: "getOverview", Route: "GET /overview", Access: Member, Takes: Columns | Rates,
		Summary: "Show totals, rates and listeners",
	}
	GetVersion = Op[None, string]{
		ID: "getVersion", Route: "GET /version", Access: Public, Local: true,
		Summary: "Show the version of FireMQ",
	}
	ListExtensions = Op[None, []Empty]{
		ID: "listExtensions", Route: "GET /extensions", Access: Member,
		Summary: "List UI extensions, of which there are none",
	}
	GetCluster = Op[None, status.Cluster]{
		ID: "getCluster", Route: "GET /cluster", Access: Monitoring, Added: true, Local: true, Takes: Columns,
		WhileJoining: true,
		Summary:      "Show the cluster as this node sees it", Manual: "#cluster",
	}
	TransferLeadership = Op[LeaderChoice, Leader]{
		ID: "transferLeadership", Route: "POST /cluster/transfer", Access: Administrator, Added: true, Local: true,
		Strict:  true,
		Summary: "Move the cluster's leadership", Manual: "#cluster",
	}
	AwaitStop = Op[None, None]{
		ID: "awaitStop", Route: "POST /cluster/await-stop", Access: Administrator, Added: true, Local: true,
		Summary: "Wait until this node may stop", Manual: "#cluster",
	}
	PutMember = Op[MemberAddress, None]{
		ID: "putMember", Route: "PUT /cluster/nodes/{name}", Access: Administrator, Added: true, Strict: true,
		Summary: "Add a node to the cluster", Manual: "#cluster",
	}
	DeleteMember = Op[None, None]{
		ID: "deleteMember", Route: "DELETE /cluster/nodes/{name}", Access: Administrator, Added: true,
		Summary: "Remove a node from the cluster", Manual: "#cluster",
	}
	ListNodes = Op[None, []Node]{
		ID: "listNodes", Route: "GET /nodes", Access: Monitoring, Local: true, Takes: List | Rates,
		Summary: "List nodes",
	}
	GetNode = Op[NodeQuery, Node]{
		ID: "getNode", Route: "GET /nodes/{node}", Access: Monitoring, Local: true, Takes: Columns | Rates,
		Summary: "Show a node",
	}
	GetNodeMemory = Op[None, NodeMemory]{
		ID: "getNodeMemory", Route: "GET /nodes/{node}/memory", Access: Monitoring, Local: true, Takes: Columns,
		Summary: "Show a node's memory in bytes",
	}
	GetNodeMemoryRelative = Op[None, NodeMemory]{
		ID: "getNodeMemoryRelative", Route: "GET /nodes/{node}/memory/relative", Access: Monitoring, Local: true,
		Takes:   Columns,
		Summary: "Show a node's memory in percent",
	}
	PutNodeLimits = Op[NodeLimits, None]{
		ID: "putNodeLimits", Route: "PUT /nodes/{node}/limits", Access: Administrator, Added: true, Local: true,
		Summary: "Set the limits of the alarms", Manual: "#node-control",
	}
	ControlNode = Op[NodeAction, None]{
		ID: "controlNode", Route: "POST /nodes/{node}/actions", Access: Administrator, Added: true, Local: true,
		Summary: "Suspend, resume or stop a node", Manual: "#node-control",
	}
	PutLogLevel = Op[LogLevel, None]{
		ID: "putLogLevel", Route: "PUT /log-level", Access: Administrator, Added: true, Local: true,
		Summary: "Set the log level", Manual: "../docs/monitoring.md#log-level",
	}
	GetProfile = Op[ProfileQuery, []byte]{
		ID: "getProfile", Route: "GET /pprof/{profile}", Access: Administrator, Added: true, Local: true,
		Audit: AuditAlways, Produces: "application/octet-stream",
		Summary: "Download a profile", Manual: "../docs/monitoring.md#profiles",
	}
	ResetStatistics = Op[None, None]{
		ID: "resetStatistics", Route: "DELETE /reset", Access: Administrator,
		Summary: "Discard the samples of rates",
	}
	ResetNodeStatistics = Op[None, None]{
		ID: "resetNodeStatistics", Route: "DELETE /reset/{node}", Access: Administrator,
		Summary: "Discard a node's samples of rates",
	}
	RebalanceQueues = Op[None, None]{
		ID: "rebalanceQueues", Route: "POST /rebalance/queues", Access: Administrator,
		Summary: "Do nothing, because all queues have the same leader",
	}
	ListFeatureFlags = Op[None, []FeatureFlag]{
		ID: "listFeatureFlags", Route: "GET /feature-flags", Access: Member, Takes: Columns,
		Summary: "List feature flags",
	}
	EnableFeatureFlag = Op[None, None]{
		ID: "enableFeatureFlag", Route: "PUT /feature-flags/{flag}/enable", Access: Administrator,
		Summary: "Confirm that a feature flag is enabled",
	}
	ListDeprecatedFeatures = Op[None, []Empty]{
		ID: "listDeprecatedFeatures", Route: "GET /deprecated-features", Access: Member,
		Summary: "List deprecated features, of which there are none",
	}
	ListUsedDeprecatedFeatures = Op[None, []Empty]{
		ID: "listUsedDeprecatedFeatures", Route: "GET /deprecated-features/used", Access: Member,
		Summary: "List deprecated features in use, of which there are none",
	}
	GetClusterName = Op[None, ClusterName]{
		ID: "getClusterName", Route: "GET /cluster-name", Access: Member,
		Summary: "Show the cluster's name",
	}
	PutClusterName = Op[ClusterName, None]{
		ID: "putClusterName", Route: "PUT /cluster-name", Access: Administrator,
		Summary: "Set the cluster's name",
	}
)

// OverviewQuery is read before the request is forwarded to the leader.
type OverviewQuery struct {
	Local bool `query:"local" doc:"Asks this node instead of the cluster's leader"`
}

// Empty is the item of a list that is always empty.
type Empty struct{}

// LeaderChoice names the next leader.
type LeaderChoice struct {
	Node string `json:"node" is:"audited" doc:"By default, the broker chooses a node."`
}

// Leader is the result of a transfer.
type Leader struct {
	Leader string `json:"leader"`
}

// MemberAddress locates a new node.
type MemberAddress struct {
	Address string `json:"address" is:"required audited" doc:"HOST:PORT of its cluster listener"`
}

// NodeQuery requests the optional fields of a Node.
type NodeQuery struct {
	Memory bool `query:"memory" doc:"Includes the memory by use"`
	Binary bool `query:"binary" doc:"Includes the memory of message bodies"`
}

// Node also has RabbitMQ's counters, in the form of api.Stats. Another node than the responding one
// has only a few fields.
type Node struct {
	Name              string              `json:"name"`
	Type              string              `json:"type"`
	Running           bool                `json:"running"`
	BeingDrained      bool                `json:"being_drained"`
	PID               string              `json:"os_pid"`
	Uptime            int64               `json:"uptime"`
	FilesUsed         int                 `json:"fd_used"`
	FilesTotal        int                 `json:"fd_total"`
	SocketsUsed       int                 `json:"sockets_used"`
	SocketsTotal      int                 `json:"sockets_total"`
	Processors        int                 `json:"processors"`
	MemUsed           int64               `json:"mem_used"`
	MemLimit          int64               `json:"mem_limit"`
	MemAlarm          bool                `json:"mem_alarm"`
	MemStrategy       string              `json:"mem_calculation_strategy"`
	DiskFree          int64               `json:"disk_free"`
	DiskFreeLimit     int64               `json:"disk_free_limit"`
	DiskFreeAlarm     bool                `json:"disk_free_alarm"`
	RatesMode         string              `json:"rates_mode"`
	Partitions        []string            `json:"partitions"`
	ClusterLinks      []Empty             `json:"cluster_links"`
	ExchangeTypes     []api.ExchangeType  `json:"exchange_types"`
	AuthMechanisms    []api.ExchangeType  `json:"auth_mechanisms"`
	Applications      []map[string]string `json:"applications"`
	Contexts          []api.Context       `json:"contexts"`
	LogFiles          []string            `json:"log_files"`
	DataDirectory     string              `json:"db_dir"`
	ConfigFiles       []string            `json:"config_files"`
	EnabledPlugins    []string            `json:"enabled_plugins"`
	RaftFiles         map[string]int      `json:"ra_open_file_metrics"`
	GCQueues          map[string]int      `json:"metrics_gc_queue_length"`
	RabbitMQVersion   string              `json:"rabbitmq_version"`
	ErlangVersion     string              `json:"erlang_version"`
	ErlangFullVersion string              `json:"erlang_full_version"`
	CryptoLibVersion  string              `json:"crypto_lib_version"`
	Binary            map[string]int64    `json:"binary"`
	NodeMemory
}

// NodeMemory is a node's memory by use.
type NodeMemory struct {
	Memory map[string]any `json:"memory" doc:"A number for each use, the total, and the strategy"`
}

// NodeLimits apply until a restart or a reload.
type NodeLimits struct {
	Memory           Raw[string]  `json:"memory" is:"nullable audited" doc:"A size such as 1GB"`
	MemoryFraction   Raw[float64] `json:"memory_fraction" is:"nullable audited" doc:"A share of the machine's memory"`
	DiskFree         Raw[string]  `json:"disk_free" is:"nullable audited" doc:"A size such as 50MB"`
	DiskFreeFraction Raw[float64] `json:"disk_free_fraction" is:"nullable audited" doc:"A multiple of the machine's memory"`
	MemoryAlarm      *bool        `json:"memory_alarm" is:"nullable audited" doc:"Forces the alarm, or removes the override"`
	DiskAlarm        *bool        `json:"disk_alarm" is:"nullable audited" doc:"Forces the alarm, or removes the override"`
}

// NodeAction changes whether a node serves clients.
type NodeAction struct {
	Action string `json:"action" is:"expected lenient audited" enum:"suspend_listeners,suspend,resume,stop"`
}

// LogLevel applies until a restart or a reload.
type LogLevel struct {
	Level string `json:"level" is:"expected lenient audited" doc:"Levels such as info,amqp=debug"`
}

// ProfileQuery has one parameter for each kind of profile.
type ProfileQuery struct {
	Seconds Raw[int] `query:"seconds" doc:"The length of a recording: 10 by default, and at most 60"`
	Debug   Raw[int] `query:"debug" doc:"1 or 2 returns a snapshot as text."`
}

// FeatureFlag is always enabled.
type FeatureFlag struct {
	Callbacks       []string `json:"callbacks"`
	Description     string   `json:"desc"`
	DocURL          string   `json:"doc_url"`
	ExperimentLevel string   `json:"experiment_level"`
	Name            string   `json:"name"`
	ProvidedBy      string   `json:"provided_by"`
	RequireLevel    string   `json:"require_level"`
	Stability       string   `json:"stability"`
	State           string   `json:"state"`
}

// ClusterName is the global parameter cluster_name.
type ClusterName struct {
	Name string `json:"name" is:"required audited"`
}
