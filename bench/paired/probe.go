//go:build linux

package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"time"

	"github.com/firemq/firemq/frames/amqp"
)

// probeInterval is the pause between two round trips, and therefore the resolution of a stall.
const probeInterval = time.Millisecond

// roundTrips are the times that the probe reports.
type roundTrips struct{ longest, p99 time.Duration }

// probeDuring returns the longest round trip of another client while run runs. That client stops
// before verify, whose requests could stall it too.
func (t *trial) probeDuring(run func() error, verify step) (time.Duration, error) {
	trips, err := t.withProbe(run)
	if err != nil {
		return 0, err
	}
	return trips.longest, t.await(verify)
}

// withProbe runs the probe as a separate process, so that the goroutines and the garbage collector
// of this one cannot delay it.
func (t *trial) withProbe(run func() error) (trips roundTrips, err error) {
	self, err := os.Executable()
	if err != nil {
		return trips, err
	}
	cmd := exec.CommandContext(t.ctx, self, "-probe", t.broker.address(amqpPort))
	cmd.Stderr = os.Stderr
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	if err := errors.Join(inErr, outErr); err != nil {
		return trips, err
	}
	if err := cmd.Start(); err != nil {
		return trips, err
	}
	lines := bufio.NewReader(out)
	if _, err = lines.ReadString('\n'); err == nil {
		err = run()
	}
	in.Close()
	_, scanErr := fmt.Fscan(lines, &trips.longest, &trips.p99)
	if probeErr := errors.Join(scanErr, cmd.Wait()); probeErr != nil {
		err = errors.Join(err, fmt.Errorf("probe: %w", probeErr))
	}
	return trips, err
}

// probe publishes transient messages to its own queue, one at a time. It prints a line when it has
// started, and its longest round trip and its p99 in ns when in ends.
func probe(address string, in io.Reader, out io.Writer) error {
	socket, err := net.Dial("tcp", address)
	if err != nil {
		return err
	}
	defer socket.Close()
	c, err := loginAMQP(socket, "guest", "/", 0)
	if err != nil {
		return err
	}
	queue := fmt.Appendf(nil, "probe-%d", os.Getpid())
	c.add(&amqp.QueueDeclare{Queue: queue, Exclusive: true, NoWait: true})
	c.add(&amqp.BasicConsume{Queue: queue, NoAck: true})
	if err := c.call(amqp.IDBasicConsumeOk); err != nil {
		return err
	}
	stop := make(chan struct{})
	go func() {
		io.Copy(io.Discard, in)
		close(stop)
	}()
	times := newLatencies()
	fmt.Fprintln(out, "started")
	var longest time.Duration
	for {
		began := time.Now()
		c.addPublish(queue, transientProperties)
		if err := c.call(amqp.IDBasicDeliver); err != nil {
			return err
		}
		took := time.Since(began)
		longest = max(longest, took)
		times.record(took, probeInterval)
		select {
		case <-stop:
			_, err := fmt.Fprintln(out, int64(longest), int64(times.p99()))
			return err
		case <-time.After(probeInterval):
		}
	}
}
