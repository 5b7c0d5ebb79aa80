package stats

import "github.com/firemq/firemq/internal/private"

// This file has the operations that only other packages of FireMQ may use; see package private.

type has[T any, V private.View[T]] = private.Has[T, V]

type countsView struct{ It *QueueCounts }

var _ has[QueueCounts, countsView] = QueueCounts{}.has

func (v countsView) Groups() *GroupCounts { return &v.It.groups }
