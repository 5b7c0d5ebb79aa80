// Package ports finds free ports for programs that are told theirs: brokers that tests and comparisons start.
package ports

import (
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"runtime"
	"strconv"
	"sync"
	"syscall"
)

// Ports that no system gives to clients by itself. One of those may be taken by whoever connects somewhere, between the
// look and the program's start, or while it is started again.
const first, count = 20000, 5000

// Free gives n ports of the loopback address that were free a moment ago, all different.
func Free(n int) (list []int, err error) {
	list, release, err := Reserve(n)
	release()
	return list, err
}

// Reserve is Free, and keeps Free and Reserve of every process from returning the same ports until
// release is called. A port is otherwise unprotected while its program starts or restarts. The
// reservation is the UDP port of the same number. release is never nil.
func Reserve(n int) (list []int, release func(), err error) {
	var held []io.Closer
	release = func() {
		for _, c := range held {
			c.Close()
		}
	}
	for range 100 * n {
		port, e := candidate()
		if e != nil {
			return nil, release, fmt.Errorf("find a free port: %w", e)
		}
		reservation, e := reserve(port)
		if e != nil {
			err = e
			continue
		}
		held = append(held, reservation)
		list = append(list, port)
		if len(list) == n {
			return list, release, nil
		}
	}
	return nil, release, fmt.Errorf("find a free port: %w", err)
}

func reserve(port int) (io.Closer, error) {
	address := net.JoinHostPort("127.0.0.1", strconv.Itoa(port))
	reservation, err := net.ListenPacket("udp", address)
	if err != nil {
		return nil, err
	}
	if err := probe(address); err != nil {
		reservation.Close()
		return nil, err
	}
	return reservation, nil
}

// probe reports whether a program can listen on a TCP address.
func probe(address string) error {
	// A child that is forked meanwhile would keep the listener open until its exec. On some other
	// systems, package net takes this lock itself.
	if runtime.GOOS == "linux" {
		finishPidfdCheck()
		syscall.ForkLock.RLock()
		defer syscall.ForkLock.RUnlock()
	}
	l, err := net.Listen("tcp", address)
	if err != nil {
		return err
	}
	return l.Close()
}

// finishPidfdCheck lets package os test for pidfd support now. It does that at its first use of a
// process, with a child that it forks without ForkLock.
var finishPidfdCheck = sync.OnceFunc(func() {
	if self, err := os.FindProcess(os.Getpid()); err == nil {
		_ = self.Release() // cannot fail on Linux
	}
})

// candidate returns the next port to try.
var candidate = func() (int, error) { return first + rand.IntN(count), nil }
