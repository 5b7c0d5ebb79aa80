package kafka

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"io"
	"log/slog"
	"math"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/frames/amqp"
	wire "github.com/firemq/firemq/internal/frames/kafka"
	"github.com/firemq/firemq/internal/frames/kafka/kafkatest"
	"github.com/firemq/firemq/internal/leak"
	"github.com/firemq/firemq/internal/testuser"
	"github.com/firemq/firemq/internal/vfs"
	"github.com/firemq/firemq/session"
	"github.com/firemq/firemq/session/internal/sessiontest"
	"github.com/firemq/firemq/session/kafka/internal/kafkagroup"
)

func TestMain(m *testing.M) { os.Exit(leak.Main(m.Run)) }

// scene is a broker with the stream "t".
type scene struct {
	testing.TB
	broker *broker.Broker
	hub    *kafkagroup.Hub
	disk   vfs.Gate
	log    bytes.Buffer
	audit  bytes.Buffer
	format atomic.Int64 // that all nodes of a cluster can read; 0 for the newest
}

// upgrading is the disk of a cluster whose version a test chooses.
type upgrading struct {
	vfs.FS
	format *atomic.Int64
}

func (u upgrading) ReadableFormat() int { return int(cmp.Or(u.format.Load(), math.MaxInt32)) }

func newScene(t testing.TB, journal string) *scene {
	return newSceneWith(t, journal, broker.Offloading{})
}

func newSceneWith(t testing.TB, journal string, offloading broker.Offloading) *scene {
	s := &scene{TB: t}
	var err error
	s.broker, _, err = broker.Open(broker.Options{
		Start: broker.Snapshot{VHosts: []string{"/"}}, JournalDir: journal, FS: upgrading{&vfs.Faults{FS: vfs.NewMem(), Check: s.disk.Check}, &s.format},
		Offloading: offloading,
		Audit:      slog.New(slog.NewTextHandler(&s.audit, nil)),
		Codecs:     map[message.Encoding]message.Codec{message.AMQP: amqp.PropertyCodec{}},
	})
	if err != nil || testuser.AddGuest(s.broker) != nil {
		t.Fatal(err)
	}
	s.hub, _ = OpenHub(s.broker, slog.New(slog.DiscardHandler), 0)
	t.Cleanup(func() {
		s.hub.Close()
		if err := s.broker.Close(); err != nil || s.broker.Budget().Held() != 0 {
			t.Errorf("close: %v; %d bytes of input are still accounted for", err, s.broker.Budget().Held())
		}
	})
	admin, _ := s.broker.Administer("/")
	defer admin.Close()
	admin.CreateStream("t", nil)
	return s
}

// play runs test on a fake clock, without a journal.
func play(t *testing.T, test func(*scene)) {
	// Two collections empty the pool of Zstandard decoders, whose channels belong to one bubble.
	runtime.GC()
	runtime.GC()
	synctest.Test(t, func(t *testing.T) { test(newScene(t, "")) })
}

func (s *scene) equal(what string, got, want any) {
	s.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		s.Errorf("%s: got %v, want %v; log:\n%s", what, got, want, &s.log)
	}
}

// client is the transport of one connection.
type client struct {
	sessiontest.Outbox
	s       *scene
	session *Session
	unread  []byte
}

func (s *scene) dial() *client {
	c := &client{s: s}
	log := slog.New(slog.NewTextHandler(&s.log, nil))
	c.session = New(c, s.broker, s.hub, Options{Options: session.Options{Log: log, MaxMessageSize: 1 << 20}})
	s.Cleanup(func() { c.session.OnClose(io.EOF) })
	return c
}

func (c *client) write(input []byte) {
	c.unread = append(c.unread, input...)
	lent := bytes.Clone(c.unread)
	n, _ := c.session.OnData(lent)
	clear(lent) // the transport reuses its buffer
	c.unread = c.unread[n:]
	c.wait(0)
}

// wait lets time pass, and runs the connection until it is idle.
func (c *client) wait(d time.Duration) {
	<-time.After(d)
	c.session.OnTick(time.Now().UnixNano())
	for synctest.Wait(); c.Tasks() > 0; synctest.Wait() {
		c.Run()
	}
}

// send pipelines the requests in one read. Their correlation IDs count from 0.
func (c *client) send(requests ...kmsg.Request) {
	var frames []byte
	for i, r := range requests {
		frames = append(frames, new(kmsg.RequestFormatter).AppendRequest(nil, r, int32(i))...)
	}
	c.write(frames)
}

