package brokertest

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/listeners"
	"github.com/firemq/firemq/internal/must"
)

// rabbitMQTimeout bounds a start or a stop, which take minutes on a busy machine.
const rabbitMQTimeout = 5 * time.Minute

// rabbitMQListeners has the lines of rabbitmq.conf for each of FireMQ's flags. The verb is the port.
var rabbitMQListeners = map[string]string{
	"amqp":      "listeners.tcp.default = 127.0.0.1:%s",
	"amqps":     "listeners.ssl.default = 127.0.0.1:%s",
	"mqtt":      "mqtt.listeners.tcp.1 = 127.0.0.1:%s",
	"mqtts":     "mqtt.listeners.ssl.default = 127.0.0.1:%s",
	"stomp":     "stomp.listeners.tcp.1 = 127.0.0.1:%s",
	"stream":    "stream.listeners.tcp.1 = 127.0.0.1:%[1]s\nstream.advertised_host = 127.0.0.1\nstream.advertised_port = %[1]s",
	"web-mqtt":  "web_mqtt.tcp.ip = 127.0.0.1\nweb_mqtt.tcp.port = %s",
	"web-stomp": "web_stomp.tcp.ip = 127.0.0.1\nweb_stomp.tcp.port = %s",
	"http":      "management.tcp.ip = 127.0.0.1\nmanagement.tcp.port = %s",
	"metrics":   "prometheus.tcp.ip = 127.0.0.1\nprometheus.tcp.port = %s",
}

// RabbitMQDir returns the conda environment that "make rabbitmq" installs RabbitMQ into.
func RabbitMQDir() string {
	dir := cmp.Or(os.Getenv("FIREMQ_RABBITMQ_DIR"), filepath.Join(".cache", "rabbitmq"))
	if filepath.IsAbs(dir) {
		return dir
	}
	return filepath.Join(Root(), dir)
}

// RabbitMQVersion returns the version of the installed RabbitMQ, or "".
func RabbitMQVersion() string {
	found, _ := filepath.Glob(filepath.Join(RabbitMQDir(), "lib", "rabbitmq", "plugins", "rabbit-*"))
	if len(found) == 0 {
		return ""
	}
	return strings.TrimPrefix(filepath.Base(found[0]), "rabbit-")
}

// RabbitMQProgram returns the path of a script such as rabbitmqctl. The wrappers in bin/ are
// bypassed, because they change the working directory and may pick another Erlang cookie.
func RabbitMQProgram(name string) string {
	return filepath.Join(RabbitMQDir(), "lib", "rabbitmq", "sbin", name)
}

// RabbitMQOptions configure a RabbitMQ node.
type RabbitMQOptions struct {
	// Listeners are opened besides amqp, with their plugins. They are named by FireMQ's flags.
	Listeners []string
	Plugins   string   // further plugins, separated by commas
	Conf      string   // further lines of rabbitmq.conf
	Advanced  string   // advanced.config
	Env       []string // further variables, as NAME=value
	// Join has all members of a running cluster for the node to join. The node uses the epmd and the
	// cookie of the first.
	Join []*RabbitMQ
}

// RabbitMQ is a node on the loopback address that keeps its ports and data through restarts.
type RabbitMQ struct {
	Name    string // of the Erlang node
	AMQPURL string
	API     API      // needs the listener "http"
	Env     []string // with which RabbitMQ's tools reach the node

	dir          string
	addresses    map[string]string
	server, epmd *Process
	pid          int
}

// StartRabbitMQ runs a node until the test ends. Like Need, it skips the test if RabbitMQ is missing.
func StartRabbitMQ(t testing.TB, o RabbitMQOptions) *RabbitMQ {
	t.Helper()
	Need(t, RabbitMQProgram("rabbitmq-server"))
	r := must.Get(LaunchRabbitMQ(t.TempDir(), o))(t)
	t.Cleanup(r.Close)
	return r
}

// LaunchRabbitMQ starts a node that outlives single tests, with its files in dir. The caller must
// close it.
func LaunchRabbitMQ(dir string, o RabbitMQOptions) (*RabbitMQ, error) {
	r := &RabbitMQ{dir: dir, addresses: map[string]string{}}
	if err := r.configure(o); err != nil {
		return nil, err
	}
	// epmd runs first and in the foreground. The node would otherwise start one that outlives it.
	var err error
	if len(o.Join) == 0 {
		r.epmd, err = spawn(r.command(filepath.Join(RabbitMQDir(), "bin", "epmd")))
	}
	if err == nil {
		err = r.Start()
	}
	if err != nil {
		r.Close()
		return nil, err
	}
	return r, nil
}

