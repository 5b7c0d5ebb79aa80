package loop

import (
	"bytes"
	"errors"
	"io"
	"testing"

	"github.com/firemq/firemq/internal/wirecodec"
)

// testCodec expands each input byte to a batch of that byte, and sends each output byte twice.
type testCodec struct{ taken int }

var errZeroByte = errors.New("zero byte")

func (*testCodec) Decode(dst, src []byte) (out []byte, n int, err error) {
	for ; n < len(src) && cap(dst)-len(dst) > wirecodec.Batch; n++ {
		if src[n] == 0 {
			return dst, n, errZeroByte
		}
		dst = append(dst, bytes.Repeat(src[n:n+1], wirecodec.Batch)...)
	}
	return dst, n, nil
}

func (c *testCodec) Encode(dst, src []byte) (out []byte, n int) {
	n = min(len(src), 5-c.taken)
	c.taken += n
	for _, b := range src[:n] {
		dst = append(dst, b, b)
	}
	return dst, n
}

func (c *testCodec) Flush(dst []byte) []byte {
	c.taken = 0
	return dst
}

func TestDecodingYieldsAndObeysPauses(t *testing.T) {
	var got []byte
	var failures []error
	f := newFake(&funcs{data: func(b []byte) (int, int) {
		got = append(got, b[0])
		return len(b), 0
	}}, Options{})
	f.SetCodec(wirecodec.Codec{Decoder: new(testCodec), Fail: func(err error) { failures = append(failures, err) }})
	expect := func(when, batches string, r rate) {
		t.Helper()
		if string(got) != batches || f.rate != r {
			t.Fatalf("%s: the session has %q and the rate is %d, want %q and %d", when, got, f.rate, batches, r)
		}
	}
	f.feed([]byte("abcd"))
	expect("after the first turn", "ab", readNone)
	f.Pause(1)
	f.runTasks()
	f.feed([]byte("e")) // a read that was already under way
	expect("while paused", "ab", readNone)
	if len(f.tasks) != 0 {
		t.Fatal("a paused connection keeps its event loop busy")
	}
	f.Resume(1)
	f.runTasks()
	expect("after the pause", "abcd", readNone)
	f.runTasks()
	expect("at the end", "abcde", readMost)
	f.feed([]byte("\x00f"))
	f.feed([]byte("g"))
	expect("after an error", "abcde", readMost)
	if len(failures) != 1 || failures[0] != errZeroByte {
		t.Errorf("the failures are %v", failures)
	}
}

func TestStalledInputPrecedesTheEndOfTheStream(t *testing.T) {
	both(t, func(t *testing.T, opt Options) {
		const batches = 500
		total := make(chan int, 1)
		conn := dial(t, listen(t, start(t, opt), func(c *Conn) Session {
			c.SetCodec(wirecodec.Codec{Decoder: new(testCodec)})
			n := 0
			return &funcs{closed: func(error) { total <- n }, data: func(b []byte) (int, int) {
				n += len(b)
				return len(b), 0
			}}
		}))
		conn.Write(bytes.Repeat([]byte("x"), batches))
		conn.CloseWrite()
		io.Copy(io.Discard, conn)
		if n := wait(t, total, "the close"); n != batches*wirecodec.Batch {
			t.Errorf("the session got %d of %d batches", n/wirecodec.Batch, batches)
		}
	})
}

func TestEncodingStartsBetweenWritesAndSurvivesAFullSocket(t *testing.T) {
	f := newFake(&funcs{}, Options{})
	f.take = func(total int) int { return min(total, 3) }
	stage(&f.Conn, []byte("plain "))
	f.Flush()
	f.SetCodec(wirecodec.Codec{Encoder: new(testCodec)})
	stage(&f.Conn, []byte("encoded"))
	for f.armed {
		f.armed = false
		f.pump(stepWrite, turnBytes)
	}
	_, sent, _, _ := f.Octets()
	if want := "plain eennccooddeedd"; f.sent.String() != want || int(sent) != len(want) || f.Backlog() != 0 {
		t.Errorf("sent %q, counted as %d bytes, with a backlog of %d", &f.sent, sent, f.Backlog())
	}
}
