package zstdstream

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"errors"
	"math/rand/v2"
	"os"
	"runtime"
	"testing"

	"github.com/firemq/firemq/frames/fmq1"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/websocket"
)

func frame(op fmq1.Op, payload []byte) []byte {
	return append(fmq1.End(fmq1.Begin(nil, op), 0, len(payload)), payload...)
}

// text returns bytes of which a smaller alphabet compresses better.
func text(r *rand.Rand, size, alphabet int) []byte {
	b := make([]byte, size)
	for i := range b {
		b[i] = byte(r.IntN(alphabet))
	}
	return b
}

func encode(e *Encoder, dst, frames []byte) []byte {
	for len(frames) > 0 {
		out, n := e.Encode(dst, frames)
		dst, frames = e.Flush(out), frames[n:]
	}
	return dst
}

// decode gives the input to the decoder in reads of the given size.
func decode(d *Decoder, input []byte, read int) (frames []byte, err error) {
	room := make([]byte, 0, 2*MaxExpanded)
	for start, end := 0, 0; ; {
		out, n, err := d.Decode(room, input[start:end])
		frames = append(frames, out...)
		start += n
		if err != nil || n == 0 && end == len(input) {
			return frames, err
		}
		if n == 0 {
			end = min(end+read, len(input))
		}
	}
}

func TestRandomFramesSurviveAnySplit(t *testing.T) {
	ops := []fmq1.Op{fmq1.OpPublish, fmq1.OpPublish, fmq1.OpAck, fmq1.OpPing, fmq1.OpUpdateSecret}
	for seed := range uint64(30) {
		r := rand.New(rand.NewPCG(seed, 0))
		var e Encoder
		var sent, wire []byte
		for range 10 {
			start := len(sent)
			for range 1 + r.IntN(5) {
				sent = append(sent, frame(ops[r.IntN(len(ops))], text(r, r.IntN(1<<r.IntN(19)), 1<<r.IntN(9)))...)
			}
			wire = encode(&e, wire, sent[start:])
		}
		got, err := decode(new(Decoder), wire, 1<<r.IntN(18))
		if err != nil || !bytes.Equal(got, sent) {
			t.Fatalf("seed %d: %d of %d bytes, error %v", seed, len(got), len(sent), err)
		}
	}
}

func TestCredentialsAndControlFramesStayUncompressed(t *testing.T) {
	secret := bytes.Repeat([]byte("secret"), 20)
	message := frame(fmq1.OpPublish, secret)
	for _, exempt := range [][]byte{
		frame(fmq1.OpUpdateSecret, secret), frame(fmq1.OpWelcome, secret), websocket.AppendStreamControl(nil, websocket.OpPong, secret),
	} {
		wire := encode(new(Encoder), nil, bytes.Join([][]byte{message, exempt, message}, nil))
		if !bytes.Contains(wire, exempt) || bytes.Contains(wire, message) {
			t.Errorf("%x between two messages became %x", exempt, wire)
		}
	}
}

type vector struct {
	Name, Input, Frames string
	Invalid             bool
}

func vectors(t testing.TB) (list []vector) {
	if err := json.Unmarshal(must.Get(os.ReadFile("../../../spec/test-vectors/zstd.json"))(t), &list); err != nil || len(list) == 0 {
		t.Fatal("no vectors:", err)
	}
	return list
}

func TestVectors(t *testing.T) {
	for _, v := range vectors(t) {
		got, err := decode(new(Decoder), must.Get(hex.DecodeString(v.Input))(t), 1)
		if (err != nil) != v.Invalid || !v.Invalid && hex.EncodeToString(got) != v.Frames {
			t.Errorf("%s: got %.40x, error %v", v.Name, got, err)
		}
	}
}

func FuzzDecoder(f *testing.F) {
	for _, v := range vectors(f) {
		f.Add(must.Get(hex.DecodeString(v.Input))(f), uint8(7))
	}
	f.Fuzz(func(t *testing.T, input []byte, read uint8) {
		whole, err := decode(new(Decoder), input, len(input))
		if _, ok := errors.AsType[*fmq1.Error](err); err != nil && !ok {
			t.Fatalf("an error without a code: %v", err)
		}
		if len(whole) > len(input)+len(input)/fmq1.PrefixSize*MaxExpanded {
			t.Fatalf("%d bytes expanded to %d", len(input), len(whole))
		}
		split, splitErr := decode(new(Decoder), input, int(read)+1)
		if !bytes.Equal(whole, split) || (err == nil) != (splitErr == nil) {
			t.Fatalf("the result depends on the reads: %d bytes and %v, or %d and %v", len(whole), err, len(split), splitErr)
		}
	})
}

func liveHeap() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC() // empties the pools
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// The broker's accounting relies on Memory, which a new version of the library could exceed.
func TestMemoryCoversBothDirections(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 0))
	before := liveHeap()
	e, d := new(Encoder), new(Decoder)
	for alphabet := 1; alphabet <= 256; alphabet *= 2 {
		must.Get(decode(d, encode(e, nil, frame(fmq1.OpPublish, text(r, 200_000, alphabet))), MaxFrame))(t)
	}
	held := liveHeap() - before
	t.Log(held, "bytes")
	if held > Memory {
		t.Errorf("the codec holds %d bytes, and only %d are counted", held, Memory)
	}
	runtime.KeepAlive(e)
	runtime.KeepAlive(d)
}

func BenchmarkMessage(b *testing.B) {
	r := rand.New(rand.NewPCG(1, 0))
	messages := make([][]byte, 256)
	for i := range messages {
		messages[i] = frame(fmq1.OpPublish, text(r, 1024, 4))
	}
	var e Encoder
	var d Decoder
	wire, room := make([]byte, 0, MaxFrame), make([]byte, 0, 2*MaxExpanded)
	for i := 0; b.Loop(); i++ {
		m := messages[i%len(messages)]
		if out, _, err := d.Decode(room, encode(&e, wire, m)); len(out) != len(m) {
			b.Fatal(len(out), err)
		}
	}
}
