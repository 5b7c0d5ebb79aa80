package brokertest

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/harness"
	"github.com/firemq/firemq/internal/must"
)

// rabbitMQTimeout bounds a start or a stop, which take minutes on a busy machine.
const rabbitMQTimeout = 5 * time.Minute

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

// RabbitMQProgram returns the path of a script such as rabbitmqctl.
func RabbitMQProgram(name string) string { return harness.RabbitMQ{Root: RabbitMQDir()}.Program(name) }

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

	node         harness.RabbitMQ
	addresses    map[string]string
	server, epmd *harness.Process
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
	r := &RabbitMQ{addresses: map[string]string{}}
	if err := r.configure(dir, o); err != nil {
		return nil, err
	}
	var err error
	if len(o.Join) == 0 {
		r.epmd, err = harness.Start(r.command(r.node.EPMD()))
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

func (r *RabbitMQ) configure(dir string, o RabbitMQOptions) error {
	flags := append([]string{"amqp"}, o.Listeners...)
	for _, name := range append(slices.Clone(flags), "distribution", "epmd") {
		address, err := freeAddress()
		if err != nil {
			return err
		}
		r.addresses[name] = address
	}
	r.Name = "test" + Port(r.Addr("amqp")) + "@localhost"
	r.AMQPURL = "amqp://guest:guest@" + r.Addr("amqp")
	r.API = NewAPI("http://" + r.Addr("http"))
	r.node = harness.RabbitMQ{
		Root: RabbitMQDir(), Dir: dir, Home: dir, Name: r.Name,
		Ports: map[string]string{}, DistPort: Port(r.Addr("distribution")), EPMDPort: Port(r.Addr("epmd")),
		Plugins: []string{o.Plugins}, Conf: []string{o.Conf}, Advanced: o.Advanced,
	}
	for _, flag := range flags {
		r.node.Ports[flag] = Port(r.Addr(flag))
	}
	if len(o.Join) > 0 {
		r.node.Home, r.node.EPMDPort = o.Join[0].node.Home, o.Join[0].node.EPMDPort
		for _, member := range append(slices.Clone(o.Join), r) {
			r.node.Cluster = append(r.node.Cluster, member.Name)
		}
	}
	env, err := r.node.Prepare()
	r.Env = append(env, o.Env...)
	return err
}

func (r *RabbitMQ) command(program string) *exec.Cmd {
	cmd := exec.Command(program)
	cmd.Dir, cmd.Env = r.node.Dir, r.Env
	return cmd
}

// Addr returns the host:port of the listener with this flag, or "" if it is off.
func (r *RabbitMQ) Addr(flag string) string { return r.addresses[flag] }

// Pid returns the process ID of the Erlang VM.
func (r *RabbitMQ) Pid() int { return r.pid }

// Start starts the node again after Kill or Stop, and waits until it is ready.
func (r *RabbitMQ) Start() error {
	server, err := harness.StartGroup(r.command(RabbitMQProgram("rabbitmq-server")))
	if err != nil {
		return err
	}
	r.server = server
	_, err = server.AwaitOutput(rabbitMQTimeout, func(out string) bool { return strings.Contains(out, "completed with") })
	if err != nil {
		return fmt.Errorf("start RabbitMQ: %w", err)
	}
	r.pid, err = r.node.Pid()
	return err
}

// Stop ends the node in order.
func (r *RabbitMQ) Stop() error {
	if err := r.server.Signal(syscall.SIGTERM); err != nil { // the start script forwards it
		return err
	}
	if !r.server.ExitsWithin(rabbitMQTimeout) {
		return fmt.Errorf("RabbitMQ is still running %s after SIGTERM", rabbitMQTimeout)
	}
	return nil
}

// SaveQuorumQueues makes the declared quorum queues survive Kill. RabbitMQ briefly buffers their
// registration, and a queue that has lost it never answers again.
func (r *RabbitMQ) SaveQuorumQueues() error {
	cmd := r.command(RabbitMQProgram("rabbitmqctl"))
	cmd.Args = append(cmd.Args, "--node", r.Name, "eval", "[ok = dets:sync(Table) || Table <- dets:all()].")
	out, err := cmd.CombinedOutput()
	if err != nil {
		return fmt.Errorf("sync RabbitMQ's tables: %w\n%s", err, out)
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
