package server

import (
	"errors"
	"fmt"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/bytesize"
	"github.com/firemq/firemq/internal/flow"
)

// Suspend closes the client listeners and, if close is set, this node's client connections. A cluster
// node then also hands over leadership and is drained until Resume. Queues, messages and the HTTP
// listener stay as they are. A client that is logging in at that moment may stay. Any goroutine.
func (s *Server) Suspend(close bool) {
	if !s.control.TryLock() {
		return // it stops, or another does just that
	}
	defer s.control.Unlock()
	if !s.suspended.Swap(true) {
		s.loop.Unlisten()
		s.log.Info("client listeners suspended by an administrator")
	}
	switch {
	case close && s.member != nil:
		s.member.drain()
	case close:
		s.Broker().CloseConnections(broker.ErrShutdown, func(*broker.ConnInfo, string) bool { return true })
	}
}

// Suspended says that clients are not taken now. Any goroutine.
func (s *Server) Suspended() bool { return s.suspended.Load() }

// Resume opens the listeners again that Suspend has closed, at their addresses. Any goroutine.
func (s *Server) Resume() error {
	if !s.control.TryLock() {
		return errors.New("another listener change is in progress; retry")
	}
	defer s.control.Unlock()
	if !s.suspended.Load() {
		return nil
	}
	for i := range s.listeners {
		l := &s.listeners[i]
		if l.bound == nil {
			continue
		}
		if _, err := s.bind(l, l.bound.String()); err != nil {
			s.loop.Unlisten() // all or none
			return bindError(l.name, l.flag, l.bound.String(), err)
		}
	}
	s.suspended.Store(false)
	if s.member != nil {
		s.member.Revive()
	}
	s.log.Info("client listeners resumed")
	return nil
}

// Stop gives what asks whoever runs the broker to shut it down.
func (s *Server) Stop() (stop func(), err error) {
	if s.opt.OnStop == nil {
		return nil, errors.New("an embedded broker can be stopped only by its host program")
	}
	return func() {
		s.log.Info("shutdown requested by an administrator")
		s.opt.OnStop()
	}, nil
}

// SetMemoryLimit sets the resident memory from which on publishers are paused, until the next start or Reload:
// size as in the settings or, if that is "", a share of the machine's memory. A share of nothing is the least
// limit there can be, which pauses all publishers, as RabbitMQ has it. When it returns an alarm has begun or ended by it,
// as with the next two. Any goroutine.
func (s *Server) SetMemoryLimit(size string, fraction float64) error {
	bytes, err := s.sizeOrShare(size, fraction)
	if err != nil {
		return fmt.Errorf("memory: %w", err)
	}
	if size == "" {
		bytes = max(flow.BlockAll, bytes)
	}
	s.alarms.setLimits(MemoryLimit{Bytes: bytes}, s.Resources().DiskFreeLimit)
	s.applyAlarms()
	s.log.Info("memory limit changed by an administrator", "limit", s.Resources().MemoryLimit)
	return nil
}

// SetDiskFreeLimit sets the free space below which publishers are paused, likewise.
func (s *Server) SetDiskFreeLimit(size string, fraction float64) error {
	bytes, err := s.sizeOrShare(size, fraction)
	if err != nil {
		return fmt.Errorf("disk_free: %w", err)
	}
	s.alarms.setLimits(MemoryLimit{Bytes: s.Resources().MemoryLimit}, bytes)
	s.applyAlarms()
	s.log.Info("disk free limit changed by an administrator", "limit", bytes)
	return nil
}

// CheckLimit says what is wrong with a size or share for SetMemoryLimit or SetDiskFreeLimit, and sets nothing. Any goroutine.
func (s *Server) CheckLimit(size string, fraction float64) error {
	_, err := s.sizeOrShare(size, fraction)
	return err
}

// ForceAlarm raises the alarm of memory or of the disk although nothing is short, as tests of clients want it, until it
// is called again or the next start: then the limits decide. Any goroutine.
func (s *Server) ForceAlarm(which broker.Reason, on bool) {
	s.log.Info("alarm manually overridden", "memory", which&broker.PauseMemory != 0, "disk", which&broker.PauseDisk != 0, "raised", on)
	s.alarms.force(flow.Reason(which), on)
	s.applyAlarms()
}

// applyAlarms brings an administrator's change into effect. A publish that follows the command was
// not in flight, so an alarm blocks it.
func (s *Server) applyAlarms() {
	s.alarms.sample()
	s.Broker().Budget().EndGrace()
}

// sizeOrShare is a size or, if that is "", a share of the machine's memory.
func (s *Server) sizeOrShare(size string, fraction float64) (int64, error) {
	if size != "" {
		return bytesize.Parse(size)
	}
	total := s.Resources().MemoryTotal
	if total == 0 {
		return 0, errors.New("total memory is unknown: specify an absolute size")
	}
	return int64(fraction * float64(total)), nil
}
