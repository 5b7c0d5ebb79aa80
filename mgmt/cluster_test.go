package mgmt_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/valyala/fasthttp"

	"github.com/firemq/firemq/internal/cluster/status"
	"github.com/firemq/firemq/internal/forwarded"
	"github.com/firemq/firemq/mgmt"
)

// member is a management server whose cluster the test controls. Tunnels are TCP connections.
type member struct {
	*client
	server *mgmt.Server
	admin  net.Listener

	mu      sync.Mutex
	view    status.Cluster
	leader  *member
	remote  net.Addr      // replaces the client's address
	waiting chan struct{} // receives when Add, or a stalled Forward, begins to wait
	stalled bool
}

func (m *member) change(f func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f()
}

func (m *member) Status() (view status.Cluster) {
	m.change(func() { view = m.view })
	return view
}

// Add imitates a commit that never arrives, and then wrongly reports success.
func (m *member) Add(ctx context.Context, _, _ string) error {
	m.waiting <- struct{}{}
	<-ctx.Done()
	return nil
}

func (m *member) Remove(_ context.Context, name string) error {
	return map[string]error{"a": status.ErrRetry, "b": errors.New("unsafe"), "x": status.ErrNoSuchNode}[name]
}

func (m *member) Forward(ctx context.Context, o forwarded.Origin) (net.Conn, error) {
	m.mu.Lock()
	leader, remote, stalled := m.leader, m.remote, m.stalled
	m.mu.Unlock()
	if stalled {
		m.waiting <- struct{}{}
		<-ctx.Done()
	}
	if leader == nil || stalled {
		return nil, errors.New("no majority")
	}
	if remote != nil {
		o.Remote = remote
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	defer l.Close()
	near, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		return nil, err
	}
	far, err := l.Accept()
	if err != nil {
		return nil, err
	}
	leader.server.ServeForwarded(&forwarded.Conn{Conn: far, Origin: o})
	return near, nil
}

func echoUpgrade(c *fasthttp.RequestCtx) {
	c.SetStatusCode(http.StatusSwitchingProtocols)
	c.Response.Header.Set("Connection", "Upgrade")
	c.Hijack(func(conn net.Conn) { io.Copy(conn, conn) })
}

