package crash

import (
	"fmt"
	"net"
	"os"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/listeners"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/testca"
	"github.com/firemq/firemq/internal/tier"
	"github.com/firemq/firemq/test/internal/brokertest"
)

func TestDescriptorBudgetHolds(t *testing.T) {
	const limit = 1024
	tier.NeedFiles(t, 2*limit)
	for _, c := range []struct {
		name      string
		cores     int
		inherited int
		cluster   bool
	}{
		{name: "2 cores", cores: 2},
		{name: "128 cores", cores: 128},
		{name: "more loops than the limit allows", cores: 256},
		{name: "inherited descriptors", cores: 2, inherited: 300},
		{name: "cluster leader", cores: 128, cluster: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			o := withAllListeners(t)
			o.OpenFiles = limit
			o.Env = []string{fmt.Sprint("GOMAXPROCS=", c.cores)}
			if c.inherited > 0 {
				script := fmt.Sprintf(`for ((i = 0; i < %d; i++)); do exec {fd}</dev/null; done; exec "$@"`, c.inherited)
				o.Host.Prefix = []string{"bash", "-c", script, "bash"}
			}
			s := &session{t: t}
			if c.cluster {
				s.Broker = brokertest.StartCluster(t, o).Leader(t)
			} else {
				o.Data = t.TempDir()
				s.Broker = brokertest.Start(t, o)
			}
			s.conn, s.ch = dial(t, s.AMQPURL)
			must.Succeed(t, s.ch.Confirm(false))
			s.checkDescriptorBudget(limit)
		})
	}
}

func withAllListeners(t *testing.T) brokertest.Options {
	certificate := testca.SelfSigned(t, "broker")
	return brokertest.Options{
		Listeners: listeners.Flags(func(l listeners.Listener) bool { return l.Flag != "amqp" && l.Flag != "fire" && l.Flag != "http" }),
		Flags:     []string{"--tls-cert", certificate.CertFile, "--tls-key", certificate.KeyFile},
	}
}

// checkDescriptorBudget fills the broker with clients, and lets one more wait at each listener.
func (s *session) checkDescriptorBudget(limit int) {
	t := s.t
	s.declare("bulk", nil)
	_, value, _ := strings.Cut(s.API.Call(t, "GET", "/metrics", nil), "\nrabbitmq_process_max_tcp_sockets ")
	var clients int
	must.Get(fmt.Sscan(value, &clients))(t)
	if clients < limit/3 {
		t.Fatalf("the broker has room for only %d clients", clients)
	}
	// The clients' share is seven eighths of what HTTP and the clients have together.
	idle := len(must.Get(os.ReadDir(fmt.Sprintf("/proc/%d/fd", s.Pid())))(t))
	waiting := 2 * len(listeners.All)
	const spare = 32 // for storage
	if need := idle + clients + clients/7 + waiting + spare; need > limit {
		t.Fatalf("the idle broker has %d descriptors and admits %d clients, which needs a limit of %d", idle, clients, need)
	}

	var last *amqp.Connection
	for range clients - 1 {
		last = must.Get(amqp.Dial(s.AMQPURL))(t)
		t.Cleanup(closer(last))
	}
	late := make(chan error, 1)
	go func() {
		conn, err := amqp.Dial(s.AMQPURL)
		if err == nil {
			err = conn.Close()
		}
		late <- err
	}()
	s.AwaitLog(t, "the open-file limit allows no more connections")
	var others []net.Conn
	for _, l := range listeners.Clients[1:] {
		others = append(others, must.Get(net.Dial("tcp", s.Addr(l.Flag)))(t))
	}

	for range 3 {
		s.roll()
	}
	if got := must.Get(s.ch.QueueDeclarePassive("bulk", true, false, false, false, nil))(t).Messages; got != 3 {
		t.Errorf("the queue has %d messages, want 3", got)
	}
	s.API.Call(t, "GET", "/healthz", nil)
	mentions(t, s.API.Call(t, "GET", "/api/health/report", nil), "open-files-at-limit")
	if strings.Contains(s.Output(), "too many open files") {
		t.Errorf("the broker ran out of descriptors:\n%.2000s", s.Output())
	}
	select {
	case err := <-late:
		t.Fatalf("the client beyond the limit did not wait: %v", err)
	default:
	}
	for _, conn := range others {
		conn.Close()
	}
	must.Succeed(t, last.Close())
	must.Succeed(t, must.Receive(t, late))
}

func closer(conn *amqp.Connection) func() { return func() { conn.Close() } }
