package console

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"time"
)

// Meter shows the progress of a reader. One goroutine uses it.
type Meter struct {
	w     io.Writer
	tty   bool      // w is a terminal, whose line is overwritten
	shown bool      // the terminal has a line
	due   time.Time // of the next line

	ctx         context.Context
	label       string
	source      io.Reader
	Done, total int64 // total is 0 if unknown
	OnRead      func()
}

// NewMeter returns a meter that writes to w.
func NewMeter(ctx context.Context, w io.Writer, label string, source io.Reader, total int64) *Meter {
	m := &Meter{w: w, tty: IsTerminal(w), ctx: ctx, label: label, source: source, total: total, OnRead: func() {}}
	m.start()
	return m
}

func (m *Meter) start() {
	m.due = time.Now().Add(5 * time.Second)
	if m.tty {
		m.due = time.Now().Add(time.Second)
	}
}

func (m *Meter) Read(p []byte) (int, error) {
	n, err := m.source.Read(p)
	m.OnRead()
	m.Update(m.Done+int64(n), m.total)
	return n, cmp.Or(err, m.ctx.Err())
}

// Update also serves a meter without a source.
func (m *Meter) Update(done, total int64) {
	m.Done, m.total = done, total
	if !time.Now().After(m.due) {
		return
	}
	line := fmt.Sprintf("%s: %d MiB", m.label, done>>20)
	if total > 0 {
		line += fmt.Sprintf(" of %d (%d%%)", total>>20, min(100, 100*done/total))
	}
	m.start()
	if m.tty {
		m.shown = true
		fmt.Fprint(m.w, "\r\x1b[K", line)
	} else {
		fmt.Fprintln(m.w, line)
	}
}

// End removes the line from a terminal.
func (m *Meter) End() {
	if m.shown {
		io.WriteString(m.w, "\r\x1b[K")
	}
}
