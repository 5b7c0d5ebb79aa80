package rabbitconf

import (
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// A test that uses default ports has a network of its own.

// fixture is the environment of one rabbitmq-server and its tools.
type fixture struct {
	*testing.T
	dir string
	env []string
}

func newFixture(t *testing.T, port string, env ...string) *fixture {
	dir := t.TempDir()
	return &fixture{t, dir, append([]string{
		"SYS_PREFIX=" + dir, "HOME=" + dir, "RABBITMQ_MNESIA_BASE=" + dir, "RABBITMQ_NODE_PORT=" + port, "RABBITMQ_NODENAME=test-" + port,
	}, env...)}
}

func (f *fixture) command(line string) *exec.Cmd {
	return &exec.Cmd{Path: brokertest.Binary(f.T), Args: strings.Fields(line), Dir: f.dir, Env: f.env}
}

func (f *fixture) start() *brokertest.Process {
	p := brokertest.Spawn(f.T, f.command("rabbitmq-server"))
	p.AwaitLog(f.T, "Server startup complete")
	return p
}

func (f *fixture) expect(line string, succeeds bool, text string) {
	f.Helper()
	out, err := f.command(line).CombinedOutput()
	if (err == nil) != succeeds || !strings.Contains(string(out), text) {
		f.Errorf("%s: %v: %s; want %q", line, err, out, text)
	}
}

// expectRefusal does not hang if the broker starts.
func (f *fixture) expectRefusal(program, pattern string) {
	f.Helper()
	p := brokertest.Spawn(f.T, f.command(program))
	p.AwaitLog(f.T, pattern)
	if status := p.Wait(f.T); status != 1 {
		f.Errorf("the status is %d", status)
	}
}

func listens(port string) bool {
	c, err := net.Dial("tcp", "127.0.0.1:"+port)
	if err == nil {
		c.Close()
	}
	return err == nil
}

func TestServersShareAHostAsRoot(t *testing.T) {
	if !brokertest.Isolate(t) {
		return
	}
	first, second := newFixture(t, "5701"), newFixture(t, "5702")
	first.start()
	p := second.start()
	p.AwaitLog(t, "optional listener is off.*listener=fire")
	p.AwaitLog(t, "optional listener is off.*listener=http")
	if !listens("5673") || !listens("15672") {
		t.Error("the first process has not opened the default ports")
	}
	first.expect("rabbitmqctl status", true, "port: 5701")
	second.expect("rabbitmqctl status", true, "port: 5702")
	second.expect("firemq ctl declare-queue second", true, "declared")
	second.expect("rabbitmqctl list_queues", true, "second")
	second.expect("firemq health", true, "ok")
	second.expect("firemq ctl overview --user guest", false, "another broker")
	first.expect("firemq ctl overview --user guest", true, "Broker")

	shell := &fixture{t, first.dir, []string{"RABBITMQ_MNESIA_BASE=" + first.dir}} // it names no port
	shell.expect("rabbitmqadmin -u guest -p guest list vhosts", true, "/")

	second.expect("rabbitmqctl stop", true, "Stopping")
	for _, line := range []string{"rabbitmqctl stop", "rabbitmq-diagnostics ping", "rabbitmqadmin list queues", "firemq ctl declare-queue q"} {
		second.expect(line, false, "another broker than the one with the AMQP port 5702")
	}
	second.expect("firemq health", false, "Misdirected")
	second.expect("firemq ctl overview --url http://127.0.0.1:15672", true, "Broker")
	first.expect("rabbitmq-diagnostics ping", true, "succeeded")
}

func TestRequestedPortsAreRequiredAsRoot(t *testing.T) {
	if !brokertest.Isolate(t) {
		return
	}
	newFixture(t, "5701").start()
	for variable, want := range map[string]string{
		"FIREMQ_FIRE=5673":                             "FireMQ protocol port :5673 is in use",
		"FIREMQ_HTTP=15672":                            "HTTP port :15672 is in use",
		"RABBITMQ_ENABLED_PLUGINS=rabbitmq_management": "HTTP port :15672 is in use",
		"RABBITMQ_NODE_PORT=5701":                      "AMQP port :5701 is in use",
		"RABBITMQ_NODE_PORT=5673":                      "AMQP port :5673 is in use.*FIREMQ_FIRE=off",
	} {
		newFixture(t, "5702", variable).expectRefusal("rabbitmq-server", want)
	}
	newFixture(t, "5702").expectRefusal("firemq", "FireMQ protocol port :5673 is in use")
}

func TestOptionalPortsYieldToOwnListenersAsRoot(t *testing.T) {
	if !brokertest.Isolate(t) {
		return
	}
	f := newFixture(t, "15672", "FIREMQ_METRICS=127.0.0.1:5673")
	f.start()
	f.expect("rabbitmqctl status", true, "port: 15672, protocol: amqp")
	f.expect("rabbitmqctl status", true, "port: 5673, protocol: http/prometheus")
}

func TestMissingPluginFileEnablesNoPluginAsRoot(t *testing.T) {
	if !brokertest.Isolate(t) {
		return
	}
	file := filepath.Join(t.TempDir(), "plugins")
	f := newFixture(t, "5701", "RABBITMQ_ENABLED_PLUGINS_FILE="+file)
	for program, want := range map[string]bool{"rabbitmq-server": false, "firemq": true} {
		p := brokertest.Spawn(t, f.command(program))
		p.AwaitLog(t, "Server startup complete")
		if listens("15672") != want {
			t.Errorf("%s: the management port is open: %t", program, !want)
		}
		p.Kill()
	}
	f.expect("rabbitmq-plugins enable --offline rabbitmq_management", true, "written")
	if text := string(must.Get(os.ReadFile(file))(t)); text != "[rabbitmq_management].\n" {
		t.Errorf("the file has %s", text)
	}
}

func TestInteropMissingPluginFileEnablesNoPluginOnRabbitMQ(t *testing.T) {
	r := brokertest.StartRabbitMQ(t, brokertest.RabbitMQOptions{
		Plugins: "rabbitmq_management", // in the file that the variable replaces
		Conf:    "management.tcp.ip = 127.0.0.1\nmanagement.tcp.port = " + brokertest.Port(brokertest.FreeAddress(t)),
		Env:     []string{"RABBITMQ_ENABLED_PLUGINS_FILE=" + filepath.Join(t.TempDir(), "plugins")},
	})
	list := exec.Command(brokertest.RabbitMQProgram("rabbitmq-diagnostics"), "-n", r.Name, "listeners")
	list.Env = r.Env
	if text := string(must.Get(list.CombinedOutput())(t)); !strings.Contains(text, "protocol: amqp") || strings.Contains(text, "protocol: http") {
		t.Errorf("the listeners are %s", text)
	}
}
