//go:build linux

package main

import (
	"context"
	"errors"

	"github.com/firemq/firemq/bench"
)

// beside calls foreground during the measured time of a background load, and returns the report of
// that load. The background ends when foreground calls stop or returns.
func beside(ctx context.Context, o bench.Options, foreground func(stop func()) error) (*bench.Report, error) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	started := make(chan struct{})
	begin := o.OnBegin
	o.OnBegin = func() {
		if begin != nil {
			begin()
		}
		close(started)
	}
	o.Duration += patience
	var report *bench.Report
	result := make(chan error, 1)
	go func() {
		var err error
		report, err = bench.Run(ctx, o)
		if err == nil {
			err = report.Err()
		}
		result <- err
	}()
	select {
	case err := <-result:
		return report, err
	case <-started:
	}
	err := foreground(stop)
	stop()
	err = errors.Join(err, <-result)
	return report, err
}

// rpcBesidePaced counts only the calls, but the CPU time of both.
func rpcBesidePaced(ctx context.Context, t *turn) error {
	paced := bench.Options{URL: "amqp://" + t.broker.address(amqpPort), Consumers: 1, Persistent: true, Rate: 5000}
	_, err := beside(ctx, paced, func(func()) error {
		return generate(amqpPort, bench.Options{RPC: true, Window: 1})(ctx, t)
	})
	return err
}

// besideBulk reports the rate of the bulk publishers, and the confirm latency of the other client.
// The bulk windows hold 16 MiB in total, so the broker's own limit decides how much is queued.
func besideBulk(ctx context.Context, t *turn) error {
	bulk := bench.Options{Publishers: 4, Consumers: 4, Queues: 4, Size: 16 << 10, Window: 256, Persistent: true}
	report, err := beside(ctx, t.options(amqpPort, bulk), func(stop func()) error {
		o := t.options(amqpPort, bench.Options{Window: 1, Persistent: true})
		o.Warmup = 0
		o.OnBegin = nil
		o.OnEnd = stop
		other, err := bench.Run(ctx, o)
		if err != nil {
			return err
		}
		t.setLatency(other.ConfirmLatency)
		return other.Err()
	})
	if err != nil {
		return err
	}
	t.messages = report.ConsumeRate * report.Measured
	return nil
}