func (r *RabbitMQ) configure(o RabbitMQOptions) error {
	flags := append([]string{"amqp"}, o.Listeners...)
	for _, name := range append(slices.Clone(flags), "distribution", "epmd") {
		address, err := freeAddress()
		if err != nil {
			return err
		}
		r.addresses[name] = address
	}
	conf := []string{"distribution.listener.interface = 127.0.0.1"}
	r.Name = "test" + Port(r.Addr("amqp")) + "@localhost"
	founder := r
	if len(o.Join) > 0 {
		founder = o.Join[0]
		for i, member := range append(slices.Clone(o.Join), r) {
			conf = append(conf, fmt.Sprintf("cluster_formation.classic_config.nodes.%d = %s", i+1, member.Name))
		}
	}
	plugins := []string{o.Plugins}
	for _, flag := range flags {
		lines, ok := rabbitMQListeners[flag]
		if !ok {
			return fmt.Errorf("rabbitMQListeners has no entry for %q", flag)
		}
		conf = append(conf, fmt.Sprintf(lines, Port(r.Addr(flag))))
		plugins = append(plugins, listeners.Named(flag).Plugin)
	}
	plugins = slices.DeleteFunc(plugins, func(name string) bool { return name == "" })
	for name, content := range map[string]string{
		"rabbitmq.conf":   strings.Join(append(conf, o.Conf, ""), "\n"),
		"advanced.config": cmp.Or(o.Advanced, "[]."),
		"plugins":         "[" + strings.Join(plugins, ",") + "].",
	} {
		if err := os.WriteFile(r.file(name), []byte(content), 0o600); err != nil {
			return err
		}
	}

	r.AMQPURL = "amqp://guest:guest@" + r.Addr("amqp")
	r.API = NewAPI("http://" + r.Addr("http"))
	const noBusyWaiting = "+sbwt none +sbwtdcpu none +sbwtdio none"
	r.Env = append([]string{
		"PATH=" + filepath.Join(RabbitMQDir(), "bin") + ":" + os.Getenv("PATH"),
		"LANG=C.UTF-8",
		"HOME=" + founder.dir, // for a cookie of its own
		"ERL_EPMD_ADDRESS=127.0.0.1",
		"ERL_EPMD_PORT=" + Port(founder.Addr("epmd")),
		"RABBITMQ_NODENAME=" + r.Name,
		"RABBITMQ_DIST_PORT=" + Port(r.Addr("distribution")),
		"RABBITMQ_MNESIA_BASE=" + r.file("data"),
		"RABBITMQ_LOG_BASE=" + r.file("log"),
		"RABBITMQ_PID_FILE=" + r.file("pid"),
		"RABBITMQ_CONFIG_FILE=" + r.file("rabbitmq.conf"),
		"RABBITMQ_ADVANCED_CONFIG_FILE=" + r.file("advanced.config"),
		"RABBITMQ_ENABLED_PLUGINS_FILE=" + r.file("plugins"),
		"RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS=" + noBusyWaiting,
		"RABBITMQ_CTL_ERL_ARGS=" + noBusyWaiting,
	}, o.Env...)
	return nil
}

func (r *RabbitMQ) file(name string) string { return filepath.Join(r.dir, name) }

func (r *RabbitMQ) command(program string) *exec.Cmd {
	cmd := exec.Command(program)
	cmd.Dir, cmd.Env = r.dir, r.Env
	return cmd
}

// Addr returns the host:port of the listener with this flag, or "" if it is off.
func (r *RabbitMQ) Addr(flag string) string { return r.addresses[flag] }

// Pid returns the process ID of the Erlang VM.
func (r *RabbitMQ) Pid() int { return r.pid }

// Start starts the node again after Kill or Stop, and waits until it is ready.
func (r *RabbitMQ) Start() error {
	server, err := spawnGroup(r.command(RabbitMQProgram("rabbitmq-server")))
	if err != nil {
		return err
	}
	r.server = server
	_, err = server.awaitOutput(rabbitMQTimeout, func(out string) bool { return strings.Contains(out, "completed with") })
	if err != nil {
		return fmt.Errorf("start RabbitMQ: %w", err)
	}
	text, err := os.ReadFile(r.file("pid"))
	if err != nil {
		return err
	}
	r.pid, err = strconv.Atoi(strings.TrimSpace(string(text)))
	return err
}

// Stop ends the node in order.
func (r *RabbitMQ) Stop() error {
	if err := r.server.Signal(syscall.SIGTERM); err != nil { // the start script forwards it
		return err
	}
	if !r.server.exitsWithin(rabbitMQTimeout) {
		return fmt.Errorf("RabbitMQ is still running %s after SIGTERM", rabbitMQTimeout)
	}
	return nil
}

// Kill ends the node as kill -9 does.
func (r *RabbitMQ) Kill() { r.server.Kill() }

// Close kills the node and its epmd.
func (r *RabbitMQ) Close() {
	r.Kill()
	r.epmd.Kill()
}
