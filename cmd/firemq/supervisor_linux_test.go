package main

import (
	"fmt"
	"net"
	"os"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/firemq/firemq/internal/tier"
)

var minimalBroker = []string{"--ephemeral", "--amqp", "127.0.0.1:0", "--fire", "off", "--http", "off"}

func TestCrashStatusDiffersFromInvalidConfiguration(t *testing.T) {
	tier.System(t)
	for _, signal := range []syscall.Signal{syscall.SIGABRT, syscall.SIGSEGV} {
		p := startProcess(t, minimalBroker...)
		p.banner()
		if err := unix.Prlimit(p.Process.Pid, unix.RLIMIT_CORE, &unix.Rlimit{}, nil); err != nil {
			t.Fatal(err)
		}
		p.Process.Signal(signal)
		p.Wait()
		if status := p.ProcessState.Sys().(syscall.WaitStatus); status.Signal() != syscall.SIGABRT {
			t.Errorf("after %v: %v, want SIGABRT", signal, p.ProcessState)
		}
	}
	if status := startProcess(t, "--memory-limit", "lots").status(t); status != exitUsage {
		t.Errorf("invalid configuration: status %d", status)
	}
}

func TestSystemdIsNotified(t *testing.T) {
	tier.System(t)
	name := fmt.Sprintf("@firemq-test-%d", os.Getpid())
	socket, err := net.ListenPacket("unixgram", name)
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()
	expect := func(want string) {
		t.Helper()
		socket.SetDeadline(time.Now().Add(30 * time.Second))
		b := make([]byte, 256)
		if n, _, err := socket.ReadFrom(b); err != nil || string(b[:n]) != want {
			t.Fatalf("want %s: %d bytes, %v", want, n, err)
		}
	}
	p := newProcess(t, t.TempDir(), minimalBroker...)
	p.Env = append(p.Env, "NOTIFY_SOCKET="+name)
	p.start(t)
	expect("READY=1")
	p.Process.Signal(syscall.SIGTERM)
	expect("STOPPING=1")
	if status := p.status(t); status != exitOK {
		t.Errorf("status %d", status)
	}
}
