package broker

import (
	"github.com/firemq/firemq/broker/internal/forecast"
	"github.com/firemq/firemq/broker/internal/streams"
	"github.com/firemq/firemq/broker/internal/transfer"
)

// TransferGuard selects when a transfer without AllowDrops stops.
type TransferGuard uint8

const (
	// GuardLosses stops before a destination loses a message. A forwarded dead letter is not lost.
	GuardLosses TransferGuard = iota
	// GuardLimits stops at every length limit and at a TTL of 0.
	GuardLimits
	// GuardOff makes AllowDrops the default.
	GuardOff
)

// guardsClients reports whether imports have the guard by default. Closes also need Rules.guardClosing.
func (b *Broker) guardsClients() bool {
	return b.opt.TransferGuard != GuardOff && !b.opt.GuardOnlyTransfers
}

// guardMode returns the mode of a request with Transfer.AllowDrops and Transfer.ForbidDrops.
func (b *Broker) guardMode(allowDrops, forbidDrops bool) transfer.Mode {
	switch {
	case allowDrops, b.opt.TransferGuard == GuardOff && !forbidDrops:
		return transfer.AllowDrops
	case b.opt.TransferGuard == GuardLimits:
		return transfer.StopAtLimit
	}
	return transfer.StopAtLoss
}

func (q *Queue) isLimitedStream() bool { return q.IsStream() && q.stream.Settings().SizeLimit() >= 0 }

// StreamLog implements transfer.Queue.
func (q forecastSource) StreamLog() (transfer.Log, int64) {
	return q.stream.Log, q.stream.Settings().SizeLimit()
}

func newStreamRoom(q *Queue, s *streams.Settings) forecast.StreamRoom {
	return transfer.NewStreamRoom(q.stream.Log, s.SizeLimit())
}
