package stomp

import "testing"

// FuzzFrame checks that a frame's size does not depend on how its bytes arrive, and that decoding
// any frame that Measure delimits does not panic.
func FuzzFrame(f *testing.F) {
	for _, seed := range []string{
		"SEND\r\ncontent-length: 1\nk:\\c\n\n\x00\x00", "ACK\ncontent-length:9\n\n\x00", "\x00\r\n\x00",
		"CONNECT\nlogin: a\n\n\x00", "CONNECT\naccept-version:1.1\nlogin: a\n\n\x00",
	} {
		f.Add([]byte(seed), uint(5))
	}
	f.Fuzz(func(t *testing.T, b []byte, split uint) {
		const maxBody = 1 << 20
		if len(b) == 0 {
			return
		}
		size, err := Measure(b, 0, maxBody)
		if err != nil || size == 0 || size > len(b) || IsHeartbeat(b) {
			return
		}
		seen := 1 + int(split%uint(size))
		got, err := Measure(b[:seen], 0, maxBody)
		if got == 0 && err == nil {
			got, err = Measure(b, seen, maxBody)
		}
		if got != size {
			t.Fatalf("size %d (%v) if split at %d, want %d", got, err, seen, size)
		}
		for v := V10; v <= V12; v++ {
			new(Frame).Decode(b[:size], v)
		}
	})
}
