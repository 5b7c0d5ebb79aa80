package findings

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// Storage is the state of the data directory.
type Storage struct {
	SaveError error    // of the last attempt to save the definitions
	Notices   []string // corrections made at startup; they name no vhost or queue
	Losses    []Loss   // not yet acknowledged, oldest first

	// Acknowledge clears Losses and those of offloaded segments for good, and returns their number. It may be nil.
	Acknowledge func() (int, error)

	// NotPersistent says where the data directory is, if it would not outlive its container.
	NotPersistent string
}

// Loss is damage to the journal or a stream that a start or a read found.
type Loss struct {
	Time   time.Time
	File   string // empty if Reason names a queue, which not every user may see
	Reason string
}

// dataDirectory reports failed saves, lost data and corrections made at startup.
func (d *doctor) dataDirectory() {
	s := d.Storage
	if s.NotPersistent != "" {
		d.node("data-not-on-volume", "A new container would start without the messages, queues and users.",
			fmt.Sprintf("The data directory %s.", s.NotPersistent),
			"Stop the broker, copy the directory to a named or persistent volume, and mount that there. Use --ephemeral if the data is disposable.")
	}
	if s.SaveError != nil {
		d.node("definitions-not-saved", "The broker cannot save its definitions.",
			fmt.Sprintf("The last attempt failed: %v. The journal keeps the changes, "+
				"and cannot free disk space until a save succeeds.", s.SaveError),
			"Check the free space and permissions of the data directory. The broker retries automatically.")
	}
	if n := len(s.Losses); n > 0 {
		cause := fmt.Sprintf("The broker found %s, most recently at %s.",
			count(n, "problem", "problems"), s.Losses[n-1].Time.Format(time.RFC3339))
		for _, l := range slices.Backward(s.Losses) {
			if l.File != "" {
				cause += fmt.Sprintf(" %s: %s.", l.File, l.Reason)
				break
			}
		}
		d.node("journal-damaged", "Part of the journal or of a stream was missing or damaged, so messages may be lost.",
			cause, "The log lists each loss, as does losses.json on a standalone broker. Restore a backup "+
				"or republish the messages, then run \"%s\" to clear this finding.", acknowledgeLosses)
	}
	if len(s.Notices) > 0 {
		d.node("definitions-restored", "The broker corrected its definitions at startup.",
			"At startup: "+strings.Join(s.Notices, "; ")+".",
			"Check users, queues and bindings. To load a backup, use \"%s\". "+
				"This finding clears at the next restart.", importDefinitions.needs("FILE"))
	}
}

func (d *doctor) expiry() {
	if d.Broker.ExpiryDisabled() {
		d.node("expiry-disabled", "Messages and queues do not expire, so the disk can fill up.",
			"The broker runs with --no-expiry, which suspends TTLs, queue expiry, retention and compaction.",
			"Restart it without --no-expiry after the inspection. It then removes everything that is overdue.")
	}
}
