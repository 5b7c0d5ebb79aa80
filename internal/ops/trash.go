package ops

import "github.com/firemq/firemq/mgmt/api"

var (
	ListTrash = Op[TrashListQuery, Trash]{
		ID: "listTrash", Route: "GET /trash", Access: Member, Added: true, Takes: Columns,
		Summary: "List the trash of all vhosts", Manual: "#trash",
		Details: "Administrators also see deleted vhosts.",
	}
	ListVHostTrash = Op[TrashListQuery, Trash]{
		ID: "listVhostTrash", Route: "GET /trash/{vhost}", Access: VHostUser, Added: true, Takes: Columns,
		Summary: "List the trash of a vhost", Manual: "#trash",
	}
	BrowseTrash = Op[TrashBrowseQuery, api.Browse]{
		ID: "browseTrash", Route: "GET /trash/{vhost}/messages", Access: VHostUser, Added: true, Takes: Columns,
		Audit:   AuditAlways,
		Summary: "Browse or search removed messages", Manual: "#trash",
	}
	RestoreTrash = Op[TrashRestore, api.Transferred]{
		ID: "restoreTrash", Route: "POST /trash/{vhost}/restore", Access: VHostUser, Added: true,
		Destructive: true, Strict: true,
		Summary: "Restore removed messages, or a deleted queue, stream or topic", Manual: "#trash",
	}
	EmptyTrash = Op[TrashErasure, Erased]{
		ID: "emptyTrash", Route: "POST /trash/{vhost}/empty", Access: VHostUser, Added: true,
		Destructive: true, Strict: true,
		Summary: "Remove entries of the trash permanently", Manual: "#trash",
	}
	RestoreVHost = Op[DeletedVHost, api.Transferred]{
		ID: "restoreVhost", Route: "POST /trash/{vhost}/restore-vhost", Access: Administrator, Added: true,
		Destructive: true, Strict: true,
		Summary: "Restore a deleted vhost", Manual: "#trash",
	}
	EmptyVHost = Op[DeletedVHost, Erased]{
		ID: "emptyVhost", Route: "POST /trash/{vhost}/empty-vhost", Access: Administrator, Added: true,
		Destructive: true, Strict: true,
		Summary: "Remove a deleted vhost permanently", Manual: "#trash",
	}
	// EmptyVHosts is not below /trash, where its path would hide a vhost of that name.
	EmptyVHosts = Op[AllDeletedVHosts, ErasedVHosts]{
		ID: "emptyVhosts", Route: "POST /deleted-vhosts/empty", Access: Administrator, Added: true,
		Destructive: true, Strict: true,
		Summary: "Remove all deleted vhosts permanently", Manual: "#trash",
	}
)

// TrashSelection picks what meets all its conditions. A condition that is present must not be empty.
type TrashSelection struct {
	Source Raw[string] `json:"source" is:"audited" doc:"The queue, stream or topic"`
	Held   bool        `json:"held" is:"audited" doc:"The source is an exchange that held the messages"`
	ID     Raw[uint64] `json:"id" is:"audited" doc:"The ID of an entry"`
	Cause  Raw[string] `json:"removal_reason" is:"audited" doc:"The reason of an entry"`
	Since  Raw[string] `json:"since" is:"audited" doc:"The first second of the removals, in RFC 3339"`
	Until  Raw[string] `json:"until" is:"audited" doc:"The last second of the removals, in RFC 3339"`
}

// TrashQuery is a TrashSelection in a URL. The two types convert to each other.
type TrashQuery struct {
	Source Raw[string] `query:"source" is:"audited" doc:"The queue, stream or topic"`
	Held   bool        `query:"held" is:"audited" doc:"The source is an exchange that held the messages"`
	ID     Raw[uint64] `query:"id" is:"audited" doc:"The ID of an entry"`
	Cause  Raw[string] `query:"removal_reason" is:"audited" doc:"The reason of an entry"`
	Since  Raw[string] `query:"since" is:"audited" doc:"The first second of the removals, in RFC 3339"`
	Until  Raw[string] `query:"until" is:"audited" doc:"The last second of the removals, in RFC 3339"`
}

// TrashListQuery selects the newest entries.
type TrashListQuery struct {
	TrashQuery
	Count int `query:"count" is:"explicit" default:"100" range:"1,10000" doc:"Maximum number of entries"`
}

// TrashBrowseQuery selects a page of one source's removed messages.
type TrashBrowseQuery struct {
	TrashQuery
	BrowseQuery
}

// TrashRestore moves one source's messages out of the trash. It needs no MessageSelection.All.
type TrashRestore struct {
	TrashSelection
	MessageSelection
	Pattern    bool        `json:"pattern" is:"audited" doc:"The source is a regular expression for purged or deleted queues"`
	LastID     Raw[uint64] `json:"last_id" is:"audited" doc:"With a pattern, selects the entries from id to this one"`
	To         *string     `json:"to" is:"audited" doc:"The destination, if it is not the source"`
	AllowDrops *bool       `json:"allow_drops" is:"audited" doc:"Continues when the destination loses messages to make room"`
}

// TrashErasure needs a condition or All.
type TrashErasure struct {
	TrashSelection
	All bool `json:"all" is:"audited"`
}

// DeletedVHost chooses among the deleted vhosts of one name.
type DeletedVHost struct {
	ID Raw[uint64] `json:"id" is:"audited" doc:"Without it, the newest is restored, and all are emptied"`
}

// AllDeletedVHosts confirms that a request is meant for every deleted vhost.
type AllDeletedVHosts struct {
	All bool `json:"all" is:"required audited" doc:"Must be true"`
}

// Trash lists the entries that a user may read, newest first.
type Trash struct {
	Enabled bool  `json:"enabled"`
	Keep    int64 `json:"keep"` // ms
	// Only a user who may monitor the broker gets the disk space of the whole trash, and its current limit.
	Bytes    *int64       `json:"bytes,omitempty"`
	MaxBytes *int64       `json:"max_bytes,omitempty"`
	Entries  []TrashEntry `json:"entries"`
	Omitted  int          `json:"entries_omitted"`
}

// TrashEntry is a group of removed messages, or a deleted object. Times are in Unix ms.
type TrashEntry struct {
	ID uint64 `json:"id"`
	api.Object
	Reason        string `json:"reason"`
	NoDestination bool   `json:"no_destination"` // no queue accepted the dead letters
	By            string `json:"by"`             // empty for an automatic removal
	Messages      int    `json:"messages"`
	Bytes         int64  `json:"message_bytes"`
	Evicted       int    `json:"messages_evicted"`
	FirstAt       int64  `json:"first_removed_at"`
	LastAt        int64  `json:"last_removed_at"`
	KeptUntil     int64  `json:"kept_until"`
	SourceDeleted bool   `json:"source_deleted"`
	VHostDeleted  bool   `json:"vhost_deleted"`
}

// Erased counts the messages that have left the trash permanently.
type Erased struct {
	Messages int `json:"messages"`
}

// ErasedVHosts counts the deleted vhosts that have left the trash permanently, and their messages.
type ErasedVHosts struct {
	VHosts   int `json:"vhosts"`
	Messages int `json:"messages"`
}
