package rabbitconf

import (
	"cmp"
	"fmt"
	"os"
	"regexp"
	"strings"

	"github.com/firemq/firemq/internal/secretfile"
)

// environment is the place of a variable that rabbitmq-env.conf does not set.
const environment = "environment"

// variables maps RABBITMQ_* variables to keys. The SSL ones are those of older container images.
var variables = [][2]string{
	{"DEFAULT_USER", "default_user"},
	{"DEFAULT_PASS", "default_pass"},
	{"DEFAULT_VHOST", "default_vhost"},
	{"DEFINITIONS_FILE", "load_definitions"},
	{"SSL_CACERTFILE", "ssl_options.cacertfile"},
	{"SSL_VERIFY", "ssl_options.verify"},
	{"SSL_FAIL_IF_NO_PEER_CERT", "ssl_options.fail_if_no_peer_cert"},
}

// classifiedVariables have a rule of their own.
var classifiedVariables = []string{
	"ERLANG_COOKIE", "NODENAME", "USE_LONGNAME", "DIST_PORT", "MNESIA_BASE", "MNESIA_DIR", "QUORUM_DIR", "STREAM_DIR",
	"LOG_BASE", "VM_MEMORY_HIGH_WATERMARK", "SSL_CERTFILE", "SSL_KEYFILE",
}

var vmArguments = []string{"RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS", "RABBITMQ_SERVER_START_ARGS"}

func (l *loader) readVariables() {
	for _, name := range vmArguments {
		if text := l.env(name); text != "" {
			parameters, err := parseArguments(name, text)
			if l.check(err) && parameters == nil {
				l.warn("%s: Erlang VM arguments are ignored", name)
			}
			l.replace(parameters)
		}
	}
	for _, v := range variables {
		name := "RABBITMQ_" + v[0]
		if value := l.env(name); value != "" {
			l.add(entry{v[1], value, name})
		} else if file := l.env(name + "_FILE"); file != "" {
			l.add(entry{v[1], l.readSecret(name, file), name + "_FILE"})
		}
	}
	if ip, port := l.env("RABBITMQ_NODE_IP_ADDRESS"), l.env("RABBITMQ_NODE_PORT"); ip+port != "" {
		// As in RabbitMQ, the files take precedence over these two.
		l.setListener("amqp", address(ip, cmp.Or(port, "5672")), entry{key: "listeners.tcp", place: "RABBITMQ_NODE_PORT"})
	}
	for _, name := range classifiedVariables {
		name = "RABBITMQ_" + name
		if l.Env(name) != "" {
			l.add(entry{key: name, place: environment})
		} else if a, ok := l.script[name]; ok {
			l.add(entry{key: name, place: a.place})
		}
	}
}

func (l *loader) readSecret(variable, file string) string {
	text, _ := l.read(file)
	value, err := secretfile.Value(file, []byte(text))
	if err != nil {
		l.check(fmt.Errorf("%w, or give the exact value in %s", err, variable))
	}
	return value
}

// assignment is a variable of rabbitmq-env.conf.
type assignment struct {
	value, place string
	computed     bool // only a shell could tell the value
}

// env returns a RABBITMQ_* variable from the environment, or else from rabbitmq-env.conf.
func (l *loader) env(name string) string {
	a, value := l.script[name], l.Env(name)
	switch {
	case l.ignores(name):
		return ""
	case value != "":
		return value
	case a.computed:
		delete(l.script, name)
		l.check(fmt.Errorf("%s: FireMQ does not run this script, so the value of %s is unknown; "+
			"set that variable in the environment, or set --%s %[2]s", a.place, name, Ignore))
		return ""
	}
	return a.value
}

var (
	assignmentLine = regexp.MustCompile(`^(?:export\s+)?(\w+)=(.*)$`)
	plainWord      = regexp.MustCompile("^(?:'([^']*)'|\"([^\"`\\\\]*)\"|([^\\s'\"`\\\\;&|<>()]*))(?:\\s+#.*)?$")
	shellExpansion = regexp.MustCompile(`\$(\(|\{\w*[^\w}])`)
	shellControl   = regexp.MustCompile(`^(if|case|for|while)\s`)
)

// readScript takes the plain assignments from rabbitmq-env.conf, where RABBITMQ_ is optional.
func (l *loader) readScript(file, text string) {
	shell, conditional := map[string]assignment{}, false
	for i, line := range strings.Split(normalize(text), "\n") {
		line = strings.TrimSpace(line)
		a := assignment{place: fmt.Sprintf("%s:%d", file, i+1)}
		if strings.ContainsRune(line, 0) {
			l.check(fmt.Errorf("%s: invalid encoding; save the file as UTF-8", a.place))
			return
		}
		m := assignmentLine.FindStringSubmatch(line)
		if m == nil {
			if line != "" && line[0] != '#' {
				l.warn("%s: FireMQ reads only the assignments of this script, and does not run this line", a.place)
				conditional = conditional || shellControl.MatchString(line)
			}
			continue
		}
		word := plainWord.FindStringSubmatch(m[2])
		a.computed = conditional || word == nil || shellExpansion.MatchString(word[2]+word[3])
		if !a.computed {
			a.value = word[1] + os.Expand(word[2]+word[3], func(name string) string {
				value := cmp.Or(shell[name].value, l.Env(name))
				a.computed = a.computed || shell[name].computed || value == "" && name == "HOSTNAME"
				return value
			})
		}
		shell[m[1]] = a
		l.script["RABBITMQ_"+strings.TrimPrefix(m[1], "RABBITMQ_")] = a
	}
}
