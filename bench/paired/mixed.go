//go:build linux

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

const (
	samplePeriod   = 5 * time.Second
	deadLettersMiB = 200      // before the load starts
	mixedVolumeMiB = 14 << 10 // of all nodes together, so that the images can fit into memory

	// The default rates before the steps. RabbitMQ's quorum queues sustain them on two cores.
	singleNodeRate = 2000
	clusterRate    = 500
)

// measureMixed runs the sustained mixed load on one broker after the other. It continues after a
// broker that fails, and returns the samples of the others.
func (s *settings) measureMixed(ctx context.Context) (mixedResults, error) {
	if err := s.prepareVolumes(); err != nil {
		return nil, err
	}
	all, err := measureRounds(ctx, s, func(name string, round int) ([]mixedSample, error) {
		samples, err := s.takeMixedTurn(ctx, name)
		for i := range samples {
			samples[i].round = round
		}
		fmt.Fprintln(s.out, samples.phases())
		return samples, err
	})
	if len(all) > 0 {
		fmt.Fprint(s.out, mixedResults(all).table())
	}
	if err != nil {
		err = fmt.Errorf("the mixed load: %w", err)
	}
	return all, err
}

// takeMixedTurn also returns the samples up to an error.
func (s *settings) takeMixedTurn(ctx context.Context, name string) (samples mixedResults, err error) {
	load := &workload{body: 4 << 10, run: func(t *backlogTrial) (err error) {
		samples, err = runMixed(t)
		return err
	}}
	size := s.scaledCount(mixedVolumeMiB)
	if strings.Contains(name, "-cluster") {
		size /= clusterSize
	}
	v := s.cloudVolumes(max(volumeMiB, size))
	_, err = s.runBacklogCase(ctx, backlogCase{workload: load, backlog: deadLettersMiB}, name, v)
	return samples, err
}

// mixedRun is the mixed load on one broker. The trial's backlog is the dead-letter queue.
type mixedRun struct {
	*backlogTrial
	fail       context.CancelCauseFunc
	schedule   schedule
	meter      *mixedMeter
	apps       []*app
	leaderPIDs []int
	began      time.Time // set before the first publish
}

func (r *mixedRun) now() time.Duration { return time.Since(r.began) }

// runMixed also returns the samples up to an error.
func runMixed(t *backlogTrial) (samples mixedResults, err error) {
	ctx, fail := context.WithCancelCause(t.ctx)
	defer fail(nil)
	rate := cmp.Or(t.rate, singleNodeRate)
	if t.broker.cluster {
		rate = cmp.Or(t.rate, clusterRate)
	}
	r := &mixedRun{backlogTrial: t, fail: fail, schedule: mixedSchedule(rate, t.scale)}
	r.meter = newMixedMeter(r.schedule)
	for i := range appCount {
		r.apps = append(r.apps, newApp(r, i))
	}
	if r.leaderPIDs, err = t.broker.leaderPIDs(); err != nil {
		return nil, err
	}
	if err := r.prepareQueues(ctx); err != nil {
		return nil, err
	}
	finished, err := r.startApps(ctx)
	if err != nil {
		return nil, err
	}
	series, phases, err := r.follow(ctx)
	if err == nil {
		err = r.verify(ctx, finished)
	}
	r.meter.mu.Lock()
	defer r.meter.mu.Unlock()
	for i := range phases { // only now, because a message can arrive after the end of its phase
		phases[i].values[mixedP99] = milliseconds(r.meter.byPhase[i].p99())
		if phases[i].name == catchUpPhase {
			phases[i].values[catchUpTime] = r.meter.catchUp.Seconds()
		}
	}
	return append(phases, series...), cmp.Or(context.Cause(ctx), err)
}

func (r *mixedRun) prepareQueues(ctx context.Context) error {
	ch, err := r.amqp091Channel(ctx, r.broker.leader)
	if err != nil {
		return err
	}
	arguments := amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": string(queueName(0))}
	if r.broker.quorum {
		arguments["x-queue-type"] = "quorum"
	}
	for _, a := range r.apps {
		for _, queue := range a.queues {
			if _, err := ch.QueueDeclare(queue, true, false, false, false, arguments); err != nil {
				return fmt.Errorf("declare %s: %w", queue, err)
			}
		}
	}
	if err := r.fill(r.size); err != nil {
		return err
	}
	return awaitWrites(ctx, r.leaderDir())
}

