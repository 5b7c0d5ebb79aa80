package loop

import (
	"time"

	"github.com/firemq/firemq/internal/drain"
	"github.com/firemq/firemq/internal/private"
)

// This file has the operations that only other packages of FireMQ may use; see package private.

type has[T any, V private.View[T]] = private.Has[T, V]

type serverView struct{ It *Server }

var _ has[Server, serverView] = Server{}.has

func (v serverView) Busy() time.Duration { return v.It.busy() }

type connView struct{ It *Conn }

var _ has[Conn, connView] = Conn{}.has

var _ drain.Transport = connView{}

func (v connView) KeepInput(s drain.Session) drain.Input { return v.It.keepInput(s) }
