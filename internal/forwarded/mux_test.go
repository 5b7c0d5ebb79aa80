package forwarded

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/firemq/firemq/internal/must"
)

// muxPair returns the opening side, and a function that opens a stream and returns both its ends.
func muxPair(t testing.TB) (*Mux, func() (near, far *Stream)) {
	a, b := net.Pipe()
	accepted := make(chan *Stream, 1)
	opener, acceptor := NewMux(a, nil), NewMux(b, func(s *Stream) { accepted <- s })
	var serving sync.WaitGroup
	serving.Go(func() { opener.Serve() })
	serving.Go(func() { acceptor.Serve() })
	t.Cleanup(func() {
		a.Close()
		serving.Wait()
		if opener.grown != 0 || acceptor.grown != 0 {
			t.Errorf("windows of %d and %d bytes were not returned", opener.grown, acceptor.grown)
		}
	})
	return opener, func() (near, far *Stream) {
		near, err := opener.Open()
		if err != nil {
			t.Fatal(err)
		}
		return near, <-accepted
	}
}

func TestStalledStreamDoesNotBlockOthers(t *testing.T) {
	_, open := muxPair(t)
	stalled, _ := open()
	written := make(chan int)
	go func() {
		n, _ := stalled.Write(make([]byte, 4*maxWindow))
		written <- n
	}()
	var copies sync.WaitGroup
	for range 16 {
		near, far := open()
		sent := make([]byte, 3*maxWindow)
		rand.Read(sent)
		copies.Go(func() {
			io.Copy(far, far)
			far.Close()
		})
		copies.Go(func() {
			near.Write(sent)
			near.CloseWrite()
		})
		copies.Go(func() {
			if got, err := io.ReadAll(near); err != nil || !bytes.Equal(got, sent) {
				t.Errorf("echo of %d bytes differs: %d bytes, %v", len(sent), len(got), err)
			}
		})
	}
	copies.Wait()
	stalled.Close()
	if n := <-written; n != minWindow {
		t.Errorf("%d bytes were sent without a reader, want %d", n, minWindow)
	}
}

func TestEndOfTheOpeningSideDiscardsUnreadBytes(t *testing.T) {
	for name, end := range map[string]func(*Mux, *Stream){
		"stream":     func(_ *Mux, s *Stream) { s.Close() },
		"connection": func(m *Mux, _ *Stream) { m.conn.Close() },
	} {
		m, open := muxPair(t)
		near, far := open()
		near.Write([]byte("old publish"))
		open() // frames are ordered, so the bytes have arrived
		end(m, near)
		if _, err := far.Write(make([]byte, 2*minWindow)); err == nil { // returns at the end
			t.Errorf("%s: a write succeeded after the end", name)
		}
		if n, err := far.Read(make([]byte, 100)); n > 0 || err == nil {
			t.Errorf("%s: read %d bytes after the end, error %v", name, n, err)
		}
	}
}

func TestDeadlineInterruptsAWaitingCall(t *testing.T) {
	_, open := muxPair(t)
	near, far := open()
	errs := make(chan error)
	go func() {
		_, err := near.Write(make([]byte, 2*minWindow))
		errs <- err
	}()
	go func() {
		_, err := near.Read(make([]byte, 1))
		errs <- err
	}()
	far.Read(make([]byte, 1))
	near.SetDeadline(time.Now().Add(time.Millisecond))
	for range 2 {
		if err := <-errs; !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("got %v, want a timeout", err)
		}
	}
}

func TestSenderWithoutCreditEndsTheConnection(t *testing.T) {
	m, open := muxPair(t)
	near, _ := open()
	near.change(func() { near.credit = 2 * minWindow })
	near.Write(make([]byte, 2*minWindow))
	if _, err := near.Read(make([]byte, 1)); err == nil || m.Err() == nil {
		t.Errorf("the connection is still open: %v", err)
	}
}

func BenchmarkStream(b *testing.B) {
	_, open := muxPair(b)
	near, far := open()
	message := make([]byte, 256)
	b.ReportAllocs()
	for b.Loop() {
		near.Write(message)
		io.ReadFull(far, message)
	}
}

// FuzzMux feeds any bytes to the accepting side, which must end all its streams.
func FuzzMux(f *testing.F) {
	seed := NewMux(nil, nil)
	seed.queue(frameOpen, 1, 0)
	seed.queue(frameData, 1, 2)
	seed.out = append(seed.out, "ok"...)
	seed.queue(frameCredit, 1, 100)
	seed.queue(frameFinish, 1, 0)
	seed.queue(frameClose, 1, 0)
	f.Add(seed.out)
	f.Fuzz(func(t *testing.T, input []byte) {
		near, far := net.Pipe()
		var running sync.WaitGroup
		defer running.Wait()
		running.Go(func() { io.Copy(io.Discard, near) })
		running.Go(func() {
			near.Write(input)
			near.Close()
		})
		m := NewMux(far, func(s *Stream) { running.Go(func() { io.Copy(s, s) }) })
		if m.Serve() == nil || len(m.streams) > 0 {
			t.Errorf("%d streams are left", len(m.streams))
		}
	})
}

func TestInputAgeCountsUnreadData(t *testing.T) {
	_, open := muxPair(t)
	near, far := open()
	before := time.Now()
	arrived := make(chan struct{})
	if !far.Park(func() { close(arrived) }) {
		t.Fatal("the new stream has input")
	}
	near.Write([]byte("x"))
	<-arrived
	if age, known := far.InputAge(); !known || age > time.Since(before) {
		t.Errorf("age %v, known %t", age, known)
	}
	if _, known := near.InputAge(); known {
		t.Error("the sender has received data")
	}
}

// countingConn counts its writes, which take no time.
type countingConn struct {
	net.Conn
	writes, bytes atomic.Int64
}

func (c *countingConn) Write(p []byte) (int, error) {
	c.writes.Add(1)
	c.bytes.Add(int64(len(p)))
	return len(p), nil
}

func TestOutputOfManyStreamsSharesAWrite(t *testing.T) {
	const streams = 100
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	synctest.Test(t, func(t *testing.T) {
		socket, _ := net.Pipe()
		defer socket.Close()
		conn := &countingConn{Conn: socket}
		m := NewMux(conn, nil)
		go m.Serve()
		committed := make(chan struct{})
		for range streams {
			s := must.Get(m.Open())(t)
			go func() {
				<-committed
				s.Write([]byte{1})
			}()
		}
		synctest.Wait()
		conn.writes.Store(0)
		conn.bytes.Store(0)
		close(committed)
		synctest.Wait()
		if conn.writes.Load() > streams/10 || conn.bytes.Load() != streams*(headerSize+1) {
			t.Errorf("%d bytes took %d writes", conn.bytes.Load(), conn.writes.Load())
		}
	})
}
