package kafka

import (
	"fmt"
	"net/http"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// quotaChange takes words such as "user=alice", where a type alone is the default, and words such as
// "producer_byte_rate=1", where a key alone is a removal.
func quotaChange(entity, ops string) *kmsg.AlterClientQuotasRequest {
	var entry kmsg.AlterClientQuotasRequestEntry
	for _, c := range quotaFilter(entity) {
		entry.Entity = append(entry.Entity, kmsg.AlterClientQuotasRequestEntryEntity{Type: c.EntityType, Name: c.Match})
	}
	for word := range strings.FieldsSeq(ops) {
		key, text, set := strings.Cut(word, "=")
		value, _ := strconv.ParseFloat(text, 64)
		entry.Ops = append(entry.Ops, kmsg.AlterClientQuotasRequestEntryOp{Key: key, Value: value, Remove: !set})
	}
	return &kmsg.AlterClientQuotasRequest{Entries: []kmsg.AlterClientQuotasRequestEntry{entry}}
}

// quotaFilter also accepts "*" for any name.
func quotaFilter(words string) (list []kmsg.DescribeClientQuotasRequestComponent) {
	for word := range strings.FieldsSeq(words) {
		kind, name, named := strings.Cut(word, "=")
		c := kmsg.DescribeClientQuotasRequestComponent{EntityType: kind}
		switch {
		case !named:
			c.MatchType = kmsg.QuotasMatchTypeDefault
		case name == "*":
			c.MatchType = kmsg.QuotasMatchTypeAny
		default:
			c.Match = &name
		}
		list = append(list, c)
	}
	return list
}

func (c *rawConn) alterQuota(entity, ops string) error {
	return kerr.ErrorForCode(call[*kmsg.AlterClientQuotasResponse](c, quotaChange(entity, ops)).Entries[0].ErrorCode)
}

// awaitQuotas expects the sorted values that match a filter, or an error.
func (c *rawConn) awaitQuotas(filter string, strict bool, want any) {
	c.s.Helper()
	c.s.await(fmt.Sprintf("quotas of %q, strict %t", filter, strict), want, func() any {
		r := call[*kmsg.DescribeClientQuotasResponse](c, &kmsg.DescribeClientQuotasRequest{Components: quotaFilter(filter), Strict: strict})
		if r.ErrorCode != 0 {
			return kerr.ErrorForCode(r.ErrorCode)
		}
		var found []int
		for _, entry := range r.Entries {
			for _, v := range entry.Values {
				found = append(found, int(v.Value))
			}
		}
		slices.Sort(found)
		return found
	})
}

// quotaRequests needs a broker of its own, because it sets defaults.
func quotaRequests(s *scene) {
	c := s.dial()
	for _, entity := range []string{"", "group=a", "user=", "user=a ip"} {
		s.wantError("entity "+entity, c.alterQuota(entity, "producer_byte_rate=99"), kerr.InvalidRequest)
	}
	for _, op := range []string{"producer_byte_rate=0", "producer_byte_rate=-1", "producer_byte_rate=1.5", "producer_byte_rate=1e30", "other=1", "consumer_byte_rate=1"} {
		s.wantError(op, c.alterQuota("user=invalid", op+" consumer_byte_rate=99"), kerr.InvalidRequest)
	}
	validated := quotaChange("user=validated", "producer_byte_rate=99")
	validated.ValidateOnly = true
	s.wantCode("validation", call[*kmsg.AlterClientQuotasResponse](c, validated).Entries[0].ErrorCode, nil)

	entities := []string{"user=a client-id=x", "user=a client-id", "user=a", "user client-id=x", "user client-id", "user", "client-id=x", "client-id"}
	for i, entity := range entities {
		must.Succeed(s, c.alterQuota(entity, fmt.Sprint("producer_byte_rate=", i+1)))
	}
	must.Succeed(s, c.alterQuota("user=a", "consumer_byte_rate=9"))
	for filter, want := range map[string][2]any{
		"":                   {"[1 2 3 4 5 6 7 8 9]", "[]"},
		"user=a":             {"[1 2 3 9]", "[3 9]"},
		"user":               {"[4 5 6]", "[6]"},
		"client-id=*":        {"[1 2 4 5 7 8]", "[7 8]"},
		"client-id=x user=*": {"[1 4]", "[1 4]"},
		"user=b":             {"[]", "[]"},
		"ip=*":               {"[]", "[]"},
		"user user":          {kerr.InvalidRequest, kerr.InvalidRequest},
		"user ip":            {kerr.InvalidRequest, kerr.InvalidRequest},
		"group":              {kerr.UnsupportedVersion, kerr.UnsupportedVersion},
	} {
		c.awaitQuotas(filter, false, want[0])
		c.awaitQuotas(filter, true, want[1])
	}
	for _, entity := range append(entities, "user=absent") {
		must.Succeed(s, c.alterQuota(entity, "producer_byte_rate consumer_byte_rate request_percentage controller_mutation_rate"))
	}
	c.awaitQuotas("", false, "[]")
}

func TestQuotaRequests(t *testing.T) {
	t.Parallel()
	s := newScene(t, startFireMQ(t).Addr("kafka"), "quotas")
	quotaRequests(s)
	// Kafka accepts these.
	for entity, op := range map[string]string{"user=a user=b": "producer_byte_rate=1", "ip": "connection_creation_rate=1", "user": "request_percentage=1"} {
		s.wantError(entity+" "+op, s.dial().alterQuota(entity, op), kerr.InvalidRequest)
	}
}

const rawQuotas = "producer_byte_rate=10 consumer_byte_rate=20"

// expectThrottles checks that rawQuotas apply. One batch takes many minutes at those rates.
func (s *scene) expectThrottles() {
	c := s.dial()
	c.awaitQuotas("client-id=raw", true, "[10 20]")
	request := produceRequest(s.name, 0, encode(newBatch(strings.Repeat("v", 20_000))))
	produced := call[*kmsg.ProduceResponse](c, request)
	fetched := call[*kmsg.FetchResponse](c, fetchRequest(s.name, 0, 0))
	s.wantCode("first batch", produced.Topics[0].Partitions[0].ErrorCode, nil)
	s.equal("throttle times in 100 s", []int32{produced.ThrottleMillis / 1e5, fetched.ThrottleMillis / 1e5}, "[20 10]")
	c.Close()
	s.wantCode("after a reconnect", s.dial().produce(request).ErrorCode, kerr.NotEnoughReplicas)
	s.produce(0, "other clients continue")
}

func TestQuotasSurviveRestartsAndExports(t *testing.T) {
	t.Parallel()
	n := startFireMQ(t)
	s := newScene(t, n.Addr("kafka"), "events")
	s.create(1)
	must.Succeed(t, s.dial().alterQuota("client-id=raw", rawQuotas))
	n.Kill()
	n.Start(t)
	s.expectThrottles()
	n.Stop(t)
	n.Start(t)
	s.expectThrottles()
	exported := n.API.Call(t, "GET", "/api/definitions", nil)

	n = startFireMQ(t)
	s = newScene(t, n.Addr("kafka"), s.name)
	status, text := n.API.Request("POST", "/api/definitions", strings.Replace(exported, "producer_byte_rate", "request_percentage", 1))
	s.equal("invalid import: "+text, []any{status, strings.Contains(text, "does not support the quota")}, "[400 true]")
	n.API.Call(t, "POST", "/api/definitions", exported)
	s.expectThrottles()

	const path, raised = "/api/parameters/kafka-quota/%2F/client-id=raw", `{"value": {"producer_byte_rate": 30}}`
	addUser(t, n, "tenant", allPermissions)
	n.API.Call(t, "PUT", "/api/users/tenant", `{"password": "secret", "tags": "policymaker"}`)
	status, _ = n.API.Request("PUT", path, `{"value": {"producer_byte_rate": 0}}`)
	s.equal("invalid parameter", status, http.StatusBadRequest)
	for _, step := range [][3]string{{"PUT", raised, "[30]"}, {"DELETE", "", "[]"}} {
		status, _ = n.API.As("tenant", "secret").Request(step[0], path, step[1])
		s.equal(step[0]+" by a policymaker", status, http.StatusUnauthorized)
		n.API.Call(t, step[0], path, step[1])
		s.dial().awaitQuotas("", false, step[2])
	}
}

func TestQuotasSurviveFailover(t *testing.T) {
	t.Parallel()
	c := startCluster(t)
	leader := c.Leader(t)
	s := newScene(t, c.Without(leader)[0].Addr("kafka"), "events")
	s.create(1)
	s.awaitBrokers(c, 3)
	must.Succeed(t, s.dial().alterQuota("client-id=raw", rawQuotas))
	s.expectThrottles()
	leader.Kill()
	s = newScene(t, c.Without(leader).Followers(t)[0].Addr("kafka"), s.name)
	s.expectThrottles()

	// The follower relays large requests that the leader does not read for a while.
	conn := s.dial()
	must.Succeed(t, conn.alterQuota("client-id=raw", "producer_byte_rate=2000000"))
	request := produceRequest(s.name, 0, encode(newBatch(strings.Repeat("v", 900_000))))
	for range 6 {
		conn.send(request)
	}
	for range 6 {
		s.wantCode("pipelined batch", response[*kmsg.ProduceResponse](conn, request).Topics[0].Partitions[0].ErrorCode, nil)
	}
}

func setVHostLimit(t testing.TB, n *brokertest.Broker, name string, value int) {
	n.API.Call(t, "PUT", "/api/vhost-limits/%2F/"+name, fmt.Sprintf(`{"value": %d}`, value))
}

func TestProducersContinueWhenThereIsRoom(t *testing.T) {
	t.Parallel()
	t.Run("single", func(t *testing.T) { fillPrefix(t, startFireMQ(t)) })
	t.Run("cluster", func(t *testing.T) { fillPrefix(t, startCluster(t).Followers(t)[0]) })
}

func fillPrefix(t *testing.T, n *brokertest.Broker) {
	const count, limit = 300, "max-bytes:team"
	s, outside := newScene(t, n.Addr("kafka"), "team"), newScene(t, n.Addr("kafka"), "outside")
	open := s.named("transaction")
	for _, s := range []*scene{s, outside, open} {
		s.create(1)
	}
	x := open.transactor("a", timeout)
	x.write(0, "a")
	setVHostLimit(t, n, limit, 100_000)
	setVHostLimit(t, n, "max-publish-rate", 300)
	producer := s.client(append(quickRetries,
		kgo.ProducerBatchMaxBytes(10_000), kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.StopProducerOnDataLossDetected())...)
	var records []*kgo.Record
	for i := range count {
		records = append(records, kgo.StringRecord(fmt.Sprintf("%01000d", i)))
	}
	want := values(records)
	done := make(chan error, 1)
	go func() { done <- producer.ProduceSync(s.ctx, records...).FirstErr() }()
	s.await("a blocked connection", true, func() any {
		return strings.Contains(n.API.Call(t, "GET", "/api/connections?columns=state", nil), `"blocked"`)
	})
	must.Succeed(t, producer.ProduceSync(s.ctx, &kgo.Record{Topic: outside.name}).FirstErr())
	s.wantCode("EndTxn", x.end(true), nil)
	s.commit(1)
	s.wantCode("a new connection", s.dial().produce(produceRequest(s.name, 0, encode(newBatch("a")))).ErrorCode, kerr.NotEnoughReplicas)
	if stored := s.dial().fetch(fetchRequest(s.name, 0, 0)).HighWatermark; stored > 110 {
		t.Errorf("%d records of 1,000 bytes are stored", stored)
	}
	setVHostLimit(t, n, limit, 1_000_000)
	must.Succeed(t, receive(s, "the producer", done))
	s.awaitEnds(count)
	s.equal("values", values(s.read(0, 0, count)), want)
}

// throttledClient runs the program that the scene is named after, with that name as its client ID. The
// program writes records of 1,000 bytes, and fails unless it reads each back once and in order.
func (s *scene) throttledClient(count int) string {
	cmd := s.java("java/Throttled.java")
	if s.name == "librdkafka" {
		cmd = exec.CommandContext(s.ctx, brokertest.Need(s, ".cache", "python-kafka", "bin", "python"), "python/throttled.py")
	}
	cmd.Args = append(cmd.Args, s.addr, s.name, strconv.Itoa(count))
	output := s.run(cmd, "")
	s.Log(output)
	s.awaitEnds(int64(count))
	return output
}

func quotaClients(t *testing.T, addr string) {
	const rates = " --add-config producer_byte_rate=100000,consumer_byte_rate=100000"
	newScene(t, addr, "tools").runTools([]toolStep{
		{"configs --alter --user CN=a,O=b --client x" + rates, `Completed`},
		{"configs --alter --user CN=a,O=b --client x --delete-config consumer_byte_rate", `Completed`},
		{"configs --alter --user alice --add-config producer_byte_rate=1048576", `^Completed updating config for user alice.\n$`},
		{"configs --alter --client-defaults" + rates, `Completed`},
		{"! configs --alter --client x --add-config producer_byte_rate=-1", `InvalidRequestException`},
		{"configs --describe --user alice", `^Quota configs for user-principal 'alice' are producer_byte_rate=1048576.0\n$`},
		{"configs --describe --entity-type clients", `^Quota configs for the default client-id are (\w+_byte_rate=100000.0(, |\n)){2}$`},
		{"configs --describe --entity-type users --entity-type clients",
			`^Quota configs for user-principal 'CN=a,O=b', client-id 'x' are producer_byte_rate=100000.0\n$`},
	})
	run := func(s *scene) {
		s.create(1)
		// Kafka begins to throttle after ten seconds' worth.
		s.equal("throttled directions", strings.Count(s.throttledClient(2000), "throttled=true"), 2)
	}
	scenarios{"java": run, "librdkafka": run}.run(t, addr)
}

func TestInteropQuotas(t *testing.T) { quotaClients(t, startFireMQ(t).Addr("kafka")) }

func TestInteropApacheKafkaQuotas(t *testing.T) {
	k := brokertest.StartKafka(t, quickJVM, "log.cleaner.enable=false")
	quotaRequests(newScene(t, k.Addr, "quotas"))
	quotaClients(t, k.Addr)
}

func TestInteropVHostLimits(t *testing.T) {
	for _, name := range []string{"java", "librdkafka"} {
		n := startFireMQ(t)
		s := newScene(t, n.Addr("kafka"), name)
		s.create(1)
		setVHostLimit(s, n, "max-publish-rate", 200)
		setVHostLimit(s, n, "max-bytes", 200_000)
		scenarios{
			s.name: func(s *scene) {
				s.equal("throttled directions", strings.Count(s.throttledClient(2000), "throttled=true"), 1)
			},
			"operator": func(s *scene) {
				n.AwaitLog(s.T, "vhost limit reached")
				setVHostLimit(s, n, "max-bytes", 10_000_000)
			},
		}.run(t, s.addr)
	}
}
