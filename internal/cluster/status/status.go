// Package status describes a cluster as one node sees it. It is the body of GET /api/cluster.
package status

import (
	"errors"
	"time"

	"github.com/firemq/firemq/internal/admission"
)

// MaxClockOffset is how far a node's clock may differ from the time of the majority.
const MaxClockOffset = 2 * time.Second

// The roles of a node.
const (
	Leader   = "leader"
	Follower = "follower"
	Learner  = "learner" // copying data; does not vote yet
	Joining  = "joining" // listed or added, but without a member ID in the cluster
)

// Errors of membership changes. Any other error is an invalid or unsafe request.
var (
	ErrRetry      = errors.New("the leader is changing or busy; retry")
	ErrNoSuchNode = errors.New("no such node in the cluster")
)

// Cluster is one node's view of its cluster.
type Cluster struct {
	Leader  string `json:"leader"` // empty if unknown
	Nodes   []Node `json:"nodes"`  // sorted by name
	Self    string `json:"node"`
	ID      string `json:"cluster_id"`      // empty until the cluster has formed
	Version int    `json:"cluster_version"` // the replication format that all members support
	Term    uint64 `json:"term"`
	Serving bool   `json:"serving"` // the leader accepts clients
	// Starting reports that this node has not been an up-to-date voter since its start.
	Starting bool `json:"starting,omitempty"`

	// Figures of this node. Counters start with the process.
	LeaderChanges      uint64 `json:"leader_changes"`
	SnapshotsInstalled uint64 `json:"snapshots_installed"`
	CatchUpBytes       uint64 `json:"catch_up_bytes"` // copied from peers, for snapshots and repairs
	RepairedFiles      uint64 `json:"repaired_files"`
	Forwarded          int64  `json:"forwarded_connections"` // open tunnels to the leader
	// ElectionTimeoutMillis exceeds the configured value while a node is short of CPU time.
	ElectionTimeoutMillis int64 `json:"election_timeout"`
}

// Node is one member. The figures of an unreachable node are the last that it reported.
type Node struct {
	Name      string `json:"name"`
	Address   string `json:"address"`
	ID        string `json:"id"`
	Role      string `json:"role"`
	Reachable bool   `json:"reachable"`
	Lag       uint64 `json:"lag"`             // committed log entries that the node does not have
	Error     string `json:"error,omitempty"` // why it is not reachable, or cannot run the broker
	Damaged   int    `json:"damaged_files"`   // files that await repair from a peer
	Log       Log    `json:"log"`
	// LagBytes estimates the committed data that the node lacks. If it needs a Copy, that is an upper
	// bound until the copy begins.
	LagBytes int64 `json:"lag_bytes"`
	Copy     Copy  `json:"copy,omitzero"`
	// AwaitsStop reports that the node will stop once the majority no longer needs it.
	AwaitsStop bool `json:"awaits_stop,omitempty"`
	// Stopping reports that the node is shutting down, or has just been allowed to.
	Stopping bool `json:"stopping,omitempty"`
	// Drained reports that an operator has taken the node out of service.
	Drained bool `json:"drained"`
	// Preferred reports that the node is configured as the preferred leader and has not yielded.
	Preferred bool `json:"preferred_leader"`
	// Throttling reports that the leader limits writes until this node has caught up.
	Throttling bool `json:"throttling"`
	// Recovering reports that the node's Raft log was damaged. It does not vote until it has caught up.
	Recovering bool `json:"recovering"`
	// LogDamage describes the damage that the node found in its Raft data when it started.
	LogDamage string `json:"log_damage,omitempty"`
	// DiskFull reports that the node cannot store log entries, and waits for free space.
	DiskFull bool `json:"disk_full"`
	// DiskSlow reports that commits wait much longer for the node's disk than for those of other nodes.
	DiskSlow bool `json:"disk_slow,omitempty"`
	// DiskUnstable reports that the node's disk has stalled repeatedly, and last within a minute.
	DiskUnstable bool `json:"disk_unstable,omitempty"`
	// ForwardingFails reports that the node's connection for clients does not reach the serving leader.
	ForwardingFails bool `json:"forwarding_fails,omitempty"`
	// CommitDelayMillis is how long a recent commit waited for this node. It is 0 while a majority
	// commits promptly, with or without the node.
	CommitDelayMillis int64 `json:"commit_delay"`
	// BlocksPublishers reports that this voter lacks the disk space for further messages.
	BlocksPublishers bool `json:"blocks_publishers"`
	// Diverged reports that the node's Raft log contradicts the leader's, or that of the node which
	// reports the status. It then does not count as reachable.
	Diverged bool `json:"diverged"`
	// ClaimedBy names a member of another cluster that claims the node, which then accepts no clients.
	ClaimedBy string `json:"claimed_by,omitempty"`
	// ClockOffsetMillis is how far the node's clock is ahead of the time of the majority.
	ClockOffsetMillis int64 `json:"clock_offset"`
	// MaxVersion is the highest cluster version that the node's release supports, or 0 if unknown.
	MaxVersion int `json:"max_cluster_version"`
	// Peers has the names in the node's configured peer list, or is empty if it is unknown or discovered.
	Peers []string `json:"peers,omitempty"`
	Resources
}

