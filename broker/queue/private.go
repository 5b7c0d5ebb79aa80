package queue

import "github.com/firemq/firemq/internal/private"

// This file has the operations that only other packages of FireMQ may use; see package private.

type has[T any, V private.View[T]] = private.Has[T, V]

type queueView struct{ It *Queue }

var _ has[Queue, queueView] = Queue{}.has

func (v queueView) DeliverEarly(on bool) { v.It.deliverEarly(on) }
func (v queueView) Appended()            { v.It.appended() }
func (v queueView) CountBlocked() int    { return v.It.countBlocked() }