// responses returns the frames received so far, without their sizes.
func (c *client) responses() (frames [][]byte) {
	for rest := c.Take(); len(rest) > 0; {
		size := 4 + binary.BigEndian.Uint32(rest)
		frames, rest = append(frames, rest[4:size]), rest[size:]
	}
	return frames
}

func (c *client) answered() (ids []uint32) {
	for _, frame := range c.responses() {
		ids = append(ids, binary.BigEndian.Uint32(frame))
	}
	return ids
}

func (c *client) call(r kmsg.Request) kmsg.Response {
	c.s.Helper()
	return c.callWithin(time.Second, r)
}

func (c *client) callWithin(d time.Duration, r kmsg.Request) kmsg.Response {
	c.s.Helper()
	c.send(r)
	c.wait(d)
	frames, response := c.responses(), r.ResponseKind()
	if len(frames) != 1 {
		c.s.Fatalf("%T version %d has %d responses; log:\n%s", r, r.GetVersion(), len(frames), &c.s.log)
	}
	body := frames[0][4:]
	if r.IsFlexible() && r.Key() != int16(kmsg.ApiVersions) {
		body = body[1:]
	}
	if err := response.ReadFrom(body); err != nil || !bytes.Equal(response.AppendTo(nil), body) {
		c.s.Fatalf("the response to %T version %d is malformed: %v", r, r.GetVersion(), err)
	}
	return response
}

func produce(batches ...[]byte) *kmsg.ProduceRequest {
	topic := kmsg.ProduceRequestTopic{Topic: "t"}
	for _, b := range batches {
		topic.Partitions = append(topic.Partitions, kmsg.ProduceRequestTopicPartition{Records: b})
	}
	return &kmsg.ProduceRequest{Version: 9, Acks: 1, Topics: []kmsg.ProduceRequestTopic{topic}}
}

func one(compression int16) []byte { return kafkatest.Batch(compression, kafkatest.Values("v")...) }

func fetchFrom(offset int64, wait time.Duration) *kmsg.FetchRequest {
	partitions := []kmsg.FetchRequestTopicPartition{{FetchOffset: offset, PartitionMaxBytes: 1 << 20}}
	return &kmsg.FetchRequest{
		Version: 11, MinBytes: 1, MaxBytes: 1 << 20, MaxWaitMillis: int32(wait.Milliseconds()),
		Topics: []kmsg.FetchRequestTopic{{Topic: "t", Partitions: partitions}},
	}
}

func commit() *kmsg.OffsetCommitRequest {
	topic := kmsg.OffsetCommitRequestTopic{Topic: "t", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 1}}}
	return &kmsg.OffsetCommitRequest{Version: 8, Group: "g", Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{topic}}
}

