// Package nodefiles locates the files that RabbitMQ's server and tools share: the plugin list, the
// PID file and the log.
package nodefiles

import (
	"cmp"
	"os"
	"path/filepath"
	"strings"

	"github.com/firemq/firemq/internal/nodename"
	"github.com/firemq/firemq/server"
)

// Env looks up an environment variable.
type Env func(name string) (string, bool)

func (env Env) get(name string) string {
	value, _ := env(name)
	return value
}

// Sources returns the sources of a broker that runs under the name rabbitmq-server.
func (env Env) Sources() *server.Sources {
	return &server.Sources{Env: env, File: env.get("FIREMQ_CONFIG"), RabbitMQDir: env.get("SYS_PREFIX") + "/etc/rabbitmq"}
}

// Paths are the places that RabbitMQ would use.
type Paths struct {
	Plugins, PID, Log string
	// PIDIsNamed reports that RABBITMQ_PID_FILE gives PID, so that a script relies on the file.
	PIDIsNamed bool
}

// Locate applies RabbitMQ's variables, including those of rabbitmq-env.conf, and its defaults. With
// an error, the paths omit the variables that could not be read.
func (env Env) Locate() (Paths, error) {
	from := env.Sources()
	var errs []error
	variable := func(name string) string {
		value, err := from.RabbitMQVariable("RABBITMQ_" + name)
		errs = append(errs, err)
		return value
	}
	node := variable("NODENAME")
	if !strings.Contains(node, "@") {
		host, err := os.Hostname()
		errs = append(errs, err)
		node = nodename.Variables{Name: node, UseLongName: variable("USE_LONGNAME")}.On(host)
	}
	prefix := env.get("SYS_PREFIX")
	home := cmp.Or(env.get("FIREMQ_RABBITMQ_HOME"), prefix+"/var/lib/rabbitmq")
	base := cmp.Or(variable("MNESIA_BASE"), filepath.Join(home, "mnesia"))
	nodeDir := filepath.Clean(cmp.Or(variable("MNESIA_DIR"), filepath.Join(base, node)))
	pid := variable("PID_FILE")
	log := variable("LOGS")
	if log == "" || log[0] == '-' || strings.HasPrefix(log, "syslog:") || strings.HasPrefix(log, "exchange:") {
		log = filepath.Join(cmp.Or(variable("LOG_BASE"), prefix+"/var/log/rabbitmq"), node+".log")
	}
	paths := Paths{
		Plugins:    cmp.Or(variable("ENABLED_PLUGINS_FILE"), filepath.Join(from.RabbitMQDir, "enabled_plugins")),
		PID:        cmp.Or(pid, nodeDir+".pid"),
		PIDIsNamed: pid != "",
		Log:        log,
	}
	return paths, cmp.Or(errs...)
}
