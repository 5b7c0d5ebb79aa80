package brokertest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/ports"
	"github.com/firemq/firemq/internal/procgroup"
)

// RabbitMQ is a running RabbitMQ node.
type RabbitMQ struct {
	AMQPURL string
	Pid     int // of the Erlang VM
}

// StartRabbitMQ runs a node on loopback until the test ends. plugins is a comma-separated list, and
// conf has further lines of rabbitmq.conf. Like Need, it skips the test if RabbitMQ is missing.
func StartRabbitMQ(t testing.TB, plugins, conf string) *RabbitMQ {
	t.Helper()
	return StartRabbitMQWith(t, plugins, conf, "[].")
}

// StartRabbitMQWith is StartRabbitMQ with the content of an advanced.config.
func StartRabbitMQWith(t testing.TB, plugins, conf, advanced string) *RabbitMQ {
	t.Helper()
	check := func(err error) {
		if t.Helper(); err != nil {
			t.Fatal(err)
		}
	}
	script, dir := Need(t, RabbitMQDir(), "lib", "rabbitmq", "sbin", "rabbitmq-server"), t.TempDir()
	port, err := ports.Free(3)
	check(err)
	file := func(name string) string { return filepath.Join(dir, name) }
	conf = fmt.Sprintf("listeners.tcp.default = 127.0.0.1:%d\ndistribution.listener.interface = 127.0.0.1\n%s\n", port[0], conf)
	check(os.WriteFile(file("rabbitmq.conf"), []byte(conf), 0o600))
	check(os.WriteFile(file("plugins"), []byte("["+plugins+"]."), 0o600))
	check(os.WriteFile(file("advanced.config"), []byte(advanced), 0o600))
	log, err := os.Create(file("output"))
	check(err)
	defer log.Close()
	bin := filepath.Join(RabbitMQDir(), "bin")
	// epmd runs first and in the foreground. The node would otherwise start one that outlives it.
	for _, cmd := range []*exec.Cmd{exec.Command(filepath.Join(bin, "epmd")), exec.Command(script)} {
		cmd.Dir, cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = dir, log, log, DieWithParent(syscall.SIGTERM)
		cmd.Env = []string{
			"PATH=" + bin + ":" + os.Getenv("PATH"), "LANG=C.UTF-8", "HOME=" + dir,
			fmt.Sprintf("RABBITMQ_NODENAME=test%d@localhost", port[0]), fmt.Sprint("RABBITMQ_DIST_PORT=", port[1]),
			"ERL_EPMD_ADDRESS=127.0.0.1", fmt.Sprint("ERL_EPMD_PORT=", port[2]),
			"RABBITMQ_MNESIA_BASE=" + file("data"), "RABBITMQ_LOG_BASE=" + file("log"), "RABBITMQ_PID_FILE=" + file("pid"),
			"RABBITMQ_CONFIG_FILE=" + file("rabbitmq.conf"), "RABBITMQ_ENABLED_PLUGINS_FILE=" + file("plugins"),
			"RABBITMQ_ADVANCED_CONFIG_FILE=" + file("advanced.config"),
			"RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS=+sbwt none +sbwtdcpu none +sbwtdio none",
		}
		procgroup.Isolate(cmd)
		check(cmd.Start())
		t.Cleanup(func() {
			procgroup.Signal(cmd, syscall.SIGKILL)
			cmd.Wait()
		})
	}
	Eventually(t, 5*time.Minute, "RabbitMQ starts", func() bool {
		out, _ := os.ReadFile(file("output"))
		if strings.Contains(string(out), "BOOT FAILED") {
			t.Fatalf("%s", out)
		}
		return strings.Contains(string(out), "completed with")
	})
	text, _ := os.ReadFile(file("pid"))
	pid, err := strconv.Atoi(strings.TrimSpace(string(text)))
	check(err)
	return &RabbitMQ{AMQPURL: fmt.Sprint("amqp://guest:guest@127.0.0.1:", port[0]), Pid: pid}
}
