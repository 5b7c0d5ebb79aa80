package driver

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"log/slog"

	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/session"
)

// Offload runs work on a new goroutine, then finish on the reader unless the session has detached.
// Before Connect, reading pauses in between.
func (d *Driver) Offload(work, finish func()) {
	paused := d.conn == nil
	if paused {
		d.reading.Pause(session.PauseHeld)
	}
	go func() {
		work()
		d.Do(func() {
			if d.detached {
				return
			}
			if paused {
				d.reading.Resume(session.PauseHeld)
			}
			finish()
		})
	}()
}

// Certificate returns the client's verified certificate, or nil.
func (d *Driver) Certificate() *x509.Certificate {
	if c, ok := d.Outbox.(interface {
		TLS() (tls.ConnectionState, bool)
	}); ok {
		if state, _ := c.TLS(); len(state.VerifiedChains) > 0 {
			return state.VerifiedChains[0][0]
		}
	}
	return nil
}

// NamedLog adds the name from a client's properties, if there is one, to every line of log.
func NamedLog(log *slog.Logger, properties table.Table) *slog.Logger {
	amqp, _ := properties.Get("connection_name")
	fire, _ := properties.Get("name")
	if name := cmp.Or(amqp.Str, fire.Str); name != "" {
		return log.With("connection_name", session.Clip(name))
	}
	return log
}
