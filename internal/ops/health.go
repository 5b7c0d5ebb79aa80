package ops

var (
	GetHealthReport = Op[ReportQuery, Report]{
		ID: "getHealthReport", Route: "GET /health/report", Access: Member, Added: true, Takes: Columns,
		Summary: "List health findings", Manual: "monitoring.md#health-findings",
	}
	CheckAliveness = Op[None, Health]{
		ID: "checkAliveness", Route: "GET /aliveness-test/{vhost}", Access: VHostUser,
		Summary: "Publish and get a test message",
	}
	CheckThisNode = Op[None, Health]{
		ID: "checkThisNode", Route: "GET /healthchecks/node", Access: Member, Local: true,
		Summary: "Check this node for alarms, under RabbitMQ's older path",
	}
	CheckNode = Op[None, Health]{
		ID: "checkNode", Route: "GET /healthchecks/node/{node}", Access: Member, Local: true,
		Summary: "Check a named node for alarms",
	}
	CheckAlarms = Op[None, Health]{
		ID: "checkAlarms", Route: "GET /health/checks/alarms", Access: Member, Local: true,
		Summary: "Check the cluster for alarms",
	}
	CheckLocalAlarms = Op[None, Health]{
		ID: "checkLocalAlarms", Route: "GET /health/checks/local-alarms", Access: Member, Local: true,
		Summary: "Check this node for alarms",
	}
	CheckCertificates = Op[None, Health]{
		ID: "checkCertificates", Route: "GET /health/checks/certificate-expiration/{within}/{unit}", Access: Member,
		Local:   true,
		Summary: "Check that no listener's certificate expires within a period",
	}
	CheckPort = Op[None, Health]{
		ID: "checkPort", Route: "GET /health/checks/port-listener/{port}", Access: Member, Local: true,
		Summary: "Check that a port has a listener",
	}
	CheckProtocol = Op[None, Health]{
		ID: "checkProtocol", Route: "GET /health/checks/protocol-listener/{protocol}", Access: Member, Local: true,
		Summary: "Check that protocols have listeners",
	}
	CheckVHosts = Op[None, Health]{
		ID: "checkVhosts", Route: "GET /health/checks/virtual-hosts", Access: Member, Local: true,
		Summary: "Check that all vhosts are running",
	}
	CheckQuorumCritical = Op[None, Health]{
		ID: "checkQuorumCritical", Route: "GET /health/checks/node-is-quorum-critical", Access: Member, Local: true,
		Summary: "Check that the cluster keeps its majority without this node",
	}
	CheckMirrorSyncCritical = Op[None, Health]{
		ID: "checkMirrorSyncCritical", Route: "GET /health/checks/node-is-mirror-sync-critical", Access: Member,
		Local:   true,
		Summary: "Check the majority without this node, under RabbitMQ's older path",
	}
	CheckQueueLeaders = Op[None, Health]{
		ID: "checkQueueLeaders", Route: "GET /health/checks/quorum-queues-without-elected-leaders/all-vhosts",
		Access: Member, Local: true,
		Summary: "Check that all queues have a leader",
	}
	CheckVHostQueueLeaders = Op[None, Health]{
		ID: "checkVhostQueueLeaders", Route: "GET /health/checks/quorum-queues-without-elected-leaders/vhost/{vhost}",
		Access:  Member,
		Summary: "Check that a vhost's queues have a leader",
	}
	CheckMatchingQueueLeaders = Op[None, Health]{
		ID:    "checkMatchingQueueLeaders",
		Route: "GET /health/checks/quorum-queues-without-elected-leaders/all-vhosts/pattern/{pattern}", Access: Member,
		Local:   true,
		Summary: "Check that matching queues have a leader",
	}
	CheckVHostMatchingQueueLeaders = Op[None, Health]{
		ID:      "checkVhostMatchingQueueLeaders",
		Route:   "GET /health/checks/quorum-queues-without-elected-leaders/vhost/{vhost}/pattern/{pattern}",
		Access:  Member,
		Summary: "Check that a vhost's matching queues have a leader",
	}
	CheckInService = Op[None, Health]{
		ID: "checkInService", Route: "GET /health/checks/is-in-service", Access: Public, Local: true,
		Summary: "Check that this node is not suspended",
	}
	CheckConnectionLimit = Op[None, Health]{
		ID: "checkConnectionLimit", Route: "GET /health/checks/below-node-connection-limit", Access: Public, Local: true,
		Summary: "Check that this node is below its connection limit",
	}
	CheckServing = Op[None, Health]{
		ID: "checkServing", Route: "GET /health/checks/ready-to-serve-clients", Access: Public, Local: true,
		Summary: "Check that this node accepts clients",
	}
	CheckClusterSize = Op[None, Health]{
		ID: "checkClusterSize", Route: "GET /health/checks/reached-target-cluster-size", Access: Public, Local: true,
		Summary: "Check that all nodes are reachable voters",
	}
	CheckMetadataStore = Op[None, Health]{
		ID: "checkMetadataStore", Route: "GET /health/checks/metadata-store/initialized", Access: Member, Local: true,
		Summary: "Check that the metadata store is running",
	}
	CheckMetadataLoaded = Op[None, Health]{
		ID: "checkMetadataLoaded", Route: "GET /health/checks/metadata-store/initialized/with-data", Access: Member,
		Local:   true,
		Summary: "Check that the metadata store has its data",
	}
)

// ReportQuery sets the sensitivity of a report.
type ReportQuery struct {
	Patience Raw[uint] `query:"patience" doc:"Seconds that a condition must last to become a finding"`
}

// Health is the result of a check, with the status 200 or 503. Each check sets only its own fields.
type Health struct {
	Status      string              `json:"status" enum:"ok,failed"`
	Reason      string              `json:"reason"`
	Alarms      []map[string]string `json:"alarms"`
	Port        int                 `json:"port"`
	Ports       []int               `json:"ports"`
	Protocol    string              `json:"protocol"`
	Protocols   []string            `json:"protocols"`
	Missing     any                 `json:"missing"` // a port or a list of protocols
	Connections int                 `json:"connections"`
	Expired     []ExpiringListener  `json:"expired"`
	Queues      []map[string]string `json:"queues"`
}

// ExpiringListener is a listener whose certificate ends soon.
type ExpiringListener struct {
	Node      string   `json:"node"`
	Protocol  string   `json:"protocol"`
	Interface string   `json:"interface"`
	Port      int      `json:"port"`
	CertFile  string   `json:"certfile"`
	CAFile    string   `json:"cacertfile"`
	Expires   []string `json:"certfile_expires_on"`
	CAExpires []string `json:"cacertfile_expires_on"`
}
