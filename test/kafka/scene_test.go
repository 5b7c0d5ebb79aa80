package kafka

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/firemq/firemq/internal/must"
)

// scene is a test with a client of one broker.
type scene struct {
	*testing.T
	ctx   context.Context
	addr  string
	name  string // of the test's topic and group
	admin *kadm.Client
}

func newScene(t *testing.T, addr, name string) *scene {
	ctx, cancel := context.WithTimeout(context.Background(), 2*timeout)
	t.Cleanup(cancel)
	s := &scene{T: t, ctx: ctx, addr: addr, name: name}
	// kadm answers from cached metadata for 5 s by default.
	s.admin = kadm.NewClient(s.client(kgo.MetadataMinAge(10 * time.Millisecond)))
	return s
}

// named returns a scene for another topic and group.
func (s *scene) named(suffix string) *scene {
	other := *s
	other.name += "." + suffix
	return &other
}

func (s *scene) client(options ...kgo.Opt) *kgo.Client {
	defaults := []kgo.Opt{
		kgo.SeedBrokers(s.addr), kgo.WithContext(s.ctx), kgo.DefaultProduceTopic(s.name),
	}
	c := must.Get(kgo.NewClient(append(defaults, options...)...))(s)
	s.Cleanup(c.Close)
	return c
}

// equal compares the printed forms, so that integer types need not match.
func (s *scene) equal(what string, got, want any) {
	s.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		s.Errorf("%s: got %.2000s, want %.2000s", what, fmt.Sprint(got), fmt.Sprint(want))
	}
}

func (s *scene) wantError(what string, got, want error) {
	s.Helper()
	if !errors.Is(got, want) {
		s.Errorf("%s: got %v, want %v", what, got, want)
	}
}

func (s *scene) wantCode(what string, code int16, want error) {
	s.Helper()
	s.wantError(what, kerr.ErrorForCode(code), want)
}

// await polls until get returns want. Kafka applies changes of metadata after it has responded.
func (s *scene) await(what string, want any, get func() any) {
	s.Helper()
	deadline := time.After(timeout)
	for got := get(); fmt.Sprint(got) != fmt.Sprint(want); got = get() {
		select {
		case <-time.After(20 * time.Millisecond):
		case <-deadline:
			s.Fatalf("%s: got %v, want %v", what, got, want)
		}
	}
}

// create creates the topic with settings of the form "name=value".
func (s *scene) create(partitions int, settings ...string) {
	s.Helper()
	must.Get(s.admin.CreateTopic(s.ctx, int32(partitions), -1, configMap(settings...), s.name))(s)
	s.awaitEnds(make([]int64, partitions)...)
}

func configMap(settings ...string) map[string]*string {
	configs := map[string]*string{}
	for _, setting := range settings {
		name, value, _ := strings.Cut(setting, "=")
		configs[name] = &value
	}
	return configs
}

// awaitEnds waits until the topic has one partition for each end offset.
func (s *scene) awaitEnds(want ...int64) {
	s.Helper()
	s.await("end offsets of "+s.name, want, func() any {
		listed, err := s.admin.ListEndOffsets(s.ctx, s.name)
		err = errors.Join(err, listed.Error())
		if err != nil {
			return err
		}
		ends := make([]int64, len(listed[s.name]))
		for i := range ends {
			ends[i] = listed[s.name][int32(i)].Offset
		}
		return ends
	})
}

// produce sends one record for each word to a partition.
func (s *scene) produce(partition int32, words string, options ...kgo.Opt) {
	var records []*kgo.Record
	for word := range strings.FieldsSeq(words) {
		records = append(records, &kgo.Record{Partition: partition, Value: []byte(word)})
	}
	c := s.client(append(options, kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
	defer c.Close()
	must.Succeed(s, c.ProduceSync(s.ctx, records...).FirstErr())
}

// poll returns at least count records.
func (s *scene) poll(c *kgo.Client, count int) (records []*kgo.Record) {
	s.Helper()
	ctx, cancel := context.WithTimeout(s.ctx, timeout)
	defer cancel()
	for len(records) < count {
		fetches := c.PollFetches(ctx)
		if fetches.Err() != nil {
			s.Fatalf("consume %s: %v after %d of %d records", s.name, fetches.Err(), len(records), count)
		}
		records = append(records, fetches.Records()...)
	}
	return records
}

// read returns at least count records of a partition, from an offset on.
func (s *scene) read(partition int32, offset int64, count int, options ...kgo.Opt) []*kgo.Record {
	s.Helper()
	start := map[string]map[int32]kgo.Offset{s.name: {partition: kgo.NewOffset().At(offset)}}
	c := s.client(append(options, kgo.ConsumePartitions(start))...)
	defer c.Close()
	return s.poll(c, count)
}

// values returns the records' values as words.
func values(records []*kgo.Record) string {
	var words []string
	for _, r := range records {
		words = append(words, string(r.Value))
	}
	return strings.Join(words, " ")
}

// commit stores an offset of partition 0 for the group, without joining it.
func (s *scene) commit(offset int64) {
	must.Succeed(s, s.admin.CommitAllOffsets(s.ctx, s.name, offsetOf(s.name, 0, offset)))
}

func offsetOf(topic string, partition int32, offset int64) (offsets kadm.Offsets) {
	offsets.AddOffset(topic, partition, offset, -1)
	return offsets
}

// committed returns the group's offsets in the topic, by partition.
func (s *scene) committed(group string) map[int32]int64 {
	fetched := must.Get(s.admin.FetchOffsets(s.ctx, group))(s)
	must.Succeed(s, fetched.Error())
	offsets := map[int32]int64{}
	for partition, o := range fetched[s.name] {
		offsets[partition] = o.At
	}
	return offsets
}

func receive[T any](s *scene, what string, from <-chan T) (v T) {
	s.Helper()
	select {
	case v = <-from:
	case <-time.After(timeout):
		s.Fatalf("timeout waiting for %s", what)
	}
	return v
}
