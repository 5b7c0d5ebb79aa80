package main

import (
	"context"
	"errors"
	"io"
	"os"
	"os/signal"
	"syscall"
)

// stopGracefully runs work with a context that a signal ends. A process that died instead would
// count as a failed attempt for each prefetched message. That includes a closed terminal, and the
// end of the reader of out, as in "firemq sub jobs | head".
func stopGracefully(ctx context.Context, out io.Writer, work func(context.Context) error) error {
	ctx, stop := interruptible(ctx)
	defer stop()
	if !signal.Ignored(syscall.SIGHUP) { // as with nohup
		ctx, stop = signal.NotifyContext(ctx, syscall.SIGHUP)
		defer stop()
	}
	brokenPipe := make(chan os.Signal, 1)
	signal.Notify(brokenPipe, syscall.SIGPIPE)
	err := work(ctx)
	signal.Stop(brokenPipe)
	if errors.Is(err, errPrint) && errors.Is(err, syscall.EPIPE) {
		io.WriteString(out, "\n") // raises SIGPIPE, which ends the process quietly, as a pipeline expects
	}
	return err
}
