package kafka

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

type aclEntry = kmsg.CreateACLsRequestCreation

const allow, deny = kmsg.ACLPermissionTypeAllow, kmsg.ACLPermissionTypeDeny

func topicACL(user string, permission kmsg.ACLPermissionType, op kmsg.ACLOperation, topic string) aclEntry {
	return aclEntry{
		ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: topic, ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral,
		Principal: "User:" + user, Host: "*", Operation: op, PermissionType: permission,
	}
}

// allACLs has 1, which means any, for each enumeration.
func allACLs() *kmsg.DescribeACLsRequest {
	return &kmsg.DescribeACLsRequest{ResourceType: 1, ResourcePatternType: 1, Operation: 1, PermissionType: 1}
}

func (c *rawConn) createACLs(list ...aclEntry) {
	for _, r := range call[*kmsg.CreateACLsResponse](c, &kmsg.CreateACLsRequest{Creations: list}).Results {
		must.Succeed(c.s, kerr.ErrorForCode(r.ErrorCode))
	}
}

// deleteACLs deletes all, and returns their number.
func (c *rawConn) deleteACLs() int {
	filters := []kmsg.DeleteACLsRequestFilter{{ResourceType: 1, ResourcePatternType: 1, Operation: 1, PermissionType: 1}}
	result := call[*kmsg.DeleteACLsResponse](c, &kmsg.DeleteACLsRequest{Filters: filters}).Results[0]
	must.Succeed(c.s, kerr.ErrorForCode(result.ErrorCode))
	return len(result.MatchingACLs)
}

func (c *rawConn) listACLs(filter *kmsg.DescribeACLsRequest) (list []string) {
	described := call[*kmsg.DescribeACLsResponse](c, filter)
	must.Succeed(c.s, kerr.ErrorForCode(described.ErrorCode))
	for _, r := range described.Resources {
		for _, a := range r.ACLs {
			list = append(list, fmt.Sprint(aclEntry{
				ResourceType: r.ResourceType, ResourceName: r.ResourceName, ResourcePatternType: r.ResourcePatternType,
				Principal: a.Principal, Host: a.Host, Operation: a.Operation, PermissionType: a.PermissionType,
			}))
		}
	}
	slices.Sort(list)
	return list
}

// wantCtl runs a command, whose output must contain want.
func (s *scene) wantCtl(n *brokertest.Broker, line, want string) {
	s.Helper()
	got := brokertest.Run(s.T, "", []string{"FIREMQ_HTTP_URL=" + n.HTTPURL}, strings.Fields("ctl "+line)...)
	if !strings.Contains(got.Stdout+got.Stderr, want) {
		s.Fatalf("ctl %s: want %q\n%s%s", line, want, got.Stdout, got.Stderr)
	}
}

func TestOperatorManagesUsersWithACLs(t *testing.T) {
	t.Parallel()
	n := startFireMQ(t)
	s := newScene(t, n.Addr("kafka"), "orders")
	addUser(t, n, "operator", "")
	addUser(t, n, "amqp", allPermissions)
	s.wantCode("list without a right or ACLs", call[*kmsg.DescribeACLsResponse](s.dial().login("amqp"), allACLs()).ErrorCode, kerr.SecurityDisabled)
	s.wantCtl(n, "add-kafka-acl operator allow alter cluster", "1 Kafka ACL added")
	s.wantCode("list without a right", call[*kmsg.DescribeACLsResponse](s.dial().login("amqp"), allACLs()).ErrorCode, kerr.ClusterAuthorizationFailed)

	operator := kadm.NewClient(s.client(password("operator", "secret")))
	for user, want := range map[string]error{"app": nil, "amqp": kerr.ClusterAuthorizationFailed} {
		altered, err := operator.AlterUserSCRAMs(s.ctx, nil, []kadm.UpsertSCRAM{{User: user, Mechanism: kadm.ScramSha256, Iterations: 4096, Password: "new"}})
		s.wantError("credentials of "+user, cmp.Or(err, altered[user].Err), want)
	}
	s.dial().login("operator").createACLs(topicACL("app", allow, kmsg.ACLOperationAll, s.name))
	must.Succeed(s, s.roundTrip(kgo.SASL(scram.Auth{User: "app", Pass: "new"}.AsSha256Mechanism())))

	s.wantCtl(n, "list kafka-acls", "User:app")
	s.wantCtl(n, "add-kafka-acl app allow consume topic orders", "invalid operation")
	s.wantCtl(n, "delete-kafka-acl app allow all topic orders --prefixed", "no Kafka ACL has exactly")
	s.wantCtl(n, "delete-kafka-acl app allow all topic orders", "1 Kafka ACL deleted")
	for _, action := range []string{"create", "delete"} {
		n.AwaitLog(t, "action=acl."+action+` vhost=/ acl="allow all on literal topic 'orders' for User:app from \*"`)
	}
}

