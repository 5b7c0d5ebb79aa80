//go:build linux

package main

import (
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/firemq/firemq/bench"
)

// backlogTrial is one case on one broker. Its size is the number of messages in the backlog.
type backlogTrial struct {
	*trial
	backlogCase
	sample backlogSample
}

// traffic is the result of a measured load.
type traffic struct {
	messages  int
	perSecond float64 // 0 if the whole time of the load counts
	p99       time.Duration
}

func newBacklogTrial(ctx context.Context, s *settings, b *broker, c backlogCase) *backlogTrial {
	c.queues = max(1, c.queues)
	messages := 0
	if c.backlog > 0 {
		messages = c.queues * s.scaledCount(c.backlog*mebibyte/c.body/c.queues)
	}
	sample := backlogSample{name: c.name, broker: b.name, backlog: int(math.Round(float64(c.backlog) * s.scale))}
	return &backlogTrial{newTrial(ctx, s, b, messages), c, sample}
}

func (t *backlogTrial) leaderDir() string { return t.broker.dataDir(t.broker.leader) }

// execute runs the workload and closes the trial. The peak memory includes the filling of queues.
func (t *backlogTrial) execute() error {
	defer t.close()
	pids, err := t.broker.leaderPIDs()
	if err != nil {
		return err
	}
	t.tasks.Go(func() {
		peak := &t.sample.values[peakMemory] // owned by this goroutine until the trial is closed
		for sleep(t.ctx, 50*time.Millisecond) == nil {
			usage, _ := bench.ReadProcesses(pids) // the clients report a broker that has exited
			*peak = max(*peak, mebibytes(usage.Anonymous))
		}
	})
	if err := t.declareQueues(); err != nil {
		return err
	}
	if err := awaitWrites(t.ctx, t.leaderDir()); err != nil {
		return err
	}
	return t.run(t)
}

// measure runs a load beside the probes, between two readings of the leader's device.
func (t *backlogTrial) measure(load func() (traffic, error)) error {
	from, err := readDevice(t.leaderDir())
	if err != nil {
		return err
	}
	var result traffic
	err = t.withProbes(func() (err error) {
		began := time.Now()
		if result, err = load(); result.perSecond == 0 {
			result.perSecond = float64(result.messages) / time.Since(began).Seconds()
		}
		return err
	})
	if err != nil {
		return err
	}
	to, err := readDevice(t.leaderDir())
	if err != nil {
		return err
	}
	bytes := float64(result.messages) * float64(t.body)
	v := &t.sample.values
	v[messageRate] = result.perSecond
	v[byteRate] = result.perSecond * float64(t.body) / mebibyte
	v[loadP99] = milliseconds(result.p99)
	v[readPerByte] = quotient(float64(to.read-from.read), bytes)
	v[writtenPerByte] = quotient(float64(to.written-from.written), bytes)
	if t.broker.cluster && t.userDir != "" {
		t.sample.note = "the bytes of all nodes, which share the device"
	}
	return t.checkLeader()
}

// withProbes records the p99 of the other clients. A cold drain has no persistent probe, whose
// fsyncs would take a large share of the volume's requests.
func (t *backlogTrial) withProbes(run func() error) error {
	trips, err := t.withProbe(nil, func() error {
		if !slices.Contains(t.published, otherPersistentP99) {
			return run()
		}
		trips, err := t.withProbe(probeQueue, run)
		t.sample.values[otherPersistentP99] = milliseconds(trips.p99)
		return err
	})
	t.sample.values[otherP99] = milliseconds(trips.p99)
	return err
}

func (t *backlogTrial) checkLeader() error {
	if !t.broker.cluster || !t.isFireMQ(t.broker.name) {
		return nil
	}
	measured := t.broker.leader
	if err := t.broker.findLeader(t.ctx); err != nil || t.broker.leader == measured {
		return err
	}
	return errors.New("the leader changed, so the figures are those of a follower")
}
