package server

import (
	"errors"
	"time"
)

const defaultCommitBacklog = 10 * time.Millisecond

var backlogSettings = []Setting{
	{
		Flag: "commit-backlog", Section: "storage", Key: "commit_backlog", Default: "10ms", Arg: "duration", kind: duration,
		Help:  "throttle bulk publishers when the data that waits for fsync takes this long to write; 0 to throttle only at 8 MiB",
		apply: field(func(c *Config) *time.Duration { return &c.Options.CommitBacklog }, parseCommitBacklog),
	},
}

func parseCommitBacklog(s string) (time.Duration, error) {
	d, err := parseDuration(s)
	switch {
	case err == nil && d == 0:
		return -1, nil
	case err != nil || d < time.Millisecond || d > 10*time.Second:
		return 0, errors.New("expected 0, or a duration between 1ms and 10s")
	}
	return d, nil
}