func TestDenyEndsRunningReaders(t *testing.T) {
	t.Parallel()
	n := startFireMQ(t)
	addUser(t, n, "app", allPermissions)
	s := newScene(t, n.Addr("kafka"), "payroll")
	s.create(2)
	newScene(t, s.addr, "later").create(1)
	ch := s.channel(strings.Replace(n.AMQPURL, "guest:guest", "app:secret", 1))
	cancelled := ch.NotifyCancel(make(chan string, 2))
	must.Succeed(s, ch.Qos(1, 0, false))
	for _, stream := range []string{"payroll-0", "later"} {
		must.Get(ch.Consume(stream, stream, false, false, false, false, nil))(s)
	}
	reader, waiting := s.dial().login("app"), fetchRequest(s.name, 0, 0)
	waiting.MaxWaitMillis = int32(timeout.Milliseconds())
	reader.send(waiting)

	s.dial().createACLs(topicACL("app", deny, kmsg.ACLOperationRead, s.name))
	s.produce(0, "secret")
	s.equal("bytes for the waiting fetch", len(response[*kmsg.FetchResponse](reader, waiting).Topics[0].Partitions[0].RecordBatches), 0)
	s.wantCode("next fetch", reader.fetch(waiting).ErrorCode, kerr.TopicAuthorizationFailed)
	s.equal("cancelled consumer", receive(s, "a cancellation", cancelled), "payroll-0")

	must.Succeed(s, s.channel(n.AMQPURL).QueueBind("later", "2", s.name, false, amqp.Table{orderArgument: int64(2)}))
	s.equal("consumer of a later partition", receive(s, "a cancellation", cancelled), "later")
}

func TestDenyStopsTheUsersShovels(t *testing.T) {
	t.Parallel()
	n := startFireMQ(t)
	s := newScene(t, n.Addr("kafka"), "payroll")
	s.create(1)
	for _, user := range []string{"policymaker", "administrator"} {
		addUser(t, n, user, allPermissions)
		n.API.Call(t, "PUT", "/api/users/"+user, `{"password": "secret", "tags": "`+user+`"}`)
		s.wantCtl(n, "add-kafka-acl "+user+" deny read,write topic payroll --from 127.0.0.1", "2 Kafka ACLs added")
		s.wantCtl(n, "declare-queue "+user, "declared")
		s.wantCtl(n, "publish amq.default "+user+" forged", "")
		for op, ends := range map[string][]any{"read": {s.name, user}, "write": {user, s.name}} {
			n.API.As(user, "secret").Call(t, "PUT", "/api/parameters/shovel/%2F/"+user+op,
				fmt.Sprintf(`{"value": {"src-uri": "amqp://", "src-queue": %q, "dest-uri": "amqp://", "dest-queue": %q}}`, ends...))
			n.AwaitLog(t, "for user '"+user+"': a Kafka ACL denies "+op)
		}
	}
	s.awaitEnds(0)
}

func TestACLsSurviveAFailover(t *testing.T) {
	t.Parallel()
	c := startCluster(t)
	leader := c.Leader(t)
	addUser(t, leader, "app", allPermissions)
	s := newScene(t, c.Without(leader)[0].Addr("kafka"), "topic0")
	s.create(2)
	var list []aclEntry
	for i := range 1200 {
		list = append(list, topicACL("app", deny, kmsg.ACLOperationAll, fmt.Sprint("topic", i)))
	}
	s.dial().createACLs(list...)
	leader.Kill()
	s = newScene(t, c.Without(leader).Leader(t).Addr("kafka"), s.name)
	s.wantAccess("app", 1, kerr.TopicAuthorizationFailed)
	s.equal("deleted ACLs", s.dial().deleteACLs(), len(list))
	s.wantAccess("app", 1, nil)
}

// checkACLsNeedAllNodes is a step of a rolling upgrade from 0.2.0. n is a leader of this release.
func (s *scene) checkACLsNeedAllNodes(n *brokertest.Broker, upgraded bool) {
	wantACLRequests(s.T, n, "before the operator's ACL", kerr.SecurityDisabled)
	_, err := n.API.Try("POST", "/api/definitions", `{"users": [{"name": "app", "password": "secret", "tags": ""}], "kafka_acls": [
		{"vhost": "/", "principal": "User:app", "permission": "deny", "operation": "all", "resource_type": "topic", "resource_name": "*"}]}`)
	s.equal("import refused", strings.Contains(fmt.Sprint(err), "upgrade all nodes"), !upgraded)
	_, err = n.API.Try("GET", "/api/users/app", nil)
	s.equal("user imported", err == nil, upgraded)
	request := &kmsg.CreateACLsRequest{Creations: []aclEntry{topicACL("app", deny, kmsg.ACLOperationRead, "payroll")}}
	s.equal("ACL accepted", call[*kmsg.CreateACLsResponse](s.dial(), request).Results[0].ErrorCode == 0, upgraded)
}

func TestInteropACLTool(t *testing.T) {
	s := newScene(t, startFireMQ(t).Addr("kafka"), "acls")
	s.runTools([]toolStep{
		{"acls --add --allow-principal User:app --producer --topic orders --transactional-id payments", `Adding ACLs`},
		{"acls --add --deny-principal User:app --deny-host 192.0.2.1 --operation Read --topic or --resource-pattern-type prefixed", `Adding ACLs`},
		{"! acls --add --deny-principal Group:staff --topic orders", `invalid principal`},
		{"acls --list --topic orders --resource-pattern-type match", `host=192.0.2.1, operation=READ, permissionType=DENY`},
		{"acls --remove --force --topic orders --resource-pattern-type match", ``},
		{"acls --list", `^Current.*TRANSACTIONAL_ID.*\n(.*ALLOW.*\n){2}\s*$`},
	})
}

func TestDenyNamesItsEffects(t *testing.T) {
	t.Parallel()
	n := startFireMQ(t)
	s := newScene(t, n.Addr("kafka"), "archive")
	s.wantCtl(n, "add-kafka-acl * deny write topic archive", "note: Outside Kafka, a Deny in vhost '/' affects all users, including 'guest'")
	s.wantCtl(n, "diagnose", "A Kafka Deny ACL also restricts other protocols")
	s.dial().createACLs(topicACL("app", deny, kmsg.ACLOperationRead, s.name))
	n.AwaitLog(t, "affects 'app'. The broker refuses: consuming")
}
