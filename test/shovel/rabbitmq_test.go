//go:build linux

package shovel_test

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"testing"

	"github.com/firemq/firemq/internal/ports"
	"github.com/firemq/firemq/internal/procgroup"
	"github.com/firemq/firemq/test/internal/brokertest"
)

var messages = flag.Int("messages", 60_000, "messages in TestInteropMigrate")

// spawn starts a process group that is killed at the end of the test, or earlier by kill.
func spawn(t testing.TB, cmd *exec.Cmd) (kill func()) {
	cmd.SysProcAttr = brokertest.DieWithParent(syscall.SIGTERM)
	procgroup.Isolate(cmd)
	check(cmd.Start())
	kill = sync.OnceFunc(func() {
		if cmd.ProcessState == nil {
			procgroup.Signal(cmd, syscall.SIGKILL)
			cmd.Wait()
		}
	})
	t.Cleanup(kill)
	return kill
}

func startRabbitMQ(t testing.TB) (n *node, pidFile string) {
	return startRabbitMQWith(t, "rabbitmq_shovel_management, rabbitmq_federation_management", "")
}

// startRabbitMQWith takes a list of plugins that includes management, and further lines of rabbitmq.conf.
func startRabbitMQWith(t testing.TB, plugins, conf string) (n *node, pidFile string) {
	server := brokertest.Need(t, filepath.Join(brokertest.RabbitMQDir(), "lib", "rabbitmq", "sbin", "rabbitmq-server"))
	dir, p, bin := t.TempDir(), must(ports.Free(4)), filepath.Join(brokertest.RabbitMQDir(), "bin")
	config := fmt.Sprintf("listeners.tcp.default = %s\nmanagement.tcp.ip = 127.0.0.1\nmanagement.tcp.port = %d\n"+
		"distribution.listener.interface = 127.0.0.1\n%s\n", local(p[0]), p[1], conf)
	check(os.WriteFile(dir+"/rabbitmq.conf", []byte(config), 0o600))
	check(os.WriteFile(dir+"/plugins", []byte("["+plugins+"]."), 0o600))
	spawn(t, exec.Command(bin+"/epmd", "-address", "127.0.0.1", "-port", fmt.Sprint(p[3])))
	n = newNode(t, p)
	n.launch = func() {
		cmd := exec.Command(server)
		cmd.Dir, cmd.Env = dir, []string{
			"PATH=" + bin + ":" + os.Getenv("PATH"), "LANG=C.UTF-8", "HOME=" + dir, "RABBITMQ_NODENAME=source@localhost",
			fmt.Sprint("RABBITMQ_DIST_PORT=", p[2]), fmt.Sprint("ERL_EPMD_PORT=", p[3]), "ERL_EPMD_ADDRESS=127.0.0.1",
			"RABBITMQ_MNESIA_BASE=" + dir + "/data", "RABBITMQ_LOG_BASE=" + dir + "/log", "RABBITMQ_PID_FILE=" + dir + "/pid",
			"RABBITMQ_CONFIG_FILE=" + dir + "/rabbitmq.conf", "RABBITMQ_ENABLED_PLUGINS_FILE=" + dir + "/plugins",
			"RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS=+sbwt none +sbwtdcpu none +sbwtdio none",
			"RABBITMQ_SERVER_START_ARGS=-rabbit channel_tick_interval 500", // how often it checks for timeouts
		}
		n.kill = spawn(t, cmd)
		brokertest.Eventually(t, 5*timeout, "RabbitMQ", func() bool {
			status, _ := n.request("GET", "/api/health/checks/ready-to-serve-clients", nil)
			return status == 200
		})
	}
	n.launch()
	return n, dir + "/pid"
}

func TestInteropMigrate(t *testing.T) {
	src, _ := startRabbitMQ(t)
	dest, each, queues := startFireMQ(t), *messages/2, []string{"classic", "quorum"}
	for _, q := range queues {
		src.declare(q, object{"x-queue-type": q})
		src.fill(q, each, 100)
	}
	src.declare("single", object{"x-queue-type": "quorum", "x-single-active-consumer": true})
	src.fill("single", 10, 100)
	src.declare("stream", object{"x-queue-type": "stream"})
	migrate := func() (*exec.Cmd, func()) {
		cmd := exec.Command(brokertest.Binary(t), "migrate", "--yes", "--from", src.http, "--url", dest.http)
		cmd.Stdout, cmd.Stderr = t.Output(), t.Output()
		return cmd, spawn(t, cmd)
	}
	// A length limit keeps the migration from finishing before both kills.
	const limit = "/api/operator-policies/%2F/limit"
	dest.call("PUT", limit, object{"pattern": "", "definition": object{"max-length": each * 9 / 10, "overflow": "reject-publish"}})
	reach := func(percent int, next string) {
		moved := 0
		brokertest.Eventually(t, 10*timeout, next, func() bool {
			moved = dest.depth("classic") + dest.depth("quorum")
			return moved >= *messages*percent/100
		})
		t.Logf("%d messages moved: %s", moved, next)
	}
	_, killCommand := migrate()
	reach(20, "killing FireMQ and the command")
	dest.kill()
	killCommand()
	dest.launch()
	cmd, _ := migrate()
	reach(50, "killing RabbitMQ")
	src.kill()
	dest.call("DELETE", limit, nil)
	src.launch()
	if cmd.Wait() != nil { // RabbitMQ was killed before the report was complete
		t.Log("running the command again")
		cmd, _ = migrate()
		check(cmd.Wait())
	}
	dest.kill()
	dest.launch()
	dest.drain("single", 10)
	for _, q := range queues {
		equal(t, q+" on RabbitMQ", src.depth(q), 0)
		t.Logf("%s: all %d messages arrived, with %d duplicates", q, each, dest.drain(q, each))
	}
}
