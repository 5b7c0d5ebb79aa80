//go:build unix

package adminsock

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"testing"

	"github.com/firemq/firemq/internal/leak"
)

func TestMain(m *testing.M) { os.Exit(leak.Main(m.Run)) }

// In both tests, a missing data directory is the temporary cause of the failure.

func TestPostponedListenerBindsLater(t *testing.T) {
	data := filepath.Join(t.TempDir(), "data")
	bound := make(chan struct{})
	l := Postpone(data, func() { close(bound) })
	accepted := make(chan net.Conn)
	go func() {
		c, _ := l.Accept() // an error shows as nil
		accepted <- c
	}()
	if err := os.Mkdir(data, 0o700); err != nil {
		t.Fatal(err)
	}
	<-bound
	if !Reachable(t.Context(), data) {
		t.Fatal("the socket is not reachable")
	}
	c := <-accepted
	if c == nil || c.LocalAddr().String() != l.Addr().String() {
		t.Fatalf("accepted %v on %s", c, l.Addr())
	}
	if err := errors.Join(c.Close(), l.Close()); err != nil {
		t.Fatal(err)
	}
	if left, _ := os.ReadDir(data); len(left) > 0 {
		t.Errorf("%v remains after Close", left)
	}
}

func TestClosedPostponedListenerNeverBinds(t *testing.T) {
	data := filepath.Join(t.TempDir(), "data")
	l := Postpone(data, func() { t.Error("the socket was created") })
	waiting := make(chan error)
	go func() {
		_, err := l.Accept()
		waiting <- err
	}()
	if err := errors.Join(l.Close(), os.Mkdir(data, 0o700)); err != nil {
		t.Fatal(err)
	}
	_, later := l.Accept()
	for _, err := range []error{<-waiting, later} {
		if !errors.Is(err, net.ErrClosed) {
			t.Errorf("Accept returned %v", err)
		}
	}
}
