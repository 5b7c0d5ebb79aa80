//go:build linux

package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/firemq/firemq/bench"
)

const (
	// trafficPeriod grows with -scale, because a larger backlog is compacted less often.
	trafficPeriod   = 10 * time.Second
	trickleInterval = 50 // messages for each one that stays
)

// workload is the procedure that cases vary.
type workload struct {
	run       func(*backlogTrial) error
	body      int // bytes
	published []figure
}

var (
	writeFigures = []figure{byteRate, writtenPerByte, loadP99, otherP99, otherPersistentP99, peakMemory}

	coldDrain      = &workload{drainCold, 1 << 10, []figure{messageRate, readPerByte, otherP99, peakMemory}}
	steadyTraffic  = &workload{consumeAtOnce, 4 << 10, writeFigures}
	largeTraffic   = &workload{consumeAtOnce, 16 << 10, writeFigures}
	growingQueue   = &workload{growQueue, 4 << 10, writeFigures}
	trickleTraffic = &workload{trickle, 4 << 10, writeFigures}
	fullDisk       = &workload{fillDisk, 4 << 10, []figure{fullPercent, peakMemory}}
)

func drainCold(t *backlogTrial) error {
	if err := t.fill(t.size); err != nil {
		return err
	}
	var pause time.Duration
	if t.settled {
		pause += t.quiet
	}
	if t.delays {
		pause += t.scaled(maxMessageDelay)
	}
	if err := sleep(t.ctx, pause); err != nil {
		return err
	}
	c, err := t.open()
	for _, dir := range t.broker.dataDirs {
		err = errors.Join(err, evict(dir))
	}
	if err != nil {
		return err
	}
	count := t.size / t.queues
	if t.fanout {
		count = t.size
	}
	queue := queueName(t.queues / 2)
	if err := t.measure(func() (traffic, error) { return traffic{messages: count}, c.consume(queue, count) }); err != nil {
		return err
	}
	return t.expectDrained(c, queue)
}

func consumeAtOnce(t *backlogTrial) error {
	if err := t.fill(t.size); err != nil {
		return err
	}
	if err := awaitWrites(t.ctx, t.leaderDir()); err != nil {
		return err
	}
	period := max(time.Second, time.Duration(float64(trafficPeriod)*t.scale))
	return t.generate(bench.Options{Consumers: 1, Duration: period})
}

// growQueue has a time limit, because the generator would wait forever during an alarm.
func growQueue(t *backlogTrial) error {
	return t.generate(bench.Options{Count: uint64(t.size), Duration: time.Duration(float64(patience) * max(1, t.scale))})
}

// generate measures the generator of firemq bench. Without consumers, the p99 is that of confirms.
func (t *backlogTrial) generate(o bench.Options) error {
	o.URL = "amqp://" + t.broker.address(amqpPort)
	o.QueueName = string(trafficQueue)
	o.Predeclared = true
	o.Persistent = true
	o.Size = t.body
	o.Window = inFlight
	o.Prefetch = inFlight
	o.Patience = stallTimeout
	return t.measure(func() (traffic, error) {
		r, err := bench.Run(t.ctx, o)
		if err != nil {
			return traffic{}, err
		}
		if o.Count > 0 {
			err = expect("confirmed messages", int(r.Confirmed), int(o.Count))
		}
		p99 := time.Duration(cmp.Or(r.Latency.P99, r.ConfirmLatency.P99) * float64(time.Microsecond))
		return traffic{int(r.Confirmed), cmp.Or(r.ConsumeRate, r.ConfirmRate), p99}, cmp.Or(r.Err(), err)
	})
}

func trickle(t *backlogTrial) error {
	total := t.size * trickleInterval
	err := t.measure(func() (traffic, error) {
		return t.pass(total, total-t.size, func(i int) []byte {
			if i%trickleInterval == 0 {
				return queueName(0)
			}
			return trafficQueue
		})
	})
	if err != nil {
		return err
	}
	return t.expectLength(queueName(0), t.size)
}

// fillDisk raises the share of the file system that idle bodies take. The step at which the broker
// stops is the result, and not a failure. The probe does not run, because an alarm blocks it too.
func fillDisk(t *backlogTrial) error {
	var stat unix.Statfs_t
	if err := unix.Statfs(t.leaderDir(), &stat); err != nil {
		return err
	}
	capacity := int(int64(stat.Blocks) * int64(stat.Frsize) / int64(t.body)) // messages
	stored := 0
	for _, percent := range []int{25, 50, 80, 85, 90} {
		target := capacity * percent / 100
		count := (capacity - target) * 3 / 2 // more than can be free, so the broker must reclaim space
		err := t.fill(target - stored)
		if err == nil {
			_, err = t.pass(count, count, func(int) []byte { return trafficQueue })
		}
		if errors.Is(err, os.ErrDeadlineExceeded) {
			err = fmt.Errorf("no progress for %v", stallTimeout)
		}
		if err != nil {
			t.sample.note = fmt.Sprintf("stopped at %d%%: %v", percent, err)
			return nil
		}
		if err := t.expectLength(queueName(0), target); err != nil {
			return err
		}
		stored = target
		t.sample.values[fullPercent] = float64(percent)
	}
	return nil
}
