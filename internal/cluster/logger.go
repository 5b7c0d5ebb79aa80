package cluster

import (
	"log/slog"

	"go.etcd.io/raft/v3"
)

// newRaftLogger logs Raft's messages at debug level. They use member IDs and repeat during an
// outage, so the node logs leader and membership changes itself.
func newRaftLogger(log *slog.Logger) raft.Logger {
	return &raft.DefaultLogger{Logger: slog.NewLogLogger(log.Handler(), slog.LevelDebug)}
}
