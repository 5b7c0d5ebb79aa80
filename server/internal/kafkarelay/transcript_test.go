package kafkarelay

import (
	"bytes"
	"encoding/binary"
	"os"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/internal/dataformat"
	"github.com/firemq/firemq/internal/forwarded"
	"github.com/firemq/firemq/internal/leak"
	"github.com/firemq/firemq/session/kafka"
)

func encode(id int32, r kmsg.Request) []byte {
	return kmsg.NewRequestFormatter().AppendRequest(nil, r, id)
}

func reply(id uint32, body []byte) []byte {
	frame := binary.BigEndian.AppendUint32(nil, uint32(4+len(body)))
	return append(binary.BigEndian.AppendUint32(frame, id), body...)
}

var (
	versions     = encode(1, &kmsg.ApiVersionsRequest{})
	handshake    = encode(2, &kmsg.SASLHandshakeRequest{Version: 1})
	authenticate = encode(3, &kmsg.SASLAuthenticateRequest{Version: 1})
	challenge    = reply(3, (&kmsg.SASLAuthenticateResponse{Version: 1, SASLAuthBytes: []byte("r=nonce")}).AppendTo(nil))
	metadata     = encode(4, &kmsg.MetadataRequest{})
)

func TestReplayHasTheLoginAndTheOpenRequests(t *testing.T) {
	finished := slices.Concat(metadata, encode(5, &kmsg.InitProducerIDRequest{}))
	login, open := slices.Concat(versions, handshake, authenticate), slices.Concat(metadata, metadata[:7])
	responses := slices.Concat(reply(1, nil), reply(2, nil), challenge, reply(4, make([]byte, 2*maxKept)), reply(5, nil))
	for _, size := range []int{1, 3, 4, 5, 1 << 20} {
		var s transcript
		for piece := range slices.Chunk(slices.Concat(login, finished, open), size) {
			s.fromClient(piece)
		}
		for piece := range slices.Chunk(responses, size) {
			s.fromLeader(piece)
		}
		input, ok := s.replay()
		s.fromClient(slices.Concat(metadata[7:], encode(6, &kmsg.ProduceRequest{})))
		if !ok || !bytes.Equal(input, slices.Concat(login, open)) || s.resumption() != (forwarded.Resumption{Answered: 3, Challenge: "r=nonce"}) {
			t.Errorf("pieces of %d bytes: %t, %x, %+v", size, ok, input, s.resumption())
		}
	}
}

func TestConnectionsThatCannotMove(t *testing.T) {
	for name, c := range map[string]struct{ sent, received []byte }{
		"records":              {encode(1, &kmsg.ProduceRequest{}), reply(1, nil)},
		"a fetch":              {encode(1, &kmsg.FetchRequest{}), reply(1, nil)},
		"SASL without headers": {encode(1, &kmsg.SASLHandshakeRequest{}), reply(1, nil)},
		"an open change":       {encode(1, &kmsg.DeleteTopicsRequest{}), nil},
		"half of a response":   {metadata, reply(4, nil)[:5]},
		"many open requests":   {bytes.Repeat(metadata, maxKept), nil},
		"half of a long frame": {reply(0, make([]byte, 4*maxKept))[:2*maxKept], nil},
	} {
		var s transcript
		s.fromClient(c.sent)
		s.fromLeader(c.received)
		if _, ok := s.replay(); ok {
			t.Errorf("a connection with %s is repeated", name)
		}
	}
}

func TestAnswersWithoutALeader(t *testing.T) {
	s := transcript{maxFormat: dataformat.Newest}
	s.fromClient(metadata)
	s.fromLeader(reply(4, []byte("brokers")))
	other := encode(9, &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new("other")}}})
	s.fromClient(slices.Concat(versions, encode(8, &kmsg.MetadataRequest{}), other, metadata))
	want := slices.Concat(kafka.VersionsResponseFor(dataformat.Kafka44, 0, 1), reply(8, []byte("brokers")))
	if got := s.answer(dataformat.Kafka44); !bytes.Equal(got, want) || s.resumption().Answered != 2 {
		t.Errorf("got %x and %+v", got, s.resumption())
	}
}

func TestAnswersWithCappedVersions(t *testing.T) {
	s := transcript{maxFormat: dataformat.Kafka4}
	s.fromClient(versions)
	want := kafka.VersionsResponseFor(dataformat.Kafka4, 0, 1)
	if got := s.answer(dataformat.Kafka44); !bytes.Equal(got, want) {
		t.Errorf("got %x, want %x", got, want)
	}
}

func FuzzTranscript(f *testing.F) {
	f.Add(slices.Concat(versions, handshake, authenticate, metadata), slices.Concat(reply(1, nil), reply(2, nil), challenge))
	f.Add(make([]byte, 9), make([]byte, 9))
	f.Fuzz(func(t *testing.T, sent, received []byte) {
		var s transcript
		s.fromClient(sent)
		s.fromLeader(received)
		s.answer(dataformat.Kafka44)
		if input, _ := s.replay(); len(input) > len(sent) {
			t.Errorf("%d bytes are repeated of %d", len(input), len(sent))
		}
	})
}

func TestMain(m *testing.M) { os.Exit(leak.Main(m.Run)) }
