//go:build linux

package main

import (
	"errors"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/firemq/firemq/bench"
)

// mixedMeter counts the messages of all applications. Latencies omit the applications that stop,
// whose messages wait for the end of the outage on any broker.
type mixedMeter struct {
	resumed time.Duration // the end of the outage

	mu                   sync.Mutex // guards the rest
	published, delivered int
	recent               latencies     // of the deliveries since the last sample
	byPhase              []latencies   // by the phase in which a message was due
	catchUp              time.Duration // from resumed to the last delivery of an older message
}

func newMixedMeter(s schedule) *mixedMeter {
	m := &mixedMeter{resumed: s.outage().end, recent: newLatencies()}
	for range s {
		m.byPhase = append(m.byPhase, newLatencies())
	}
	return m
}

func (m *mixedMeter) countPublish() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.published++
}

func (m *mixedMeter) countDelivery(s stamp, now time.Duration, stops bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.delivered++
	if !stops {
		m.recent.record(now-s.due, 0)
		m.byPhase[s.phase].record(now-s.due, 0)
	} else if s.due < m.resumed {
		m.catchUp = max(m.catchUp, now-m.resumed)
	}
}

func (m *mixedMeter) waiting() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.published - m.delivered
}

// mixedReading has the counters and gauges of a run at one time.
type mixedReading struct {
	at                   time.Duration
	published, delivered int
	p99                  time.Duration // since the previous reading
	cpu                  time.Duration // of all nodes
	memory, disk         int64         // bytes of the leader
	device               deviceBytes
}

func (r *mixedRun) read() (mixedReading, error) {
	m := r.meter
	m.mu.Lock()
	now := mixedReading{at: r.now(), published: m.published, delivered: m.delivered, p99: m.recent.p99()}
	m.recent.histogram.Reset()
	m.mu.Unlock()

	all, allErr := bench.ReadProcesses(r.broker.pids)
	leader, leaderErr := bench.ReadProcesses(r.leaderPIDs)
	device, deviceErr := readDeviceCounters(r.leaderDir())
	var volume unix.Statfs_t
	volumeErr := unix.Statfs(r.leaderDir(), &volume)
	now.cpu = all.CPU
	now.memory = leader.Anonymous
	now.disk = int64(volume.Blocks-volume.Bfree) * int64(volume.Frsize)
	now.device = device
	return now, errors.Join(allErr, leaderErr, deviceErr, volumeErr)
}

// between returns the rates from one reading to another, and the gauges of the later one.
func (r *mixedRun) between(name string, offered float64, from, to mixedReading) mixedSample {
	seconds := (to.at - from.at).Seconds()
	second := int(to.at.Round(time.Second).Seconds())
	return mixedSample{name: name, broker: r.broker.name, second: second, values: [gauges]float64{
		offeredRate:   offered,
		deliveredRate: float64(to.delivered-from.delivered) / seconds,
		mixedP99:      milliseconds(to.p99),
		waiting:       float64(to.published - to.delivered),
		busyCores:     (to.cpu - from.cpu).Seconds() / seconds,
		mixedMemory:   mebibytes(to.memory),
		diskUse:       mebibytes(to.disk),
		diskTraffic:   mebibytes(to.device.read+to.device.written-from.device.read-from.device.written) / seconds,
	}}
}
