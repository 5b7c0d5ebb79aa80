package kafka

import (
	"crypto/sha256"
	"crypto/sha512"
	"encoding/base64"
	"fmt"
	"hash"
	"maps"
	"math/rand/v2"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/firemq/firemq/internal/frames/kafka/kafkatest"
	"github.com/firemq/firemq/internal/must"
	ownscram "github.com/firemq/firemq/internal/scram"
	"github.com/firemq/firemq/internal/seeded"
)

// The product's module does not require a Kafka client, so its tests have small replacements. The
// tests in this file show that those behave like a real client.

func TestSCRAMClientMatchesFranzGo(t *testing.T) {
	const nonce = "Y2xpZW50LW5vbmNl"
	const challenge = "r=" + nonce + "server,s=c2FsdA==,i=4096"
	user := scram.Auth{User: "a,b=ü", Pass: "pä,=ss", Nonce: must.Get(base64.StdEncoding.DecodeString(nonce))(t)}
	compare := func(mechanism sasl.Mechanism, h func() hash.Hash) {
		theirs, wantFirst, err := mechanism.Authenticate(t.Context(), "")
		must.Succeed(t, err)
		_, wantFinal, err := theirs.Challenge([]byte(challenge))
		must.Succeed(t, err)
		ours, first := ownscram.Begin(h, user.User, user.Pass, nonce)
		_, final, err := ours.Respond([]byte(challenge))
		must.Succeed(t, err)
		if string(first) != string(wantFirst) || string(final) != string(wantFinal) {
			t.Errorf("sent %s and %s, want %s and %s", first, final, wantFirst, wantFinal)
		}
		if _, _, err := ours.Respond([]byte("v=d3Jvbmc=")); err == nil {
			t.Error("the client accepts a wrong signature")
		}
	}
	compare(user.AsSha256Mechanism(), sha256.New)
	compare(user.AsSha512Mechanism(), sha512.New)
}

func TestReadCommittedMatchesFranzGo(t *testing.T) {
	rng := seeded.Rand(t)
	for range 200 {
		p := randomTransactions(rng)
		from := rng.Int64N(2) // a fetch can start inside its first batch
		got, next := kafkatest.ReadCommitted(t, p, from)
		options := kgo.ProcessFetchPartitionOpts{Offset: from, IsolationLevel: kgo.ReadCommitted()}
		parsed, wantNext := kgo.ProcessFetchPartition(options, p, nil, nil)
		must.Succeed(t, parsed.Err)
		want := map[int64]string{}
		for _, r := range parsed.Records {
			want[r.Offset] = string(r.Value)
		}
		if !maps.Equal(got, want) || next != wantNext {
			t.Fatalf("read %v up to %d, want %v up to %d", got, next, want, wantNext)
		}
	}
}

// randomTransactions interleaves plain batches with the transactions of three producers.
func randomTransactions(rng *rand.Rand) *kmsg.FetchResponseTopicPartition {
	p := new(kmsg.FetchResponseTopicPartition)
	open := map[int64]int64{} // first offsets by producer
	for offset := int64(0); offset < 60; {
		producer := rng.Int64N(4) - 1
		batch := kafkatest.Unsealed(0, kafkatest.Values(fmt.Sprint(offset), "second")...)
		first, isOpen := open[producer]
		if !isOpen && producer >= 0 {
			open[producer] = offset
		}
		if isOpen && rng.IntN(2) == 0 {
			committed := byte(rng.IntN(2))
			batch = kafkatest.Unsealed(0, kmsg.Record{Key: []byte{0, 0, 0, committed}})
			batch.Attributes = kafkatest.Control
			delete(open, producer)
			if committed == 0 {
				aborted := kmsg.FetchResponseTopicPartitionAbortedTransaction{ProducerID: producer, FirstOffset: first}
				p.AbortedTransactions = append(p.AbortedTransactions, aborted)
			}
		}
		if producer >= 0 {
			batch.Attributes |= kafkatest.Transactional
		}
		batch.FirstOffset, batch.ProducerID = offset, producer
		p.RecordBatches = append(p.RecordBatches, kafkatest.Encode(batch)...)
		offset += int64(batch.NumRecords)
	}
	return p
}
