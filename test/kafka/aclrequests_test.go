package kafka

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// wantACLRequests creates, lists and deletes ACLs as an administrator.
func wantACLRequests(t *testing.T, n *brokertest.Broker, when string, want error) {
	t.Helper()
	s := newScene(t, n.Addr("kafka"), "pay")
	c := s.dial()
	creation := &kmsg.CreateACLsRequest{Creations: []aclEntry{topicACL("*", allow, kmsg.ACLOperationRead, s.name)}}
	deletion := &kmsg.DeleteACLsRequest{Filters: []kmsg.DeleteACLsRequestFilter{{ResourceType: 1, ResourcePatternType: 1, Operation: 1, PermissionType: 1}}}
	s.wantCode("create "+when, call[*kmsg.CreateACLsResponse](c, creation).Results[0].ErrorCode, want)
	s.wantCode("list "+when, call[*kmsg.DescribeACLsResponse](c, allACLs()).ErrorCode, want)
	s.wantCode("delete "+when, call[*kmsg.DeleteACLsResponse](c, deletion).Results[0].ErrorCode, want)
}

func restartWith(t *testing.T, n *brokertest.Broker, flag string) {
	n.Options.Flags = append(n.Options.Flags, flag)
	n.Crash(t)
}

func mustRun(t *testing.T, arguments ...string) {
	t.Helper()
	if result := brokertest.Run(t, "", nil, arguments...); result.Code != 0 {
		t.Fatalf("%v: %s", arguments, result.Stderr)
	}
}

// restoredCopy starts a broker on a backup of n.
func restoredCopy(t *testing.T, n *brokertest.Broker) *brokertest.Broker {
	archive := writeFile(t, []byte(n.API.Call(t, "POST", "/api/backup", nil)))
	restored := newNode(t)
	mustRun(t, "restore", archive, "--data", restored.Options.Data)
	restored.Start(t)
	return restored
}

func TestACLRequestsOnOldDataNeedAnOperator(t *testing.T) {
	t.Parallel()
	n := openFixture(t, "format10-kafka", populateFormat10)
	s := newScene(t, n.Addr("kafka"), "pay")
	wantACLRequests(t, n, "after the upgrade", kerr.SecurityDisabled)
	n.AwaitLog(t, "--kafka-acl-requests on")

	n.API.Call(t, "POST", "/api/definitions", `{"global_parameters": [{"name": "internal_kafka_acls", "value": true}]}`)
	for _, method := range []string{"GET", "PUT", "DELETE"} {
		_, err := n.API.Try(method, "/api/global-parameters/internal_kafka_acls", `{"value": true}`)
		s.equal(method+" of the parameter fails", err != nil, true)
	}
	restartWith(t, n, "--node-name=renamed")
	wantACLRequests(t, n, "with another name", kerr.SecurityDisabled)
	marker := must.Get(os.ReadFile(filepath.Join(n.Options.Data, "node.json")))(t)
	s.equal("format", strings.TrimSpace(string(marker)), `{"format":10}`)

	restored := restoredCopy(t, n)
	wantACLRequests(t, restored, "after a restore", kerr.SecurityDisabled)
	restartWith(t, restored, "--kafka-acl-requests=on")
	wantACLRequests(t, restored, "with the setting", nil)

	s.wantCtl(n, "add-kafka-acl intern deny read topic pay", "1 Kafka ACL added")
	wantACLRequests(t, n, "after the operator's ACL", nil)
	wantACLRequests(t, restoredCopy(t, n), "after a restore without ACLs", nil)
}

func TestACLRequestsOnNewData(t *testing.T) {
	t.Parallel()
	wantACLRequests(t, restoredCopy(t, startFireMQ(t, "--kafka=off")), "with a later listener", nil)
	n := openFixture(t, "format10-clusterid", func(*testing.T, *brokertest.Broker) {})
	wantACLRequests(t, n, "on a directory of release 0.3.0", nil)
}

func TestACLsApplyWithoutACLRequests(t *testing.T) {
	t.Parallel()
	n := startFireMQ(t, "--kafka-acl-requests=off")
	s := newScene(t, n.Addr("kafka"), "pay")
	s.create(1)
	addUser(t, n, "app", allPermissions)
	s.wantCtl(n, "add-kafka-acl app deny all topic pay", "1 Kafka ACL added")
	wantACLRequests(t, n, "with the setting", kerr.SecurityDisabled)
	s.wantAccess("app", 1, kerr.TopicAuthorizationFailed)
}

func TestACLRequestsAfterAFailover(t *testing.T) {
	t.Parallel()
	old := openFixture(t, "format10-kafka", populateFormat10)
	old.Stop(t)
	mustRun(t, "cluster", "init", "--data", old.Options.Data)
	c := brokertest.NewCluster(t, nodeOptions())
	c[0].Options.Data = old.Options.Data
	c.Start(t)
	failOver := func() *brokertest.Broker {
		leader := c.Leader(t)
		leader.Kill()
		c.Leader(t)
		leader.Start(t)
		return c.Leader(t)
	}
	s := newScene(t, c[0].Addr("kafka"), "pay")
	s.await("cluster version 9", true, func() any {
		return strings.Contains(c[0].API.Call(t, "GET", "/api/cluster", ""), `"cluster_version":9`)
	})
	leader := failOver()
	wantACLRequests(t, leader, "on old data", kerr.SecurityDisabled)
	s.wantCtl(leader, "add-kafka-acl intern deny read topic pay", "1 Kafka ACL added")
	s.wantCtl(leader, "delete-kafka-acl intern deny read topic pay", "1 Kafka ACL deleted")
	wantACLRequests(t, failOver(), "after the operator's ACL", nil)
}
