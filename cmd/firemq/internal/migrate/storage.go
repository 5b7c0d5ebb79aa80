package migrate

import (
	"fmt"

	"github.com/firemq/firemq/internal/moves"
)

// The destination says where it would keep a queue's messages. This file decides whether that place
// stores them as the source does.

// unstored returns the cause and the fix if the destination's queue can lose messages that the
// source's would keep. The source does not tell in advance whether the messages of a durable queue
// are persistent, so all of them count as such.
func (q *migratedQueue) unstored() string {
	s := q.forecast.Storage
	const fix = "; delete it there, so that the import declares it again"
	switch {
	case s == nil:
		return volatility(s)
	case s.Exclusive:
		return "the destination's queue is exclusive, and ends with its connection" + fix
	case s.AutoDelete:
		return "the destination's queue is auto-delete, and ends with its last consumer" + fix
	case s.Retention:
		return "the destination's queue is a stream whose retention or compaction removes unread messages" + fix
	case !q.durable:
		return ""
	case s.NonDurable:
		return "the destination's queue is not durable, and a restart would lose its messages" + fix
	case s.Classic && q.settings.Config.Quorum:
		return "the destination's queue is classic, and a restart would lose the transient messages that the source's quorum queue stores" + fix
	}
	return volatility(s)
}

// volatility is unstored for the broker as a whole.
func volatility(s *moves.Storage) string {
	switch {
	case s == nil:
		return "the destination does not report whether it stores messages; upgrade it to the version of this command"
	case s.InMemory:
		return "the destination keeps messages only in memory, and a restart would lose them; start it without --dev and --ephemeral"
	case s.NotOnVolume != "":
		return fmt.Sprintf("the destination's data directory %s, and a new container would start without the messages; "+
			"mount a named or persistent volume there", s.NotOnVolume)
	case s.OnTmpfs:
		return "the destination's data directory is on a tmpfs or ramfs, and a reboot would lose the messages; set --data to a directory on a disk"
	}
	return ""
}

// streamVolatility asks only for the first stream, because every stream is durable.
func (m *migration) streamVolatility(q *migratedQueue) (string, error) {
	if m.streamStorage == nil {
		forecasts, err := m.ask(moves.Question{Arrivals: []moves.Arrival{{VHost: q.VHost, Queue: q.Name}}})
		if err != nil {
			return "", err
		}
		m.streamStorage = new(volatility(forecasts[0].Storage))
	}
	return *m.streamStorage, nil
}

// checkSync only warns, because the operator has chosen that setting for all messages.
func (m *migration) checkSync() {
	if m.unsynced {
		m.warn("the destination runs with --fsync=false, so a power failure can lose messages that have left the source; " +
			"start it without that flag for the migration")
	}
}
