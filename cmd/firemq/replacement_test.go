//go:build unix

package main

import (
	"bufio"
	"encoding/json"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/firemq/firemq/mgmt"
)

// deployment is a broker process, and the environment that its operator's commands share with it.
type deployment struct {
	*process
	t     *testing.T
	env   map[string]string
	log   string
	ready struct{ Msg, AMQP, Fire, HTTP string }
}

func newDeployment(t *testing.T) *deployment {
	root := t.TempDir()
	return &deployment{t: t, env: map[string]string{
		"SYS_PREFIX": root, "FIREMQ_DATA": filepath.Join(root, "firemq"), "FIREMQ_LOG_FORMAT": "json",
		"FIREMQ_AMQP": "127.0.0.1:0", "FIREMQ_FIRE": "127.0.0.1:0", "FIREMQ_HTTP": "127.0.0.1:0",
		"RABBITMQ_DEFAULT_USER": "app", "RABBITMQ_DEFAULT_PASS": "pw",
	}}
}

func (d *deployment) write(name, text string) {
	path := filepath.Join(d.env["SYS_PREFIX"], name)
	os.MkdirAll(filepath.Dir(path), 0o700)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		d.t.Fatal(err)
	}
}

// launch starts the broker under a program name. All of its output must be JSON.
func (d *deployment) launch(name string) {
	d.t.Helper()
	p := newProcess(d.t, d.env["SYS_PREFIX"])
	d.process, p.Args[0] = p, name
	for k, v := range d.env {
		p.Env = append(p.Env, k+"="+v)
	}
	out, _ := p.StdoutPipe()
	p.Stderr, p.out = p.Stdout, bufio.NewReader(out)
	if err := p.Start(); err != nil {
		d.t.Fatal(err)
	}
	d.t.Cleanup(func() { p.Wait() })
	for d.ready.Msg = ""; d.ready.Msg != "Server startup complete"; {
		line, _ := p.out.ReadString('\n')
		if d.log += line; json.Unmarshal([]byte(line), &d.ready) != nil {
			d.t.Fatalf("not JSON, or no startup message:\n%s", d.log)
		}
	}
}

func (d *deployment) expect(line string, status int, pattern string) []string {
	d.t.Helper()
	got := runWith(d.t.Context(), d.env, "", strings.Fields(line)...)
	match := regexp.MustCompile(pattern).FindStringSubmatch(got.out + got.err)
	if got.status != status || match == nil {
		d.t.Fatalf("%s: %+v, want status %d and %s", line, got, status, pattern)
	}
	return match
}

func (d *deployment) get(url string, status int, text string) {
	d.t.Helper()
	res, err := http.Get("http://" + url)
	if err != nil {
		d.t.Fatal(err)
	}
	defer res.Body.Close()
	if body, _ := io.ReadAll(res.Body); res.StatusCode != status || !strings.Contains(string(body), text) {
		d.t.Errorf("%s: %s %.200s, want %d and %s", url, res.Status, body, status, text)
	}
}

