// Package iopace makes background disk I/O yield to commits.
//
// The work is done in small steps, so a commit never waits behind more than one. While there are
// commits, each step is followed by a pause in proportion to its duration. A busy disk makes steps
// slow, so the pauses adapt to the disk without a configured rate.
package iopace

import (
	"io"
	"time"
)

const (
	// StepBytes is about how much a step should read or write.
	StepBytes = 1 << 20
	// pauseFactor leaves the background a third of the time.
	pauseFactor = 2
	// maxPause keeps one stalled step from stopping the work for long.
	maxPause = 250 * time.Millisecond
)

// Pacer belongs to one goroutine.
type Pacer struct {
	commits func() uint64
	quit    <-chan struct{}
	seen    uint64    // commits at the end of the previous step
	began   time.Time // of the current step
}

// New begins the first step. commits returns a value that changes with each commit. Closing quit
// ends all pauses.
func New(commits func() uint64, quit <-chan struct{}) *Pacer {
	return &Pacer{commits: commits, quit: quit, seen: commits(), began: time.Now()}
}

// Yield ends a step. It pauses if there has been a commit since the previous call.
func (p *Pacer) Yield() {
	if commits := p.commits(); commits != p.seen {
		p.seen = commits
		select {
		case <-time.After(min(pauseFactor*time.Since(p.began), maxPause)):
		case <-p.quit:
		}
	}
	p.began = time.Now()
}

// Writer returns a writer for data that the caller reads from disk. It yields after each StepBytes.
// The time that w takes does not count, so a slow receiver causes no pauses.
func (p *Pacer) Writer(w io.Writer) io.Writer { return &pacedWriter{pacer: p, w: w} }

type pacedWriter struct {
	pacer *Pacer
	w     io.Writer
	bytes int // in the current step
}

func (w *pacedWriter) Write(b []byte) (int, error) {
	before := time.Now()
	n, err := w.w.Write(b)
	w.pacer.began = w.pacer.began.Add(time.Since(before))
	w.bytes += n
	if w.bytes >= StepBytes {
		w.bytes = 0
		w.pacer.Yield()
	}
	return n, err
}
