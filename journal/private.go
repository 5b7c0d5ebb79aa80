package journal

import (
	"github.com/firemq/firemq/internal/private"
	"github.com/firemq/firemq/internal/procs"
)

// This file has the operations that only other packages of FireMQ may use; see package private.

type has[T any, V private.View[T]] = private.Has[T, V]

type journalView struct{ It *Journal }

var _ has[Journal, journalView] = Journal{}.has

func (v journalView) UnlockAndFillLate(f *Fill) procs.Wakeup { return v.It.unlockAndFillLate(f) }
