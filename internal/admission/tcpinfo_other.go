//go:build !linux

package admission

import "net"

// backlog returns 0, because only Linux reports the length of a listen queue.
func backlog(net.Listener) int { return 0 }

func peerClosed(net.Conn) bool { return false }