// Copy is the progress of a node that fetches files from the leader.
type Copy struct {
	Bytes      int64 `json:"bytes"`
	TotalBytes int64 `json:"total_bytes"`
}

// Log has a node's positions in the Raft log.
type Log struct {
	Last     uint64 `json:"last_index"` // fsynced
	Commit   uint64 `json:"commit_index"`
	Applied  uint64 `json:"applied_index"`
	Snapshot uint64 `json:"snapshot_index"` // a peer that is further behind gets a snapshot
}

// Voter reports whether the node counts toward a majority.
func (n Node) Voter() bool { return n.Role == Leader || n.Role == Follower }

// Resources describes a node's process and machine. Sizes are in bytes.
type Resources struct {
	Version       string `json:"version"`
	UptimeMillis  int64  `json:"uptime"`
	Memory        int64  `json:"mem_used"`
	MemoryLimit   int64  `json:"mem_limit"`
	MemoryAlarm   bool   `json:"mem_alarm"`
	DiskFree      int64  `json:"disk_free"` // without the space reserved for the Raft log
	DiskFreeLimit int64  `json:"disk_free_limit"`
	DiskAlarm     bool   `json:"disk_free_alarm"`
	InodeAlarm    bool   `json:"inode_alarm"`           // DiskAlarm is raised for lack of inodes
	InodesFree    *int64 `json:"inodes_free,omitempty"` // nil if the file system has no limit

	// The node name that RabbitMQ would have. Empty unless the node presents itself as RabbitMQ.
	RabbitMQName string `json:"rabbitmq_node,omitempty"`
	// The RabbitMQ release series that the node follows. Empty for builds that only know 4.2.
	Compatibility string `json:"rabbitmq_compatibility,omitempty"`
	// The URL to which the node backs up while it leads.
	Bucket string `json:"bucket,omitempty"`
	// Why the node's last test of its access to the bucket failed. Only followers test it.
	BucketError string `json:"bucket_error,omitempty"`

	// The validity of the node's TLS certificate that expires first, in Unix seconds; 0 without one.
	CertificateStart  int64 `json:"certificate_start,omitempty"`
	CertificateExpiry int64 `json:"certificate_expiry,omitempty"`

	Admission Admission `json:"admission,omitzero"`

	Suspended bool     `json:"listeners_suspended,omitempty"` // the client listeners are closed
	Kafka     Endpoint `json:"kafka,omitzero"`
	KafkaTLS  Endpoint `json:"kafka_tls,omitzero"`
}

// Admission describes the new connections of a node's messaging listeners.
type Admission struct {
	Waiting int `json:"waiting"`
	Pending int `json:"pending"`

	// Since the node's start.
	TimedOut uint64 `json:"timed_out"`
	Evicted  uint64 `json:"evicted"`
	Refused  uint64 `json:"refused"`

	RecentAbort   bool `json:"recent_abort"`
	RecentRefusal bool `json:"recent_refusal"`

	Sockets    int `json:"sockets"`
	MaxSockets int `json:"max_sockets"` // that the open-file limit allows; 0 for no limit
}

// AdmissionOf leaves Sockets and MaxSockets to the caller.
func AdmissionOf(s admission.Stats, now time.Time) Admission {
	return Admission{
		Waiting: s.Waiting, Pending: s.Pending, TimedOut: s.TimedOut, Evicted: s.Evicted, Refused: s.Refused,
		RecentAbort: now.Sub(s.LastAbort) < admission.Recent, RecentRefusal: now.Sub(s.LastRefusal) < admission.Recent,
	}
}

// Endpoint is where clients reach a listener of a node. It is zero if the listener is off.
type Endpoint struct {
	Host       string `json:"host"` // empty while unknown
	Port       int    `json:"port"`
	Advertised bool   `json:"advertised"` // Host is configured, and not derived
}