// startApps returns a channel in which each publisher leaves a value when it has finished.
func (r *mixedRun) startApps(ctx context.Context) (finished chan struct{}, err error) {
	untilOutage, disconnect := context.WithCancel(ctx)
	senders := make([]sendFunc, len(r.apps))
	for i, a := range r.apps {
		connected := ctx
		if a.stops {
			connected = untilOutage
		}
		senders[i], err = a.openPublisher(ctx, a)
		if err == nil {
			err = a.openConsumers(connected, a)
		}
		if err != nil {
			disconnect()
			return nil, err
		}
	}
	r.began = time.Now()
	finished = make(chan struct{}, len(r.apps))
	for i, a := range r.apps {
		r.spawn(func() error {
			defer func() { finished <- struct{}{} }()
			return a.publish(ctx, senders[i])
		})
	}
	r.spawn(func() error { return r.runOutage(ctx, disconnect) })
	return finished, nil
}

func (r *mixedRun) spawn(task func() error) {
	r.tasks.Go(func() {
		if err := task(); err != nil {
			r.fail(err)
		}
	})
}

// runOutage empties the page cache shortly before the consumers return, as a backlog that is larger
// than the memory would.
func (r *mixedRun) runOutage(ctx context.Context, disconnect func()) error {
	outage := r.schedule.outage()
	err := sleep(ctx, outage.begin-r.now())
	disconnect()
	err = cmp.Or(err, sleep(ctx, outage.end-r.scaled(samplePeriod)-r.now()))
	if err != nil {
		return err
	}
	// RabbitMQ delivers from the replica on the consumer's node, so each node must be cold.
	for node := range r.broker.nodes() {
		if err := evict(r.broker.dataDir(node)); err != nil {
			return err
		}
	}
	if err := sleep(ctx, outage.end-r.now()); err != nil {
		return err
	}
	for _, a := range r.apps {
		if a.stops {
			r.spawn(func() error { return a.openConsumers(ctx, a) })
		}
	}
	return nil
}

// follow takes samples until the end of the schedule, and summarizes each phase.
func (r *mixedRun) follow(ctx context.Context) (series, phases mixedResults, err error) {
	last, err := r.read()
	if err != nil {
		return nil, nil, err
	}
	for _, p := range r.schedule {
		first := last
		length := p.end - p.begin
		count := time.Duration(math.Ceil(float64(length) / float64(samplePeriod)))
		for i := range count {
			if err := sleep(ctx, p.begin+length*(i+1)/count-r.now()); err != nil {
				return series, phases, err
			}
			now, err := r.read()
			if err != nil {
				return series, phases, err
			}
			series = append(series, r.between(seriesRow, p.rate, last, now))
			last = now
		}
		phases = append(phases, r.between(p.name, p.rate, first, last))
	}
	return series, phases, nil
}

// verify waits until every message is confirmed and delivered, and counts the dead letters.
func (r *mixedRun) verify(ctx context.Context, finished chan struct{}) error {
	ctx, cancel := context.WithTimeout(ctx, 5*patience)
	defer cancel()
	err := r.broker.await(ctx, func() error {
		if err := expect("finished publishers", len(finished), len(r.apps)); err != nil {
			return err
		}
		unconfirmed := 0
		for _, a := range r.apps {
			unconfirmed += len(a.unconfirmed)
		}
		return errors.Join(expect("unconfirmed messages", unconfirmed, 0), expect("undelivered messages", r.meter.waiting(), 0))
	})
	if err != nil {
		return err
	}
	deadLetters := r.size
	for _, a := range r.apps {
		deadLetters += a.rejected()
	}
	err = r.await(func(*trial) error { return r.expectLength(queueName(0), deadLetters) })
	return cmp.Or(err, r.checkLeader())
}
