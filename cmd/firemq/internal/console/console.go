// Package console has the terminal conventions that all commands share.
package console

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"time"
	"unicode"

	"golang.org/x/term"
)

// Printable keeps users' text, such as a queue's name, from controlling the terminal.
func Printable(s string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return '?'
		}
		return r
	}, s)
}

// OneLine joins the lines of an error.
func OneLine(err error) string {
	return strings.Join(strings.FieldsFunc(err.Error(), func(r rune) bool { return r == '\n' || r == '\r' }), "; ")
}

// Interruptible lets a command clean up after the first Ctrl-C or SIGTERM. A second one ends the process.
func Interruptible(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop)
	return ctx, stop
}

// IsTerminal reports whether a person sees what is written to, or types what is read from, f.
func IsTerminal(f any) bool {
	file, ok := f.(*os.File)
	return ok && term.IsTerminal(int(file.Fd()))
}

// Count returns a number with its noun, such as "2 queues".
func Count(n int, what string) string {
	if n == 1 {
		return "1 " + what
	}
	return strconv.Itoa(n) + " " + what + "s"
}

// ByteSize uses MiB from 1 MiB on.
func ByteSize(n int64) string {
	if n < 1<<20 {
		return Count(int(n), "byte")
	}
	return fmt.Sprintf("%d MiB", n>>20)
}

// PointTime keeps the milliseconds, without which --at would select the point before.
func PointTime(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05.000Z") }

// ShortDuration returns "24h" and not "24h0m0s".
func ShortDuration(seconds float64) string {
	d := time.Duration(seconds * float64(time.Second)).Round(time.Millisecond)
	return strings.NewReplacer("h0m0s", "h", "m0s", "m").Replace(d.String())
}
