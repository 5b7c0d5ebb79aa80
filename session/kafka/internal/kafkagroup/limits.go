package kafkagroup

import (
	"cmp"
	"time"
)

// Limits are the coordinator's settings. Zero values select Kafka's defaults.
type Limits struct {
	MaxTransactionTimeout time.Duration
	TransactionalIDExpiry time.Duration
	OffsetExpiry          time.Duration // of a group without members

	MinSessionTimeout, MaxSessionTimeout time.Duration

	// With the consumer protocol, the broker chooses these. GroupSettings replace them.
	SessionTimeout, HeartbeatInterval time.Duration

	// Memory is the estimated bytes that a vhost's groups may take. Its transactional IDs may take as
	// much again, so that they cannot displace offsets.
	Memory int
}

const (
	// retention is the default for both expiry times.
	retention = 7 * 24 * time.Hour

	maxGroupMemory = 32 << 20 // bytes of one group or transaction
	objectMemory   = 256      // of a group, a member or an offset, without its strings
)

// WithDefaults replaces the zero values.
func (l Limits) WithDefaults() Limits {
	return Limits{
		MaxTransactionTimeout: cmp.Or(l.MaxTransactionTimeout, 15*time.Minute),
		TransactionalIDExpiry: cmp.Or(l.TransactionalIDExpiry, retention),
		OffsetExpiry:          cmp.Or(l.OffsetExpiry, retention),
		MinSessionTimeout:     cmp.Or(l.MinSessionTimeout, 6*time.Second),
		MaxSessionTimeout:     cmp.Or(l.MaxSessionTimeout, 30*time.Minute),
		SessionTimeout:        cmp.Or(l.SessionTimeout, 45*time.Second),
		HeartbeatInterval:     cmp.Or(l.HeartbeatInterval, 5*time.Second),
		Memory:                cmp.Or(l.Memory, 256<<20),
	}
}

// Limits returns the settings in effect.
func (h *Hub) Limits() Limits { return h.limits }

func (l *Limits) sweepInterval() time.Duration {
	return min(10*time.Minute, l.TransactionalIDExpiry/2, l.OffsetExpiry/2)
}
