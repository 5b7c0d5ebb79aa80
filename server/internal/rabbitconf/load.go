// Package rabbitconf translates RabbitMQ's configuration files and environment variables to FireMQ
// settings. A key without an equivalent is a warning, unless ignoring it would weaken security.
package rabbitconf

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/firemq/firemq/internal/plugins"
)

// Sources tells Load where to look.
type Sources struct {
	Env         func(name string) string
	Dir         string // searched for files that no variable names; "" for none
	ReadFile    func(name string) ([]byte, error)
	TotalMemory func() int64 // bytes, or 0 if unknown
}

// Value is the value of a FireMQ setting, with the RabbitMQ key and the place that it came from.
type Value struct{ Text, Key, Place string }

// Result is the translated configuration. The broker must not start if it has Errors.
type Result struct {
	Settings map[string]Value // by flag name
	Files    []string
	Warnings []string
	Errors   []error
}

type loader struct {
	Sources
	Result
	entries []entry // in increasing precedence, one for each key
	plugins []string
}

// Load reads the files in RabbitMQ's order, then the variables.
func Load(from Sources) Result {
	l := &loader{Sources: from, Result: Result{Settings: map[string]Value{}}}
	l.readConfig(l.find("RABBITMQ_CONFIG_FILE", "rabbitmq", ".conf", ".config"))
	for _, file := range l.fragments() {
		l.readConfig(file)
	}
	l.readConfig(l.find("RABBITMQ_ADVANCED_CONFIG_FILE", "advanced", ".config"))
	l.readPlugins(l.find("RABBITMQ_ENABLED_PLUGINS_FILE", "enabled_plugins"))
	if file := l.find("RABBITMQ_CONF_ENV_FILE", "rabbitmq-env.conf"); file != "" {
		l.warn("%s: this shell script is not run; set its variables in the environment", file)
	}
	l.readVariables()
	l.translate()
	return l.Result
}

func (l *loader) warn(format string, args ...any) {
	l.Warnings = append(l.Warnings, fmt.Sprintf(format, args...))
}

func (l *loader) check(err error) bool {
	if err != nil {
		l.Errors = append(l.Errors, err)
	}
	return err == nil
}

func (l *loader) add(entries ...entry) {
	for _, e := range entries {
		l.entries = slices.DeleteFunc(l.entries, func(old entry) bool {
			return old.key == e.key || e.value == "none" && strings.HasPrefix(old.key, e.key+".")
		})
		l.entries = append(l.entries, e)
	}
}

// path returns the value of a variable, or else the default location.
func (l *loader) path(variable, name string) string {
	if l.Dir == "" {
		return l.Env(variable)
	}
	return cmp.Or(l.Env(variable), filepath.Join(l.Dir, name))
}

// find returns "" for a missing file. RabbitMQ starts without it, even if a variable names it.
func (l *loader) find(variable, name string, extensions ...string) (found string) {
	path := l.path(variable, name)
	if path == "" {
		return ""
	}
	for _, extension := range append(extensions, "") {
		if _, err := os.Stat(path + extension); errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if found == "" {
			found = path + extension
		} else if extension != "" {
			l.check(fmt.Errorf("both %s and %s exist; name one in %s", found, path+extension, variable))
		}
	}
	if found == "" && l.Env(variable) != "" {
		l.warn("%s: %s does not exist", variable, path)
	}
	return found
}

// fragments lists conf.d, or the directory or pattern in RABBITMQ_CONFIG_FILES, in name order.
func (l *loader) fragments() (files []string) {
	const variable = "RABBITMQ_CONFIG_FILES"
	path := l.path(variable, "conf.d")
	if path == "" {
		return nil
	}
	dir, pattern := filepath.Dir(path), filepath.Base(path)
	if info, err := os.Stat(path); err == nil && info.IsDir() {
		dir, pattern = path, "*.conf"
	}
	// filepath.Glob would hide a directory that cannot be read.
	list, err := os.ReadDir(dir)
	if !errors.Is(err, fs.ErrNotExist) {
		l.check(err)
	}
	for _, f := range list {
		if ok, _ := filepath.Match(pattern, f.Name()); ok && !f.IsDir() {
			files = append(files, filepath.Join(dir, f.Name()))
		}
	}
	if files == nil && l.Env(variable) != "" {
		l.warn("%s: no configuration file matches %s", variable, path)
	}
	return files
}

func (l *loader) read(file string) (text string, ok bool) {
	if file == "" {
		return "", false
	}
	b, err := l.ReadFile(file)
	if err != nil {
		return "", l.check(fmt.Errorf("cannot read RabbitMQ configuration %s: %w", file, err))
	}
	return string(b), true
}

func (l *loader) readConfig(file string) {
	text, ok := l.read(file)
	if !ok {
		return
	}
	l.Files = append(l.Files, file)
	if filepath.Ext(file) == ".config" {
		entries, err := parseErlang(file, text)
		l.check(err)
		l.add(entries...)
		return
	}
	entries, errs := parseConf(file, text, l.Env)
	l.Errors = append(l.Errors, errs...)
	l.add(entries...)
}

// readPlugins only warns: a security plugin has no effect without keys, and those are fatal.
func (l *loader) readPlugins(file string) {
	text, _ := l.read(file)
	list, err := parseList(file, text)
	if !l.check(err) {
		return
	}
	for _, p := range list {
		l.enablePlugin(entry{key: p.text, place: p.place})
		if p.text == "rabbitmq_event_exchange" {
			l.set("event-exchange", "true", entry{key: p.text, place: p.place})
		} else if !slices.Contains(plugins.BuiltIn, p.text) && !slices.Contains(plugins.Libraries, p.text) {
			l.warn("%s: plugin %s is not supported", p.place, p.text)
		}
	}
}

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

var ignoredVariables = []string{
	"ERLANG_COOKIE", "NODENAME", "MNESIA_BASE", "MNESIA_DIR", "LOG_BASE", "ENABLED_PLUGINS",
	"VM_MEMORY_HIGH_WATERMARK", "SSL_CERTFILE", "SSL_KEYFILE",
}

func (l *loader) readVariables() {
	for _, name := range []string{"RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS", "RABBITMQ_SERVER_START_ARGS"} {
		if text := l.Env(name); text != "" {
			entries, err := parseArguments(name, text)
			if l.check(err) && entries == nil {
				l.warn("%s: Erlang VM arguments are ignored", name)
			}
			l.add(entries...)
		}
	}
	for _, v := range variables {
		name := "RABBITMQ_" + v[0]
		if value := l.Env(name); value != "" {
			l.add(entry{v[1], value, name})
		} else if value, ok := l.read(l.Env(name + "_FILE")); ok {
			l.add(entry{v[1], strings.TrimRight(normalize(value), "\n"), name + "_FILE"})
		}
	}
	if ip, port := l.Env("RABBITMQ_NODE_IP_ADDRESS"), l.Env("RABBITMQ_NODE_PORT"); ip+port != "" {
		// As in RabbitMQ, the files take precedence over these two.
		l.setClientListener("amqp", entry{"listeners.tcp", ip + ":" + cmp.Or(port, "5672"), "RABBITMQ_NODE_PORT"})
	}
	for _, name := range ignoredVariables {
		if l.Env("RABBITMQ_"+name) != "" {
			l.warn("RABBITMQ_%s has no FireMQ equivalent and is ignored", name)
		}
	}
}
