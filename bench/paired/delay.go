//go:build linux

package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/firemq/firemq/internal/benchstats"
	"github.com/firemq/firemq/internal/procgroup"
)

// The nodes of a delayed cluster listen on nodeHost, but know each other only as proxyHost. There,
// a proxy forwards the same ports. Unlike netem, it needs neither root nor a kernel module.
const (
	nodeHost  = "127.0.0.1"
	proxyHost = "127.0.0.2"

	defaultRoundTrip = time.Millisecond
	// wakeUpTime is the delay that the proxy adds in each direction without holding the data.
	wakeUpTime = 50 * time.Microsecond
	// maxHeld is the number of reads that the proxy holds per direction. It then stops reading.
	maxHeld = 256
)

// peerHost is the host at which the nodes reach each other.
func (b *broker) peerHost() string {
	if b.delayed {
		return proxyHost
	}
	return nodeHost
}

// startProxy starts the proxy of a delayed cluster on the clients' cores.
// It waits for the nodes, because RabbitMQ refuses to start if its port is in use on any address.
func (s *settings) startProxy(ctx context.Context, b *broker) error {
	if !b.delayed {
		return nil
	}
	if err := b.awaitPorts(ctx, peerPort); err != nil {
		return err
	}
	self, err := os.Executable()
	if err != nil {
		return err
	}
	ports := []string{b.port(0, peerPort), b.port(1, peerPort), b.port(2, peerPort), b.port(0, echoPort)}
	proxy := exec.Command("taskset", "--cpu-list", s.clientCores, self, "-round-trip", s.roundTrip.String(), "-delay", strings.Join(ports, ","))
	proxy.Stderr = os.Stderr
	procgroup.Isolate(proxy)
	if err := proxy.Start(); err != nil {
		return err
	}
	b.proxy = proxy
	return nil
}

func (s *settings) reportDelay(ctx context.Context, b *broker) error {
	if !b.delayed {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	delay, err := b.measureDelay(ctx)
	if err != nil {
		return err
	}
	s.delays = append(s.delays, delay)
	fmt.Fprintf(s.out, "The proxy of %s adds %s ms to a round trip.\n", b.name, number(delay, 3))
	return nil
}

// measureDelay returns the median time that the proxy adds to a round trip, in ms.
func (b *broker) measureDelay(ctx context.Context) (float64, error) {
	port := b.port(0, echoPort)
	l, err := net.Listen("tcp", net.JoinHostPort(nodeHost, port))
	if err != nil {
		return 0, err
	}
	defer l.Close()
	go accept(l, func(c net.Conn) { io.Copy(c, c) })
	var delayed float64
	direct, err := medianRoundTrip(net.JoinHostPort(nodeHost, port))
	if err != nil {
		return 0, err
	}
	err = b.await(ctx, func() (err error) {
		delayed, err = medianRoundTrip(net.JoinHostPort(proxyHost, port))
		return err
	})
	return delayed - direct, err
}

func medianRoundTrip(address string) (float64, error) {
	c, err := net.Dial("tcp", address)
	if err != nil {
		return 0, err
	}
	defer c.Close()
	c.SetDeadline(time.Now().Add(patience))
	var times []float64
	until := time.Now().Add(time.Second)
	for buffer := make([]byte, bodySize); err == nil && len(times) < 200 && time.Now().Before(until); {
		began := time.Now()
		if _, err = c.Write(buffer); err == nil {
			_, err = io.ReadFull(c, buffer)
		}
		times = append(times, milliseconds(time.Since(began)))
	}
	return benchstats.Median(times), err
}

// runProxy forwards the ports until the process is killed or a listener fails.
func runProxy(ctx context.Context, ports []string, roundTrip time.Duration) error {
	hold := roundTrip/2 - wakeUpTime
	failed := make(chan error, len(ports))
	for _, port := range ports {
		l, err := net.Listen("tcp", net.JoinHostPort(proxyHost, port))
		if err != nil {
			return err
		}
		defer l.Close()
		go func() {
			failed <- accept(l, func(c net.Conn) { relay(c, net.JoinHostPort(nodeHost, port), hold) })
		}()
	}
	select {
	case err := <-failed:
		return err
	case <-ctx.Done():
		return nil
	}
}

func accept(l net.Listener, serve func(net.Conn)) error {
	for {
		c, err := l.Accept()
		if err != nil {
			return err
		}
		go func() {
			defer c.Close()
			serve(c)
		}()
	}
}

func relay(client net.Conn, address string, hold time.Duration) {
	server, err := net.Dial("tcp", address)
	if err != nil {
		return
	}
	go forward(server, client, hold)
	forward(client, server, hold)
}

// forward copies src to dst, and then closes both. It keeps reading while it holds earlier data,
// so the delay does not limit the throughput.
func forward(dst, src net.Conn, hold time.Duration) {
	type held struct {
		data []byte
		due  time.Time
	}
	line := make(chan held, maxHeld)
	go func() {
		defer close(line)
		buffer := make([]byte, 256<<10)
		for {
			n, err := src.Read(buffer)
			if err != nil {
				return
			}
			due := time.Now().Add(hold)
			line <- held{bytes.Clone(buffer[:n]), due}
		}
	}()
	timer, err := newPreciseTimer()
	for h := range line {
		if err == nil {
			err = timer.sleepUntil(h.due)
		}
		if err == nil {
			_, err = dst.Write(h.data)
		}
		if err != nil {
			src.Close() // ends the reader, and so this loop
		}
	}
	timer.Close()
	src.Close()
	dst.Close()
}

// preciseTimer is a timerfd. Go's timers round a sleep up to a millisecond in an idle process.
type preciseTimer struct {
	*os.File
	fd int // File.Fd would make the file blocking
}

func newPreciseTimer() (preciseTimer, error) {
	fd, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC)
	if err != nil {
		return preciseTimer{}, fmt.Errorf("create a timer: %w", err)
	}
	return preciseTimer{os.NewFile(uintptr(fd), "timer"), fd}, nil
}

func (t preciseTimer) sleepUntil(due time.Time) error {
	d := time.Until(due)
	if d <= 0 {
		return nil
	}
	if err := unix.TimerfdSettime(t.fd, 0, &unix.ItimerSpec{Value: unix.NsecToTimespec(int64(d))}, nil); err != nil {
		return err
	}
	var expirations [8]byte
	_, err := t.Read(expirations[:])
	return err
}
