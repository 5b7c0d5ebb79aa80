package server

import (
	"cmp"
	"errors"
	"time"
)

// commitBacklog resolves the default. A cluster's commit costs several times as much CPU time, so it
// needs larger batches.
func (o *Options) commitBacklog() time.Duration {
	if o.Cluster.enabled() {
		return cmp.Or(o.CommitBacklog, 30*time.Millisecond)
	}
	return cmp.Or(o.CommitBacklog, 10*time.Millisecond)
}

var backlogSettings = []Setting{
	{
		Flag: "commit-backlog", Section: "storage", Key: "commit_backlog", Default: "auto", Arg: "duration", kind: duration,
		Help:  "throttle bulk publishers when unsynced data takes this long to write; auto is 10ms, or 30ms in a cluster; 0 throttles only at 8 MiB",
		apply: field(func(c *Config) *time.Duration { return &c.Options.CommitBacklog }, parseCommitBacklog),
	},
}

func parseCommitBacklog(s string) (time.Duration, error) {
	d, err := parseDuration(s)
	switch {
	case s == "auto":
		return 0, nil
	case err == nil && d == 0:
		return -1, nil
	case err != nil || d < time.Millisecond || d > 10*time.Second:
		return 0, errors.New("expected auto, 0, or a duration between 1ms and 10s")
	}
	return d, nil
}