// samples has a request with content for every API.
func samples() []kmsg.Request {
	const topic = kmsg.ConfigResourceTypeTopic
	return []kmsg.Request{
		&kmsg.DescribeClusterRequest{EndpointType: 1, IncludeClusterAuthorizedOperations: true}, quorumRequest(),
		&kmsg.DescribeLogDirsRequest{}, &kmsg.ListPartitionReassignmentsRequest{}, &kmsg.DescribeClientQuotasRequest{},
		&kmsg.ElectLeadersRequest{Topics: []kmsg.ElectLeadersRequestTopic{{Topic: "t", Partitions: []int32{0, 1}}}},
		&kmsg.DescribeUserSCRAMCredentialsRequest{}, upsertion("new", 1, 4096),
		&kmsg.DescribeACLsRequest{}, &kmsg.CreateACLsRequest{Creations: make([]kmsg.CreateACLsRequestCreation, 1)},
		&kmsg.DeleteACLsRequest{Filters: make([]kmsg.DeleteACLsRequestFilter, 1)}, &kmsg.AlterPartitionAssignmentsRequest{Topics: reassigned("t")},
		&kmsg.AlterClientQuotasRequest{Entries: []kmsg.AlterClientQuotasRequestEntry{{Entity: make([]kmsg.AlterClientQuotasRequestEntryEntity, 1)}}},
		&kmsg.CreateDelegationTokenRequest{}, &kmsg.RenewDelegationTokenRequest{},
		&kmsg.ExpireDelegationTokenRequest{}, &kmsg.DescribeDelegationTokenRequest{}, &kmsg.ConsumerGroupHeartbeatRequest{},
		&kmsg.ConsumerGroupDescribeRequest{Groups: []string{"g"}},
		&kmsg.ListConfigResourcesRequest{ResourceTypes: []int8{2, 4, 32}},
		&kmsg.DescribeTopicPartitionsRequest{
			Topics: []kmsg.DescribeTopicPartitionsRequestTopic{{Topic: "t"}, {Topic: "u"}}, Cursor: &kmsg.DescribeTopicPartitionsRequestCursor{Topic: "t"},
		},
		&kmsg.ApiVersionsRequest{ClientSoftwareName: "test"},
		&kmsg.SASLHandshakeRequest{Mechanism: "PLAIN"},
		&kmsg.SASLAuthenticateRequest{SASLAuthBytes: []byte("\x00guest\x00guest")},
		produce(one(0), one(4)), fetchFrom(0, 0), commit(),
		&kmsg.ListOffsetsRequest{Topics: []kmsg.ListOffsetsRequestTopic{{Topic: "t", Partitions: make([]kmsg.ListOffsetsRequestTopicPartition, 1)}}},
		&kmsg.MetadataRequest{AllowAutoTopicCreation: true, Topics: []kmsg.MetadataRequestTopic{{Topic: new("auto")}, {Topic: new("?")}}},
		&kmsg.OffsetFetchRequest{Group: "g", Topics: []kmsg.OffsetFetchRequestTopic{{Topic: "t", Partitions: []int32{0, 1}}}},
		&kmsg.FindCoordinatorRequest{CoordinatorKeys: []string{"g"}},
		&kmsg.JoinGroupRequest{Group: "j", SessionTimeoutMillis: 9000, ProtocolType: "consumer", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "p"}}},
		&kmsg.SyncGroupRequest{Group: "j"}, &kmsg.HeartbeatRequest{Group: "j"},
		&kmsg.DescribeGroupsRequest{Groups: []string{"j", "none"}}, &kmsg.ListGroupsRequest{},
		&kmsg.LeaveGroupRequest{Group: "j", Members: make([]kmsg.LeaveGroupRequestMember, 1)},
		&kmsg.InitProducerIDRequest{TransactionalID: new("x"), TransactionTimeoutMillis: 1000},
		&kmsg.AddPartitionsToTxnRequest{TransactionalID: "x", Topics: []kmsg.AddPartitionsToTxnRequestTopic{{Topic: "t", Partitions: []int32{0}}}},
		&kmsg.AddOffsetsToTxnRequest{TransactionalID: "x", Group: "g"},
		&kmsg.TxnOffsetCommitRequest{TransactionalID: "x", Group: "g", Topics: []kmsg.TxnOffsetCommitRequestTopic{{
			Topic: "t", Partitions: make([]kmsg.TxnOffsetCommitRequestTopicPartition, 1),
		}}},
		&kmsg.EndTxnRequest{TransactionalID: "x"},
		&kmsg.ListTransactionsRequest{StateFilters: []string{"Empty", "?"}, TransactionalIDPattern: new("x.*")},
		&kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{"x", "none"}},
		&kmsg.DescribeProducersRequest{Topics: []kmsg.DescribeProducersRequestTopic{{Topic: "t", Partitions: []int32{0, 0}}}},
		&kmsg.WriteTxnMarkersRequest{Markers: []kmsg.WriteTxnMarkersRequestMarker{{
			Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: "t", Partitions: []int32{0}}},
		}}},
		&kmsg.DeleteRecordsRequest{Topics: []kmsg.DeleteRecordsRequestTopic{{Topic: "t", Partitions: make([]kmsg.DeleteRecordsRequestTopicPartition, 1)}}},
		&kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{{Topic: "new", NumPartitions: 2, ReplicationFactor: -1}}},
		&kmsg.CreatePartitionsRequest{Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: "t", Count: 2}}},
		&kmsg.DescribeConfigsRequest{IncludeSynonyms: true, Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: topic, ResourceName: "t"}}},
		&kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{{ResourceType: topic, ResourceName: "t"}}},
		&kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
			ResourceType: topic, ResourceName: "t", Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "retention.ms", Value: new("5")}},
		}}},
		&kmsg.OffsetDeleteRequest{Group: "g", Topics: []kmsg.OffsetDeleteRequestTopic{{Topic: "t", Partitions: make([]kmsg.OffsetDeleteRequestTopicPartition, 1)}}},
		&kmsg.DeleteGroupsRequest{Groups: []string{"g"}},
		&kmsg.DeleteTopicsRequest{TopicNames: []string{"new"}, Topics: []kmsg.DeleteTopicsRequestTopic{{Topic: new("new")}, {}}},
	}
}

