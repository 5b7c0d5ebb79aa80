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
	trips, err := t.withProbe(nil, run)
	if err != nil {
		return 0, err
	}
	return trips.longest, t.await(verify)
}

// withProbe runs the probe as a separate process, so that the goroutines and the garbage collector
// of this one cannot delay it. It sends persistent messages if it is given a durable queue.
func (t *trial) withProbe(durableQueue []byte, run func() error) (trips roundTrips, err error) {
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
	fmt.Fprintf(in, "%s\n", durableQueue) // Wait reports a probe that has exited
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

// probe publishes and consumes one message at a time. The first line of in names a durable queue
// for persistent messages, or is empty for transient ones. The probe prints a line when it has
// started, and its longest round trip and its p99 in ns when in ends.
func probe(address string, in io.Reader, out io.Writer) error {
	queue, _, err := bufio.NewReader(in).ReadLine()
	if err != nil {
		return err
	}
	socket, err := net.Dial("tcp", address)
	if err != nil {
		return err
	}
	defer socket.Close()
	c, err := loginAMQP(socket, "guest", "/", 0)
	if err != nil {
		return err
	}
	properties, response := transientProperties, amqp.IDBasicDeliver
	if len(queue) == 0 {
		queue = fmt.Appendf(nil, "probe-%d", os.Getpid())
		c.add(&amqp.QueueDeclare{Queue: queue, Exclusive: true, NoWait: true})
	} else {
		// The confirm ends the round trip, because a broker may deliver a message before storing it.
		properties, response = persistentProperties, amqp.IDBasicAck
		c.add(&amqp.ConfirmSelect{NoWait: true})
	}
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
		c.addPublish(queue, properties)
		if err := c.call(response); err != nil {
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
