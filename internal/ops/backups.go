package ops

import "github.com/firemq/firemq/mgmt/api"

var (
	DownloadBackup = Op[BackupQuery, []byte]{
		ID: "downloadBackup", Route: "POST /backup", Access: Administrator, Added: true, Produces: "application/x-tar",
		Summary: "Stream a backup archive", Manual: "../docs/backup.md",
		Details: "`?local_only=true` omits offloaded segments.",
	}
	GetBucket = Op[None, api.BucketStatus]{
		ID: "getBucket", Route: "GET /bucket", Access: Monitoring, Added: true,
		Summary: "Show the state of continuous backup", Manual: "#continuous-backup",
	}
	SyncBucket = Op[BucketWait, api.BucketStatus]{
		ID: "syncBucket", Route: "POST /bucket/sync", Access: Administrator, Added: true,
		Summary: "Wait for a restore point", Manual: "#continuous-backup",
	}
	TakeOverBucket = Op[BucketTakeOver, api.BucketStatus]{
		ID: "takeOverBucket", Route: "POST /bucket/take-over", Access: Administrator, Added: true,
		Summary: "Make this broker the bucket's writer", Manual: "#continuous-backup",
	}
	AcknowledgeLosses = Op[None, Acknowledged]{
		ID: "acknowledgeLosses", Route: "DELETE /losses", Access: Administrator, Added: true,
		Summary: "Acknowledge losses, also of offloaded segments",
		Manual:  "../docs/backup.md#damage-and-missing-segments",
	}
	ExportDefinitions = Op[ExportQuery, api.Definitions]{
		ID: "exportDefinitions", Route: "GET /definitions", Access: Administrator, Takes: Columns | QueryLogin,
		Audit: AuditAlways, Statuses: []int{200, 304},
		Summary: "Export definitions", Manual: "#definitions",
	}
	ImportDefinitions = Op[Import, None]{
		ID: "importDefinitions", Route: "POST /definitions", Access: Administrator, Destructive: true,
		Body: DefinitionsBody, Takes: QueryLogin,
		Summary: "Import definitions", Manual: "#definitions",
	}
	CheckDefinitions = Op[Import, api.ImportReport]{
		ID: "checkDefinitions", Route: "POST /check-definitions", Access: Administrator, Added: true,
		Body:    DefinitionsBody,
		Summary: "Check definitions without importing them", Manual: "#definitions",
	}
	ExportVHostDefinitions = Op[ExportQuery, api.VHostDefinitions]{
		ID: "exportVhostDefinitions", Route: "GET /definitions/{vhost}", Access: Administrator,
		Takes: Columns | QueryLogin, Audit: AuditAlways, Statuses: []int{200, 304},
		Summary: "Export a vhost's definitions",
	}
	ImportVHostDefinitions = Op[Import, None]{
		ID: "importVhostDefinitions", Route: "POST /definitions/{vhost}", Access: Administrator, Destructive: true,
		Body: DefinitionsBody, Takes: QueryLogin,
		Summary: "Import definitions into a vhost",
	}
	CheckVHostDefinitions = Op[Import, api.ImportReport]{
		ID: "checkVhostDefinitions", Route: "POST /check-definitions/{vhost}", Access: Administrator, Added: true,
		Body:    DefinitionsBody,
		Summary: "Check a vhost's definitions without importing them",
	}
	ExportConfiguration = Op[ExportQuery, api.Definitions]{
		ID: "exportConfiguration", Route: "GET /all-configuration", Access: Administrator, Takes: Columns,
		Audit: AuditAlways, Statuses: []int{200, 304},
		Summary: "Export definitions, under RabbitMQ's older path",
	}
	ImportConfiguration = Op[Import, None]{
		ID: "importConfiguration", Route: "POST /all-configuration", Access: Administrator, Destructive: true,
		Body:    DefinitionsBody,
		Summary: "Import definitions, under RabbitMQ's older path",
	}
)

// BackupQuery selects the contents of an archive.
type BackupQuery struct {
	LocalOnly bool `query:"local_only" is:"audited" doc:"Omits offloaded segments"`
}

// BucketWait bounds a request. Its default is below the usual timeout of a reverse proxy.
type BucketWait struct {
	Timeout int `query:"timeout" default:"30" range:"1,86400" doc:"Seconds to wait for the upload"`
}

// BucketTakeOver has the options of a take-over. Its default timeout includes the wait for another broker.
type BucketTakeOver struct {
	Timeout          int  `query:"timeout" default:"120" range:"1,86400" doc:"Seconds to wait for the checks and the upload"`
	Force            bool `query:"force" is:"audited" doc:"Skip the check that no other broker is running"`
	DiscardOffloaded bool `query:"discard_offloaded" is:"audited" doc:"Continue even if offloaded messages are lost"`
}

// Acknowledged counts losses.
type Acknowledged struct {
	Acknowledged int `json:"acknowledged"`
}

// ExportQuery serves a browser's download.
type ExportQuery struct {
	Download string `query:"download" doc:"The file name for the header Content-Disposition"`
}

// Import has a whole document as its body, which package definitions reads.
type Import struct {
	Strict Raw[bool] `query:"strict" is:"audited" default:"false" doc:"Fails if an object is unsupported"`
}

// Document is the body of an Import.
func (Import) Document() any { return api.Definitions{} }
