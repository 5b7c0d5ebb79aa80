package driver

import (
	"context"
	"log/slog"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/session"
)

// epoch lets a connection store its start as a Duration, a third of the size of a time.Time.
var epoch = time.Now()

// Coder is a Protocol with reply codes, which the driver adds to the errors that it logs.
type Coder interface{ Code(*broker.Error) uint16 }

// Log writes a line that identifies the connection. A logger per connection would cost memory.
func (d *Driver) Log(level slog.Level, text string, args ...any) {
	ctx := context.Background()
	if d.log == nil || !d.log.Enabled(ctx, level) {
		return
	}
	all := make([]any, 0, 10+len(args))
	if name := d.clientName(); name != "" {
		all = append(all, "connection_name", session.Clip(name))
	}
	all = append(all, "peer", d.Info.Name, "user", d.userName, "vhost", session.Clip(d.Info.VHost))
	all = append(all, args...)
	d.log.Log(ctx, level, text, append(all, "protocol", d.Info.Protocol)...)
}

// LogEnd logs why the connection ends. Only the first reason is logged.
func (d *Driver) LogEnd(level slog.Level, text string, args ...any) {
	if d.endLogged {
		return
	}
	d.endLogged = true
	if d.registered != nil {
		args = append(args, "duration", (time.Since(epoch) - d.opened).Round(time.Millisecond))
	}
	d.Log(level, text, args...)
}

// LogClose logs that the client has closed an open connection in an orderly way.
func (d *Driver) LogClose(args ...any) {
	if d.phase == open {
		d.LogEnd(slog.LevelInfo, "connection closed", args...)
	}
}

func (d *Driver) describe(e *broker.Error, reason string) []any {
	if c, ok := d.proto.(Coder); ok {
		return []any{"code", c.Code(e), "reason", reason}
	}
	return []any{"reason", reason}
}

// clientName returns the name that the client gave its connection, or "".
func (d *Driver) clientName() string {
	for _, key := range [...]string{"connection_name", "name", "client_id"} {
		if v, _ := d.Info.Properties.Get(key); v.Str != "" {
			return v.Str
		}
	}
	return ""
}
