//go:build !linux

package cluster

import "net"

// This platform has no spare Ps, so all input and output goes through the poller.

func tryWrite(uintptr, []byte) int { return 0 }

func withNaps(socket net.Conn) net.Conn { return socket }

func allowNaps(net.Conn) {}
