package harness

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/firemq/firemq/internal/listeners"
)

// RabbitMQ describes a RabbitMQ node on the loopback address.
type RabbitMQ struct {
	Root string // the conda environment, as an absolute path
	Dir  string // for the node's files
	Data string // "": below Dir
	Home string // for the Erlang cookie, which a cluster shares

	Name    string   // of the Erlang node
	Cluster []string // the names of all nodes, or nil
	// Ports has the listeners by FireMQ's flags. Each gets its plugin.
	Ports              map[string]string
	DistPort, EPMDPort string

	Plugins  []string // further ones
	Conf     []string // further lines of rabbitmq.conf
	Advanced string   // advanced.config
}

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

// Program returns the path of a script such as rabbitmqctl. The wrappers in bin/ are bypassed, because
// they change the working directory and may pick another Erlang cookie.
func (r RabbitMQ) Program(name string) string {
	return filepath.Join(r.Root, "lib", "rabbitmq", "sbin", name)
}

// EPMD returns the path of Erlang's port mapper. It must run first, or the node starts one that outlives it.
func (r RabbitMQ) EPMD() string { return filepath.Join(r.Root, "bin", "epmd") }

// Prepare writes the configuration, and returns the environment of the server, its tools and EPMD.
func (r RabbitMQ) Prepare() (env []string, _ error) {
	conf := []string{"distribution.listener.interface = 127.0.0.1"}
	for i, name := range r.Cluster {
		conf = append(conf, fmt.Sprintf("cluster_formation.classic_config.nodes.%d = %s", i+1, name))
	}
	plugins := slices.Clone(r.Plugins)
	for _, flag := range slices.Sorted(maps.Keys(r.Ports)) {
		lines, ok := rabbitMQListeners[flag]
		if !ok {
			return nil, fmt.Errorf("rabbitMQListeners has no entry for %q", flag)
		}
		conf = append(conf, fmt.Sprintf(lines, r.Ports[flag]))
		plugins = append(plugins, listeners.Named(flag).Plugin)
	}
	plugins = slices.DeleteFunc(plugins, func(name string) bool { return name == "" })
	if err := os.MkdirAll(r.Dir, 0o700); err != nil {
		return nil, err
	}
	for name, content := range map[string]string{
		"rabbitmq.conf":   strings.Join(append(conf, r.Conf...), "\n") + "\n",
		"advanced.config": cmp.Or(r.Advanced, "[]."),
		"plugins":         "[" + strings.Join(plugins, ",") + "].",
	} {
		if err := os.WriteFile(r.file(name), []byte(content), 0o600); err != nil {
			return nil, err
		}
	}
	const noBusyWaiting = "+sbwt none +sbwtdcpu none +sbwtdio none" // which would count as CPU time
	return []string{
		"PATH=" + filepath.Join(r.Root, "bin") + ":" + os.Getenv("PATH"),
		"LANG=C.UTF-8",
		"HOME=" + r.Home,
		"ERL_EPMD_ADDRESS=127.0.0.1",
		"ERL_EPMD_PORT=" + r.EPMDPort,
		"RABBITMQ_NODENAME=" + r.Name,
		"RABBITMQ_DIST_PORT=" + r.DistPort,
		"RABBITMQ_MNESIA_BASE=" + cmp.Or(r.Data, r.file("data")),
		"RABBITMQ_LOG_BASE=" + r.file("log"),
		"RABBITMQ_PID_FILE=" + r.file("pid"),
		"RABBITMQ_CONFIG_FILE=" + r.file("rabbitmq.conf"),
		"RABBITMQ_ADVANCED_CONFIG_FILE=" + r.file("advanced.config"),
		"RABBITMQ_ENABLED_PLUGINS_FILE=" + r.file("plugins"),
		"RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS=" + noBusyWaiting,
		"RABBITMQ_CTL_ERL_ARGS=" + noBusyWaiting,
	}, nil
}

// Pid returns the process ID of the running Erlang VM.
func (r RabbitMQ) Pid() (int, error) {
	text, err := os.ReadFile(r.file("pid"))
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(strings.TrimSpace(string(text)))
}

func (r RabbitMQ) file(name string) string { return filepath.Join(r.Dir, name) }
