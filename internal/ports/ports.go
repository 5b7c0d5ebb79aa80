// Package ports finds free ports for programs that are told theirs: brokers that tests and comparisons start.
package ports

import (
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"
	"time"
)

// Ports that no system gives to clients by itself. One of those may be taken by whoever connects somewhere, between the
// look and the program's start, or while it is started again.
const first, count = 20000, 10000

// reservation is how long a program may take to start listening on its port.
const reservation = 3 * time.Minute

// reserve checks that a TCP port is free, and holds the UDP port of the same number. That keeps every process from
// choosing the port again while its program starts.
func reserve(port int) error {
	address := net.JoinHostPort("127.0.0.1", strconv.Itoa(port))
	lock, err := net.ListenPacket("udp", address)
	if err != nil {
		return err
	}
	l, err := net.Listen("tcp", address)
	if err != nil {
		lock.Close()
		return err
	}
	time.AfterFunc(reservation, func() { lock.Close() })
	return l.Close()
}

// Free gives n ports of the loopback address that were free a moment ago, all different.
func Free(n int) (list []int, err error) {
	for range 100 * n {
		port := first + rand.IntN(count)
		if err = reserve(port); err != nil {
			continue
		}
		if list = append(list, port); len(list) == n {
			return list, nil
		}
	}
	return nil, fmt.Errorf("find a free port: %w", err)
}