func TestEveryAdvertisedVersionIsAnswered(t *testing.T) {
	if len(samples()) != len(apis) {
		t.Errorf("%d samples for %d APIs", len(samples()), len(apis))
	}
	for version := range apis[kmsg.Fetch].max + 2 {
		play(t, func(s *scene) {
			for _, r := range samples() {
				a, c := apis[kmsg.Key(r.Key())], s.dial()
				r.SetVersion(version)
				if a.min <= version && version <= a.max {
					c.call(r)
				} else if r.Key() != int16(kmsg.ApiVersions) {
					c.send(r)
					s.equal(fmt.Sprintf("closed after %T version %d", r, version), c.Closed, true)
				}
			}
		})
	}
}

func TestResponsesKeepTheirOrderAndFollowTheDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, "/journal")
		c := s.dial()
		c.call(&kmsg.MetadataRequest{})
		for _, first := range []kmsg.Request{produce(one(0)), produce(one(1)), commit()} {
			s.disk.Shut()
			c.send(first, produce(one(2)), produce(one(0)), fetchFrom(0, 0), produce(one(0)), &kmsg.HeartbeatRequest{}, produce(one(0)))
			c.wait(time.Second)
			s.equal("responses before the fsync", c.answered(), "[]")
			s.disk.Open()
			c.wait(time.Second)
			s.equal("responses", c.answered(), "[0 1 2 3 4 5 6]")
		}
	})
}

// A client that repeats a request takes "exists already" and "unknown topic" for success.
func TestRepeatedChangesFollowTheDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, "/journal")
		// The first commit syncs a new segment under a mutex, and synctest cannot wait for a mutex.
		synctest.Wait()
		first, second := s.dial(), s.dial()
		for _, r := range []kmsg.Request{
			&kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{{Topic: "new", NumPartitions: 1, ReplicationFactor: -1}}},
			&kmsg.CreatePartitionsRequest{Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: "new", Count: 2}}},
			&kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
				ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "new",
				Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "retention.ms", Value: new("1000")}},
			}}},
			&kmsg.DeleteTopicsRequest{TopicNames: []string{"new"}},
		} {
			s.disk.Shut()
			for _, c := range []*client{first, second} {
				c.send(r)
				c.wait(time.Second)
				s.equal(kmsg.NameForKey(r.Key())+": responses before the fsync", c.answered(), "[]")
			}
			s.disk.Open()
			for _, c := range []*client{first, second} {
				c.wait(time.Second)
				s.equal("responses", c.answered(), "[0]")
			}
		}
	})
}

func TestLongPollEndsWithTheConnection(t *testing.T) {
	play(t, func(s *scene) {
		c := s.dial()
		c.send(fetchFrom(0, time.Minute), &kmsg.MetadataRequest{})
		c.wait(time.Second)
		s.equal("responses during the wait", c.answered(), "[]")
		s.broker.CloseConnections(broker.ErrShutdown, func(*broker.ConnInfo, string) bool { return true })
		c.wait(0)
		s.equal("closed", c.Closed, true)
	})
}

func TestFullOutboxHoldsUpRequests(t *testing.T) {
	play(t, func(s *scene) {
		c := s.dial()
		c.call(produce(one(0)))
		c.Full = true
		c.send(fetchFrom(0, 0), fetchFrom(0, 0))
		s.equal("responses", c.answered(), "[]")
		c.Full = false
		c.session.OnDrained()
		c.wait(0)
		s.equal("responses after the outbox has drained", c.answered(), "[0 1]")
	})
}

func TestBadRequestsEndOnlyTheirConnection(t *testing.T) {
	header := func(size uint32, key kmsg.Key) []byte {
		return binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint32(nil, size), uint16(key))
	}
	truncated := kafkatest.Request(commit())
	binary.BigEndian.PutUint32(truncated, uint32(len(truncated)-9))
	for reason, input := range map[string][]byte{
		"exceeds the limit of 104857600": header(maxProduce+1, kmsg.Produce),
		"exceeds the limit of 2097152":   header(maxRequest+1, kmsg.Metadata),
		"exceeds the limit of 65536":     header(1<<16+1, kmsg.SASLHandshake),
		"check that the client speaks":   []byte("GET / HTTP/1.1\r\n"),
		"unsupported request":            kafkatest.Request(&kmsg.ShareGroupHeartbeatRequest{}),
		"malformed request":              truncated,
		"expected SaslAuthenticate":      slices.Concat(kafkatest.Request(&kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "PLAIN"}), header(9, kmsg.Metadata)),
	} {
		play(t, func(s *scene) {
			bad, good := s.dial(), s.dial()
			bad.write(input)
			s.equal("closed and logged: "+reason, []bool{bad.Closed, strings.Contains(s.log.String(), reason)}, "[true true]")
			good.call(produce(one(0)))
		})
	}
}

