package message

import (
	"sync/atomic"

	"github.com/firemq/firemq/internal/private"
)

// This file has the operations that only other packages of FireMQ may use; see package private.

type has[T any, V private.View[T]] = private.Has[T, V]

type messageView struct{ It *Message }

var _ has[Message, messageView] = Message{}.has

// SetEarlyPosition is SetPosition for a message that queues may deliver before its record has committed.
func (v messageView) SetEarlyPosition(pos uint64) { v.It.SetPosition(pos | earlyBit) }

// Early reports whether SetEarlyPosition has been called.
func (v messageView) Early() bool { return atomic.LoadUint64(&v.It.pos)&earlyBit != 0 }