func TestReplacesRabbitMQServer(t *testing.T) {
	d := newDeployment(t)
	d.env["RABBITMQ_DEFAULT_VHOST"] = "shop"
	d.write("mnesia/rabbit@host/data", "")
	d.write("etc/rabbitmq/rabbitmq.conf", "default_permissions.read = ^a\ncollect_statistics = fine")
	d.write("etc/rabbitmq/conf.d/1.conf",
		"prometheus.tcp.ip = 127.0.0.1\nprometheus.tcp.port = 0\nprometheus.return_per_object_metrics = true")
	d.expect("rabbitmq-plugins enable --offline rabbitmq_management", 0, "unchanged")
	d.expect("config check "+d.env["SYS_PREFIX"]+"/etc/rabbitmq/rabbitmq.conf", 0, "warning: .*conf:2")
	d.launch("rabbitmq-server")
	if !strings.Contains(d.log, "RABBITMQ DATA FOUND") || !strings.Contains(d.log, "conf:2: collect_statistics") {
		t.Errorf("missing warnings:\n%s", d.log)
	}
	d.expect("rabbitmqctl -s list_vhosts", 0, "^shop\n$")
	d.expect("rabbitmqctl -s list_users", 0, `^app\t\[administrator\]\n$`)
	d.expect("rabbitmqctl -s list_permissions -p shop", 0, `^app\t\.\*\t\.\*\t\^a\n$`)
	d.expect("rabbitmq-diagnostics check_port_connectivity", 0, "Successfully")
	d.expect("ctl declare-queue q --vhost shop", 0, "declared")
	metrics := "127.0.0.1:" + d.expect("rabbitmqctl status", 0, `(\d+), protocol: http/prometheus`)[1]
	d.get(metrics+"/metrics", 200, `rabbitmq_endpoint="per-object"`)
	d.get("app:pw@"+metrics+"/api/users", 404, "")
	d.get(d.ready.HTTP+"/api/users", 401, "")
	d.expect("ctl overview --url http://"+d.ready.HTTP, 1, "wrong user or password")
	d.expect("ctl overview --url http://app:pw@"+d.ready.HTTP, 0, "Broker")
	d.expect("rabbitmqctl stop", 0, "Stopping")
	rest, _ := io.ReadAll(d.out)
	if !regexp.MustCompile(`^(\{.*\}\n)+$`).Match(rest) || !strings.Contains(string(rest), `"timeout":"8s"`) {
		t.Errorf("want only JSON, with units:\n%s", rest)
	}
}

func TestOwnerResetsPassword(t *testing.T) {
	d := newDeployment(t)
	d.env["FIREMQ_DATA"] += strings.Repeat("x", 150) // too long for a socket address
	d.env["FIREMQ_HTTP"] = "off"
	d.write("etc/rabbitmq/rabbitmq.conf", "only rabbitmq-server reads this invalid file")
	d.launch("firemq")
	if info, err := os.Stat(filepath.Join(d.env["FIREMQ_DATA"], "run")); err != nil || info.Mode().Perm() != 0o700 {
		t.Errorf("socket directory: %v, %v", info, err)
	}
	d.expect("rabbitmqctl change_password app new", 0, "Changing")
	d.expect("rabbitmqctl add_vhost v", 0, "Adding")
	d.Process.Kill()
	d.Wait()
	d.expect("health", 1, "health check failed")
	d.expect("ctl overview --data "+d.env["FIREMQ_DATA"], 1, "check that the broker is running")
	d.launch("firemq") // over the stale socket
	d.expect("health", 0, "^ok\n$")
	d.expect("rabbitmqctl report", 0, "Listeners")
	d.expect("rabbitmqctl authenticate_user app new", 0, "Success")
	d.expect("rabbitmqctl authenticate_user app pw", 65, "invalid credentials")
	d.expect("rabbitmqctl -s list_permissions -p v", 0, "^$")
	d.expect("rabbitmqctl add_user guest guest", 0, "Adding")
	d.expect("rabbitmqctl set_user_tags guest administrator", 0, "Setting")
	d.expect("ctl add-vhost w", 0, "added")
	d.expect("rabbitmqctl -s list_permissions -p w", 0, "^guest")
}

func TestStatusShowsTheLimitOfClientSockets(t *testing.T) {
	d := newDeployment(t)
	d.launch("firemq")
	limits := d.expect("rabbitmqctl status", 0, `Total: \d+, limit: (\d+)\nSockets: 0, limit: (\d+)\n`)
	if limits[1] == limits[2] {
		t.Errorf("the socket limit %s includes the reserved descriptors", limits[2])
	}
	d.get(d.ready.HTTP+"/metrics", 200, "\nrabbitmq_process_max_tcp_sockets "+limits[2]+"\n")
}

func TestDoctorFindsABrokerWithoutAMQP(t *testing.T) {
	d := newDeployment(t)
	d.env["FIREMQ_AMQP"] = "off"
	d.expect("doctor", 0, "Broker +no broker is listening on the configured ports\n")
	d.launch("firemq")
	d.env["FIREMQ_HTTP"] = d.ready.HTTP
	d.expect("doctor", 0, "HTTP: in use\nBroker +FireMQ is running\n")
	d.env["FIREMQ_DATA"] = t.TempDir()
	d.expect("doctor", 0, "HTTP: in use\nBroker +unknown: ")
}