func startMember(t *testing.T, name string) *member {
	m := &member{client: start(t), waiting: make(chan struct{}, 1)}
	m.view = status.Cluster{Leader: "a", Self: name, ID: "1", Serving: true, Nodes: []status.Node{
		{Name: "a", Role: status.Leader, Reachable: true},
		{Name: "b", Role: status.Follower, Reachable: true},
		{Name: "c", Role: status.Follower, Reachable: true},
	}}
	var err error
	if m.admin, err = net.Listen("tcp", "127.0.0.1:0"); err != nil {
		t.Fatal(err)
	}
	m.server, err = mgmt.Listen("127.0.0.1:0", mgmt.Options{
		Broker: m.s.Broker(), Node: "firemq@" + name, Cluster: m, Admin: m.admin, Fire: echoUpgrade,
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { m.server.Close(); m.server.Wait() })
	m.base = "http://" + m.server.Addr().String()
	return m
}

func startPair(t *testing.T) (leader, follower *member) {
	leader, follower = startMember(t, "a"), startMember(t, "b")
	leader.server.SetBroker(leader.s.Broker(), true)
	follower.change(func() { follower.leader = leader })
	return leader, follower
}

// responds checks the status of a request, given as "METHOD PATH", and parts of the response.
func (c *client) responds(request string, body any, code int, parts ...string) {
	c.t.Helper()
	method, path, _ := strings.Cut(request, " ")
	got := c.do(method, path, body)
	for _, part := range append(parts, "") {
		if got.status != code || !strings.Contains(got.body, part) {
			c.t.Errorf("%s: %d %.600s; want %d with %.100q", request, got.status, got.body, code, part)
		}
	}
}

type rawHTTP struct {
	net.Conn
	t  *testing.T
	in *bufio.Reader
}

const guestHeaders = " HTTP/1.1\r\nHost: h\r\nAuthorization: Basic Z3Vlc3Q6Z3Vlc3Q=\r\n"

func (m *member) open(t *testing.T, text string) rawHTTP {
	c, err := net.Dial("tcp", m.server.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	c.SetDeadline(time.Now().Add(time.Minute))
	io.WriteString(c, text)
	return rawHTTP{c, t, bufio.NewReader(c)}
}

func (c rawHTTP) expect(code int) {
	c.t.Helper()
	res, err := http.ReadResponse(c.in, nil)
	if err != nil || res.StatusCode != code {
		c.t.Fatalf("%+v, %v; want %d", res, err, code)
	}
	res.Body.Close()
}

func TestClusterForwardsRequests(t *testing.T) {
	leader, follower := startPair(t)
	follower.responds("PUT /queues/%2F/q", `{"durable":true,"arguments":{"x-queue-type":"quorum"}}`, 201)
	leader.responds("GET /queues/%2F/q", nil, 200, `"leader":"firemq@a"`)
	follower.responds("GET /queues?columns=members", nil, 200, `"members":["firemq@a","firemq@b","firemq@c"]`)
	follower.responds("HEAD /queues", nil, 200)
	follower.responds("GET /overview?columns=node", nil, 200, "firemq@a")
	follower.responds("GET /nodes/firemq@a/memory", nil, 200)
	follower.responds("POST /nodes/firemq@a/actions", `{"action":"stop"}`, 400, "this is node firemq@b")

	payload := strings.Repeat("0123456789", 500_000)
	message := `{"routing_key":"q","properties":{},"payload_encoding":"string","payload":"` + payload + `"}`
	const publish = "POST /exchanges/%2F/amq.default/publish"
	follower.as("guest", "wrong").responds(publish, message, 401)
	follower.responds(publish, message, 200)
	follower.responds("POST /queues/%2F/q/get", `{"count":1,"ackmode":"ack_requeue_false","encoding":"auto"}`, 200, payload)
	for name, code := range map[string]int{"a": 503, "b": 400, "firemq@c": 204, "x": 404} {
		follower.responds("DELETE /cluster/nodes/"+name, nil, code)
	}
}

// A node of an earlier release forwards the paths that it does not know.
func TestLeaderRefusesForwardedAwaitStop(t *testing.T) {
	_, follower := startPair(t)
	follower.responds("POST /cluster/await-stop", nil, 204)
	address := follower.server.Addr()
	tunnel, err := follower.Forward(t.Context(), forwarded.Origin{Protocol: forwarded.HTTP, Local: address, Remote: address})
	if err != nil {
		t.Fatal(err)
	}
	defer tunnel.Close()
	io.WriteString(tunnel, "POST /api/cluster/await-stop"+guestHeaders+"Content-Length: 0\r\n\r\n")
	rawHTTP{tunnel, t, bufio.NewReader(tunnel)}.expect(404)
}

func TestClusterForwardsFraming(t *testing.T) {
	_, follower := startPair(t)
	const put = "PUT /api/queues/%2F/q" + guestHeaders
	c := follower.open(t, put+"Expect: 100-continue\r\nContent-Length: 2\r\n\r\n")
	c.expect(100)
	fmt.Fprint(c, "{}", put, "Transfer-Encoding: chunked\r\n\r\n1\r\n{\r\n1\r\n}\r\n0\r\n\r\n",
		"GET /healthz", guestHeaders, "\r\n", put, "\r\nGET /fire", guestHeaders, "\r\nearly\n")
	for _, code := range []int{201, 204, 200, 204, 101} {
		c.expect(code)
	}
	if line, err := c.in.ReadString('\n'); line != "early\n" {
		t.Errorf("echo: %q, %v", line, err)
	}
	follower.open(t, put+"Expect: 100-continue\r\nContent-Length: 9999999\r\n\r\n").expect(413)
	follower.open(t, put+"Transfer-Encoding: chunked\r\n\r\n2\r\n{}\r\nzz\r\n").expect(400)
	follower.open(t, "GET /api/queues HTTP/1.0\r\n\r\n").expect(401)
	follower.server.Close()
	if _, err := c.in.ReadByte(); err != io.EOF {
		t.Errorf("a forwarded WebSocket outlived the server: %v", err)
	}
}

func TestClusterForwardsIdentity(t *testing.T) {
	leader, follower := startPair(t)
	owner := follower.as("", "")
	owner.responds("GET /users", nil, 401)
	owner.base = "http://" + follower.admin.Addr().String()
	owner.responds("GET /users", nil, 200)
	follower.change(func() { follower.remote = &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 1} })
	follower.responds("GET /users", nil, 401, "localhost")

	// The entry node's address may equal that of the leader's admin listener.
	near, far := net.Pipe()
	defer near.Close()
	origin := forwarded.Origin{Protocol: forwarded.HTTP, Local: leader.admin.Addr(), Remote: leader.admin.Addr()}
	leader.server.ServeForwarded(&forwarded.Conn{Conn: far, Origin: origin})
	io.WriteString(near, "GET /api/users HTTP/1.1\r\nHost: h\r\n\r\n")
	rawHTTP{near, t, bufio.NewReader(near)}.expect(401)
}

func TestClusterDemotion(t *testing.T) {
	leader, follower := startPair(t)
	committing := follower.open(t, "PUT /api/cluster/nodes/d"+guestHeaders+"Content-Length: 17\r\n\r\n"+`{"address":"d:1"}`)
	<-leader.waiting
	slow := leader.open(t, "PUT /api/vhosts/v"+guestHeaders+"Expect: 100-continue\r\nContent-Length: 2\r\n\r\n")
	slow.expect(100)
	leader.change(func() { leader.leader = follower })
	leader.server.SetBroker(follower.s.Broker(), false)
	committing.expect(503)
	if _, err := slow.in.ReadByte(); err != io.EOF {
		t.Errorf("a slow request kept the old broker: %v", err)
	}
	follower.responds("GET /queues", nil, 503, "has just changed") // and does not loop

	follower.change(func() { follower.stalled = true })
	follower.open(t, "GET /api/queues"+guestHeaders+"\r\n")
	<-follower.waiting
	follower.server.SetBroker(leader.s.Broker(), true) // must not wait for that request
	leader.responds("GET /overview?columns=node", nil, 200, "firemq@b")
}

func TestClusterWithoutLeader(t *testing.T) {
	m := startMember(t, "b")
	m.change(func() { m.view.Leader, m.view.Serving = "", false })
	for _, path := range []string{"//", "//healthz", "/whoami", "/nodes", "/overview?local=true", "/health/checks/alarms"} {
		m.responds("GET "+path, nil, 200)
	}
	for _, path := range []string{
		"//healthz?ready", "//fire", "/queues", "/health/checks/ready-to-serve-clients",
		"/health/checks/quorum-queues-without-elected-leaders/all-vhosts",
	} {
		m.responds("GET "+path, nil, 503, "leader")
	}
	m.responds("GET /cluster", nil, 200, `"leader":""`)
	m.responds("GET //metrics", nil, 200, "firemq_cluster_has_leader 0")
}

func TestSlowDiskIsAFinding(t *testing.T) {
	leader, _ := startPair(t)
	leader.change(func() { leader.view.Nodes[2].DiskSlow = true })
	leader.finding("cluster-node-disk-slow", "firemq@c")
}

func TestOnlyTheLeaderIsReadyWithAnUnstableDisk(t *testing.T) {
	leader, follower := startPair(t)
	for i := range leader.view.Nodes {
		leader.change(func() { leader.view.Nodes[i].DiskUnstable = true })
		follower.change(func() { follower.view.Nodes[i].DiskUnstable = true })
	}
	leader.responds("GET //healthz?ready", nil, 200)
	follower.responds("GET //healthz?ready", nil, 503, "disk stalls repeatedly")
	leader.finding("cluster-node-disk-unstable", "firemq@c")
}

func TestFollowerThatCannotForwardIsNotReady(t *testing.T) {
	leader, follower := startPair(t)
	for i, n := range leader.view.Nodes {
		leader.change(func() { leader.view.Nodes[i].ForwardingFails = n.Name != leader.view.Self })
		follower.change(func() { follower.view.Nodes[i].ForwardingFails = n.Name != leader.view.Self })
	}
	leader.responds("GET //healthz?ready", nil, 200)
	follower.responds("GET //healthz?ready", nil, 503, "cannot forward clients")
	follower.responds("GET /health/checks/ready-to-serve-clients", nil, 503, "cannot forward clients")
	leader.finding("cluster-node-not-forwarding", "firemq@c")
}

func TestClusterHealth(t *testing.T) {
	m, _ := startPair(t)
	const critical, size = "GET /health/checks/node-is-quorum-critical", "GET /health/checks/reached-target-cluster-size"
	m.responds(critical, nil, 200)
	m.responds(size, nil, 200)
	m.responds("GET /health/report", nil, 200, `"findings":[]`)

	c := &m.view.Nodes[2]
	for code, flag := range map[string]*bool{
		"recovering": &c.Recovering, "disk-full": &c.DiskFull, "throttling": &c.Throttling, "drained": &c.Drained,
	} {
		m.change(func() { *flag = true })
		m.finding("cluster-node-"+code, "firemq@c")
		m.responds("GET //metrics", nil, 200, "member_"+strings.ReplaceAll(code, "-", "_")+`{member="c"} 1`)
		if c.Recovering || c.DiskFull {
			m.responds(critical, nil, 503)
		} else {
			m.responds(critical, nil, 200)
		}
		m.change(func() { *flag = false })
	}

	healthy := *c
	m.change(func() {
		c.Diverged, c.ClaimedBy, c.ClockOffsetMillis, c.Peers = true, "node d of cluster 1", -300_000, []string{"c"}
		c.InodeAlarm, c.InodesFree = true, new(int64(3))
	})
	for _, key := range []string{"node-diverged", "node-claimed", "node-clock", "node-peer-list", "disk-alarm inodes"} {
		m.finding("cluster-"+key, "firemq@c")
	}
	m.responds("GET //metrics", nil, 200,
		`member_diverged{member="c"} 1`, `member_claimed{member="c"} 1`, `member_clock_offset_seconds{member="c"} -300`)
	m.change(func() { *c = healthy })

	m.change(func() { c.CommitDelayMillis, c.BlocksPublishers, c.CertificateExpiry = 2500, true, 1 })
	for _, key := range []string{"cluster-node-delays-commits", "cluster-disk-alarm 2", "certificate-expired"} {
		m.finding(key, "firemq@c")
	}
	m.responds("GET //metrics", nil, 200, `member_commit_delay_seconds{member="c"} 2.5`, `member_blocks_publishers{member="c"} 1`)

	m.change(func() { c.Lag, c.Damaged, c.DiskAlarm, c.Version = 5000, 1, true, "2" })
	m.change(func() { c.LogDamage, c.Compatibility = "a wrong checksum", "4.3" })
	m.responds(critical, nil, 503)
	m.responds("GET /health/checks/alarms", nil, 503, "firemq@c")
	m.responds("GET /health/checks/local-alarms", nil, 200)
	m.change(func() { c.Bucket = "s3://acme/mq" })
	m.change(func() { c.BucketError = "denied" })
	m.finding("cluster-node-bucket-failing", "firemq@c")
	for _, code := range []string{"node-behind", "node-damaged", "node-recovered", "disk-alarm", "mixed-versions", "mixed-compatibility", "mixed-buckets"} {
		m.finding("cluster-"+code, "firemq@c")
	}

	m.change(func() { c.Lag, c.Reachable, c.Address, c.Error = 0, false, "c:1", "refused" })
	m.responds(critical, nil, 503)
	m.responds(size, nil, 503)
	m.responds("GET /health/checks/alarms", nil, 200)
	m.responds("GET /nodes/firemq@c", nil, 200, `"running":false`)
	m.finding("cluster-node-unreachable", "firemq@c")
	m.finding("cluster-quorum-critical", "firemq@a")
	m.addUser("plain", "management").responds("GET /health/report", nil, 200, `"findings":[]`)
	m.responds("GET //metrics", nil, 200, `member_reachable{member="c"} 0`, "unreachable_cluster_peers_count 1")
}

func TestClusterOfStandaloneBroker(t *testing.T) {
	c := start(t)
	c.responds("GET /cluster", nil, 200, `"role":"leader"`, `"version":"9.9.9"`, `"serving":true`)
	c.responds("PUT /cluster/nodes/b", `{"address":"b:1"}`, 400, "firemq cluster init")
}
