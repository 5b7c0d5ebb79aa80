//go:build !linux

package cluster

import "net"

// tryWrite leaves all bytes to the connection's writer on this platform.
func tryWrite(uintptr, []byte) int { return 0 }

// withNaps changes nothing on this platform, which has no spare Ps.
func withNaps(socket net.Conn) net.Conn { return socket }

func allowNaps(net.Conn) {}
