//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/firemq/firemq/bench"
	"github.com/firemq/firemq/internal/benchstats"
)

const (
	// idlePeriod covers one run of each periodic task of the broker.
	idlePeriod = 5 * time.Second
	// repeatBudget is the time per requested repetition. A slower measurement gets fewer.
	repeatBudget = time.Second
	// floorPeriod is about as long as the probe runs beside a fast operation.
	floorPeriod = 120 * time.Millisecond
)

// trial is one fixture of one size on one broker.
type trial struct {
	*settings
	ctx    context.Context
	cancel context.CancelFunc // also closes every connection of the trial
	tasks  sync.WaitGroup
	broker *broker
	size   int
	serial int // makes the names of a repetition unique

	// Steps pass their connections on in these fields.
	amqp        *amqpConn
	mqtt        *mqttConn
	connections []*amqpConn
	kafka       kafkaConn
	producers   []kafkaConn
}

// cost is the result of an operation.
type cost struct {
	cpu    float64 // ms of the broker, or ms per second while idle
	stall  float64 // ms of the probe's longest round trip
	floor  float64 // the same without the operation
	memory float64 // resident MiB after the operation
}

func newTrial(ctx context.Context, s *settings, b *broker, size int) *trial {
	t := &trial{settings: s, broker: b, size: size}
	t.ctx, t.cancel = context.WithCancel(ctx)
	return t
}

func (t *trial) close() {
	t.cancel()
	t.tasks.Wait()
}

// unique returns a name that the trial has not used.
func (t *trial) unique(prefix string) string {
	t.serial++
	return fmt.Sprint(prefix, t.serial)
}

// dial connects to the broker until the end of the trial.
func (t *trial) dial(d net.Dialer, p port) (net.Conn, error) {
	return t.dialAddress(d, t.broker.address(p))
}

func (t *trial) dialAddress(d net.Dialer, address string) (net.Conn, error) {
	d.KeepAlive = -1
	c, err := d.DialContext(t.ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(t.ctx, func() { c.Close() })
	// Sockets in TIME_WAIT would use up the local ports.
	return c, c.(*net.TCPConn).SetLinger(0)
}

func nothing(*trial) error { return nil }

// request measures a step that changes nothing and checks its own response.
func request(run step) func(*trial) (cost, error) { return change(nothing, run, nothing) }

// change measures run, and neither prepare nor verify. The CPU time and the stall come from
// separate repetitions, because the probe costs CPU time too.
func change(prepare, run, verify step) func(*trial) (cost, error) {
	return func(t *trial) (c cost, err error) {
		prepared := func(measure func() (time.Duration, error)) (float64, error) {
			return t.repeat(func() (time.Duration, error) {
				if err := prepare(t); err != nil {
					return 0, fmt.Errorf("prepare: %w", err)
				}
				if _, err := t.settle(); err != nil {
					return 0, err
				}
				return measure()
			})
		}
		complete := func() (time.Duration, error) {
			usage, err := t.complete(run, verify)
			c.memory = max(c.memory, mebibytes(usage.RSS))
			return usage.CPU, err
		}
		if c.cpu, err = prepared(complete); err != nil {
			return c, err
		}
		c.stall, err = prepared(func() (time.Duration, error) {
			return t.probeDuring(func() error {
				_, err := t.complete(run, nothing)
				return err
			}, verify)
		})
		return c, err
	}
}

// idle measures a period in which no client sends a request. The CPU time is measured after the probe,
// and once verify succeeds, so that it omits the work that follows a set-up.
func idle(period time.Duration, verify step) func(*trial) (cost, error) {
	return func(t *trial) (cost, error) {
		stall, err := t.probeDuring(func() error { return sleep(t.ctx, t.scaled(idlePeriod)) }, nothing)
		if err != nil {
			return cost{}, err
		}
		if err := t.await(verify); err != nil {
			return cost{}, err
		}
		from, err := t.settle()
		if err != nil {
			return cost{}, err
		}
		err = sleep(t.ctx, t.scaled(period))
		to, readErr := t.broker.read()
		if err := errors.Join(err, readErr); err != nil {
			return cost{}, err
		}
		perSecond := milliseconds(to.usage.CPU-from.usage.CPU) / to.at.Sub(from.at).Seconds()
		return cost{cpu: perSecond, stall: milliseconds(stall), memory: mebibytes(to.usage.RSS)}, t.await(verify)
	}
}

func (t *trial) noiseFloor() (float64, error) {
	if _, err := t.settle(); err != nil {
		return 0, err
	}
	return t.repeat(func() (time.Duration, error) {
		return t.probeDuring(func() error { return sleep(t.ctx, t.scaled(floorPeriod)) }, nothing)
	})
}

// repeat returns the median of a measurement, in ms.
func (t *trial) repeat(measure func() (time.Duration, error)) (float64, error) {
	var results []float64
	began := time.Now()
	for len(results) == 0 || len(results) < t.repeats && time.Since(began) < time.Duration(t.repeats)*repeatBudget {
		d, err := measure()
		if err != nil {
			return 0, err
		}
		results = append(results, milliseconds(d))
	}
	return benchstats.Median(results), nil
}

// complete runs a step and waits for the work that it causes. It returns the CPU time of both, and
// the resident memory afterwards. If verify fails, the broker may only have paused that work, so
// the measurement continues and then includes the failed check.
func (t *trial) complete(run, verify step) (bench.ProcessUsage, error) {
	from, err := t.broker.read()
	if err == nil {
		err = run(t)
	}
	if err != nil {
		return from.usage, err
	}
	var to reading
	err = t.await(func(t *trial) (err error) {
		if to, err = t.settle(); err != nil {
			return err
		}
		return verify(t)
	})
	to.usage.CPU -= from.usage.CPU
	return to.usage, err
}

// await waits until a check succeeds.
func (t *trial) await(check step) error {
	ctx, cancel := context.WithTimeout(t.ctx, patience/4)
	defer cancel()
	return t.broker.await(ctx, func() error { return check(t) })
}

// settle has a shorter window only at the tiny sizes of the test.
func (t *trial) settle() (reading, error) {
	return t.broker.settle(t.ctx, min(quietWindow, t.scaled(time.Second)))
}

func (t *trial) scaled(d time.Duration) time.Duration {
	return time.Duration(float64(d) * min(1, t.scale))
}

func milliseconds(d time.Duration) float64 { return d.Seconds() * 1e3 }

func mebibytes(bytes int64) float64 { return float64(bytes) / (1 << 20) }

func expect(what string, got, want int) error {
	if got != want {
		return fmt.Errorf("%s: got %d, want %d", what, got, want)
	}
	return nil
}
