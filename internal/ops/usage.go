package ops

var (
	GetUsage = Op[UsageQuery, Usage]{
		ID: "getUsage", Route: "GET /usage", Access: Member, Added: true, Takes: Columns,
		Summary: "Show the usage of vhosts, users and the disk", Manual: "#usage",
	}
	GetVHostUsage = Op[VHostUsageQuery, VHostUsageDetails]{
		ID: "getVhostUsage", Route: "GET /usage/{vhost}", Access: VHostReader, Added: true, Takes: Columns,
		Summary: "Show a vhost's usage and its largest objects", Manual: "#usage",
	}
)

// UsageQuery shortens the lists of a Usage.
type UsageQuery struct {
	Top int `query:"top" default:"0" range:"0,10000" doc:"Maximum number of vhosts, and of users. 0 lists all."`
}

// VHostUsageQuery bounds VHostUsageDetails.Objects.
type VHostUsageQuery struct {
	Top int `query:"top" default:"20" range:"1,10000" doc:"Maximum number of objects"`
}

// Usage has the vhosts and users that the requesting user may see. Those at a limit come first.
type Usage struct {
	VHosts        []VHostUsage `json:"vhosts"` // then by stored bytes
	VHostsOmitted int          `json:"vhosts_omitted"`
	Users         []OwnerUsage `json:"users"` // then by connections
	UsersOmitted  int          `json:"users_omitted"`
	Disk          *DiskUsage   `json:"disk,omitempty"`
}

// DiskUsage divides a data directory. Total is the sum of the other fields.
type DiskUsage struct {
	VHosts      int64 `json:"vhosts_bytes"`
	Trash       int64 `json:"trash_bytes"`
	Reclaimable int64 `json:"reclaimable_bytes"`
	Journal     int64 `json:"journal_bytes"`
	Other       int64 `json:"other_bytes"`
	Total       int64 `json:"total_bytes"`
}

// ClientUsage counts the open connections of a vhost or a user.
type ClientUsage struct {
	Name            string `json:"name"`
	Connections     int    `json:"connections"`
	Channels        int    `json:"channels"`
	Consumers       int    `json:"consumers"`
	ExclusiveQueues int    `json:"exclusive_queues"`
}

// OwnerUsage is common to vhosts and users. The traffic counts from the broker's start.
type OwnerUsage struct {
	ClientUsage
	Published      uint64       `json:"published"`
	PublishedBytes uint64       `json:"published_bytes"`
	Delivered      uint64       `json:"delivered"`
	ReceivedBytes  uint64       `json:"received_bytes"`
	SentBytes      uint64       `json:"sent_bytes"`
	Limits         []LimitUsage `json:"limits"`
}

// LimitUsage is one limit and its use.
type LimitUsage struct {
	Name      string  `json:"name"`
	Max       int64   `json:"max"`
	Used      *int64  `json:"used,omitempty"` // nil for a rate
	Reached   bool    `json:"reached"`
	Blocked   int     `json:"blocked_connections"`
	Throttled float64 `json:"throttled_seconds"`
}

// SizeUsage is the size of one or more objects.
type SizeUsage struct {
	Messages  int64            `json:"messages"`
	Stored    int64            `json:"stored_bytes"`
	ByState   map[string]int64 `json:"stored_bytes_by_state"` // without empty states
	Disk      int64            `json:"disk_bytes"`
	Offloaded int64            `json:"offloaded_bytes"`
	Memory    int64            `json:"memory_bytes"`
}

// VHostUsage has the sums of one vhost.
type VHostUsage struct {
	OwnerUsage
	SizeUsage
	Trash     int64 `json:"trash_bytes"`
	Queues    int   `json:"queues"`
	Exchanges int   `json:"exchanges"`
	Bindings  int   `json:"bindings"`
}

// ObjectUsage is an object that stores messages.
type ObjectUsage struct {
	Type string `json:"type"`
	Name string `json:"name"`
	SizeUsage
}

// VHostUsageDetails divides a vhost's usage.
type VHostUsageDetails struct {
	VHostUsage
	Objects        []ObjectUsage `json:"objects"` // largest first
	ObjectsOmitted int           `json:"objects_omitted"`
	Omitted        SizeUsage     `json:"omitted"` // the sum of those
	Users          []ClientUsage `json:"users"`
}