func TestProduceLimits(t *testing.T) {
	play(t, func(s *scene) {
		large := kafkatest.Batch(4, kmsg.Record{Value: make([]byte, wire.MaxExpanded-100)})
		oversized := kafkatest.Batch(0, kmsg.Record{Value: make([]byte, 1<<20)})
		var codes []int16
		for _, p := range s.dial().call(produce(oversized, large, large, large, large, large, large)).(*kmsg.ProduceResponse).Topics[0].Partitions {
			codes = append(codes, p.ErrorCode)
		}
		s.equal("codes", codes, []int{wire.MessageTooLarge, 0, 0, 0, 0, 0, wire.MessageTooLarge})
	})
}

func TestOffsetsFollowTheirStream(t *testing.T) {
	play(t, func(s *scene) {
		c := s.dial()
		offsets := func() int {
			return len(c.call(&kmsg.OffsetFetchRequest{Version: 7, Group: "g"}).(*kmsg.OffsetFetchResponse).Topics)
		}
		c.call(&kmsg.CreatePartitionsRequest{Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: "t", Count: 3}}})
		second := commit()
		second.Topics[0].Partitions[0].Partition = 1
		c.call(second)
		s.equal("topics with offsets", offsets(), 1)
		admin, _ := s.broker.Administer("/")
		defer admin.Close()
		admin.DeleteQueue("t", false, false)
		s.equal("topics with offsets after the deletion of another partition", offsets(), 1)
		admin.DeleteQueue("t-1", false, false)
		admin.CreateStream("t-1", nil)
		s.equal("topics with offsets after the stream was replaced", offsets(), 0)
	})
}

func TestLoginWithoutRequestHeaders(t *testing.T) {
	for password, want := range map[string]string{"guest": "[[]] false", "wrong": "[] true"} {
		play(t, func(s *scene) {
			c := s.dial()
			c.call(&kmsg.SASLHandshakeRequest{Mechanism: "PLAIN"})
			c.write([]byte("\x00\x00\x00\x0c\x00guest\x00" + password))
			s.equal("responses and closed", fmt.Sprint(c.responses(), c.Closed), want)
		})
	}
}

func TestIdleClientsOutlastTheHandshakeTimeout(t *testing.T) {
	play(t, func(s *scene) {
		local, remote := s.dial(), s.dial()
		remote.Remote = []byte{192, 0, 2, 1}
		remote.session.peer.Info.Remote = remote.RemoteAddr()
		for _, c := range []*client{local, remote} {
			c.call(&kmsg.ApiVersionsRequest{})
			c.wait(2 * session.DefaultHandshakeTimeout)
		}
		s.equal("closed", []bool{local.Closed, remote.Closed}, "[false true]")
	})
}

// No input may panic, leak or keep the broker from serving another client.
func FuzzRequests(f *testing.F) {
	for _, r := range samples() {
		for _, version := range []int16{apis[kmsg.Key(r.Key())].min, apis[kmsg.Key(r.Key())].max} {
			r.SetVersion(version)
			f.Add(slices.Concat(kafkatest.Request(r), kafkatest.Request(fetchFrom(0, time.Second))), uint8(version))
		}
	}
	f.Fuzz(func(t *testing.T, input []byte, split uint8) {
		play(t, func(s *scene) {
			s.dial().call(produce(one(0)))
			c, at := s.dial(), min(int(split), len(input))
			c.write(input[:at])
			if !c.Closed {
				c.write(input[at:])
			}
			c.wait(2 * time.Second)
			c.responses()
			s.dial().call(&kmsg.MetadataRequest{})
		})
	})
}

func BenchmarkProduce(b *testing.B)     { benchmarkProduce(b, 9) }
func BenchmarkProduceByID(b *testing.B) { benchmarkProduce(b, wire.FirstWithTopicIDs) }

func benchmarkProduce(b *testing.B, version int16) {
	c := newScene(b, "").dial()
	batch := kafkatest.Sequenced(1, 0, 0, kafkatest.Values(strings.Repeat("v", 100))...)
	request := produce(batch)
	request.Version = version
	request.Topics[0].TopicID = c.s.broker.KafkaTopic("/", "t").UUID
	frame := kafkatest.Request(request)
	batch = frame[bytes.Index(frame, batch):][:len(batch)]
	b.ReportAllocs()
	for sequence := uint32(0); b.Loop(); sequence++ {
		const atSequence = 53
		binary.BigEndian.PutUint32(batch[atSequence:], sequence)
		kafkatest.Seal(batch)
		c.session.OnData(frame)
		if len(c.Staged) == 0 {
			b.Fatal("no response")
		}
		c.Staged = c.Staged[:0]
	}
}