func TestDoctorListsTheTLSPortsOfHTTP(t *testing.T) {
	d := newDeployment(t)
	d.env["FIREMQ_TLS_CERT"], d.env["FIREMQ_TLS_KEY"] = "cert.pem", "key.pem"
	d.expect("doctor --amqp off --amqps off --fires off --https 127.0.0.1:0 --metrics-tls 127.0.0.1:0", 0,
		"HTTPS: free\nPort 0 +Metrics over TLS: free\n")
}

func TestHealthChecksWithoutAdminSocket(t *testing.T) {
	d := newDeployment(t)
	d.env["FIREMQ_EPHEMERAL"] = "true"
	d.launch("firemq")
	d.env["FIREMQ_HTTP"], d.env["FIREMQ_AMQP"] = d.ready.HTTP, d.ready.AMQP
	d.expect("health", 0, "ok")
	d.expect("health --http off", 0, "ok")
	d.expect("health --http nonsense", 1, "--http")
	d.expect("doctor", 0, "HTTP: in use\nBroker +FireMQ is running")
	d.expect("rabbitmq-diagnostics -q ping", 0, "Ping succeeded")
	d.expect("rabbitmq-diagnostics -q check_running", 0, "fully booted")
	d.expect("rabbitmqctl list_users", 69, "wrong user or password")
	d.env["FIREMQ_HTTP_URL"], d.env["FIREMQ_USER"], d.env["FIREMQ_PASS"] = "http://"+d.ready.HTTP, "app", "pw"
	d.expect("rabbitmqctl stop_app", 0, "Stopping")
	d.env["FIREMQ_USER"], d.env["FIREMQ_PASS"] = "", ""
	d.expect("rabbitmq-diagnostics -q check_running", 69, "not running")
}

func TestOperatorCommands(t *testing.T) {
	d := newDeployment(t)
	d.launch("firemq")
	d.expect("version", 0, `^FireMQ \S+\ncommit .+\ngo\d`)
	d.expect("ctl add-vhost v", 0, "added")
	d.expect("ctl set-permissions app --vhost v", 0, "set")
	d.expect(`ctl declare-queue a --arg x-dead-letter-exchange="7" --arg x-dead-letter-routing-key=123`, 0, "declared")
	d.expect("ctl list queues", 0, `exchange":"7","x-dead-letter-routing-key":"123"`)
	d.expect("ctl declare-queue z --vhost v", 0, "declared")
	amqp := " --vhost v --url amqp://app:pw@" + d.ready.AMQP
	d.expect("pub -q z m --priority 3 --vhost v --url fire://app:pw@"+d.ready.Fire, 0, "1 message")
	d.expect("pub -q z m --priority 4 -H h=1 -n 1500"+amqp, 0, "1500 messages")
	d.expect("pub -q absent m"+amqp, 1, "queue 'absent' not found")
	d.expect("pub absent key m"+amqp, 1, "no exchange 'absent'")
	d.expect("ctl get z --count 2 --vhost v", 0, `"priority":3.*\n.*"h":"1".*"priority":4`)
	d.expect("ctl publish amq.default a m", 0, "published")
	d.expect("ctl list queues -A --sort depth", 0, `^VHOST.*\nv +z .*\n/ +a `)
	d.expect("ctl purge z --vhost v", 0, "1501 messages removed")
	d.expect("ctl memory", 0, `^[^_]*exchanges and bindings[^_]*$`)
}

func TestToolsAcceptBothNodeNames(t *testing.T) {
	d := newDeployment(t)
	d.env["FIREMQ_PRODUCT"], d.env["RABBITMQ_NODENAME"] = "RabbitMQ", "hare@mq1"
	d.launch("rabbitmq-server")
	d.expect("config check", 0, "RABBITMQ_NODENAME +applied")
	d.expect("rabbitmqctl cluster_status", 0, `Running Nodes\s+hare@mq1\n`)
	for _, name := range []string{"hare@mq1", mgmt.NodeName()} {
		d.expect("rabbitmq-queues grow "+name+" all", 0, "Growing")
	}
	d.expect("rabbitmq-queues grow hare@mq2 all", 64, "not a member")
	d.expect("ctl memory", 0, "program code") // FireMQ's category, which RabbitMQ calls code
}
