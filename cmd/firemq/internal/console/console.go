// Package console has the terminal conventions that all commands share.
package console

import (
	"context"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"unicode"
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
