// Package rabbitconf translates RabbitMQ's configuration files and environment variables to FireMQ
// settings. One table, in rules.go and the keys_*.go files, classifies every key. The Erlang format,
// variables and enabled plugins are first converted to keys of rabbitmq.conf.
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

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/linkdef"
	"github.com/firemq/firemq/internal/nodename"
)

// Sources tells Load where to look.
type Sources struct {
	Env         func(name string) string
	Dir         string // searched for files that no variable names; "" for none
	ReadFile    func(name string) ([]byte, error)
	TotalMemory func() int64 // bytes, or 0 if unknown
	ParseSize   func(text string) (int64, error)
	Hostname    string
	// HasImageData reports that an earlier release of the replacement image has left data.
	HasImageData bool
	// Own returns a setting that a flag, a FIREMQ_* variable or firemq.toml gives.
	Own func(flag string) (value string, ok bool)
}

// Value is the value of a FireMQ setting, with the RabbitMQ key and the place that it came from.
type Value struct{ Text, Key, Place string }

func (v Value) entry() entry { return entry{v.Key, v.Text, v.Place} }

// Key is one line of the report. It has no value, which could be a secret.
type Key struct {
	Name, Place string
	Class       Class
	Note        string
}

// Result is the translated configuration. The broker must not start if it has Errors.
type Result struct {
	Settings  map[string]Value // by flag name
	NewVHosts []broker.VHostDefault
	Shovels   map[string]*linkdef.Shovel // by name
	LinkTLS   linkdef.TLSDefaults
	Node      nodename.Variables // empty unless the product is RabbitMQ
	Keys      []Key
	Files     []string
	Warnings  []string
	Errors    []error
}

type loader struct {
	Sources
	Result
	entries []entry               // in increasing precedence, one for each key
	script  map[string]assignment // the variables of rabbitmq-env.conf

	pluginList string   // the file or variable that lists the plugins; "" if there is none
	plugins    []string // with their dependencies

	changed   []string          // the flags that the current entry has set
	listening map[string]string // the first address of each listener, by flag
	templates []*template
	formed    *verdict // of the node list, once it is applied
}

func newLoader(from Sources) *loader {
	return &loader{
		Sources: from, Result: Result{Settings: map[string]Value{}},
		script: map[string]assignment{}, listening: map[string]string{},
	}
}

// Load reads the files in RabbitMQ's order, then the variables.
func Load(from Sources) Result {
	l := newLoader(from)
	l.loadScript()
	l.readPlugins()
	main := l.find("RABBITMQ_CONFIG_FILE", "rabbitmq", ".conf", ".config")
	l.readConfig(main)
	l.readFragments()
	l.readAdvanced()
	if main != "" && l.Dir == "" {
		l.reportUnread(filepath.Dir(main), fragmentsVariable, (*loader).readFragments)
		l.reportUnread(filepath.Dir(main), advancedVariable, (*loader).readAdvanced)
	}
	l.readVariables()
	l.locateData()
	l.translate()
	return l.Result
}

const (
	fragmentsVariable = "RABBITMQ_CONFIG_FILES"
	advancedVariable  = "RABBITMQ_ADVANCED_CONFIG_FILE"
	scriptVariable    = "RABBITMQ_CONF_ENV_FILE"
	scriptName        = "rabbitmq-env.conf"
)

func (l *loader) loadScript() {
	script := l.find(scriptVariable, scriptName)
	if text, ok := l.read(script); ok {
		l.Files = append(l.Files, script)
		l.readScript(script, text)
	}
}

func (l *loader) readFragments() {
	for _, file := range l.fragments() {
		l.readConfig(file)
	}
}

func (l *loader) readAdvanced() { l.readConfig(l.find(advancedVariable, "advanced", ".config")) }

// reportUnread looks for files beside rabbitmq.conf that RabbitMQ usually reads, but that variable
// does not name. Without the LDAP queries of advanced.config, for example, everything is allowed.
func (l *loader) reportUnread(dir, variable string, read func(*loader)) {
	if l.env(variable) != "" || l.ignores(variable) {
		return
	}
	beside := newLoader(l.Sources)
	beside.Dir = dir
	read(beside)
	for _, e := range beside.entries {
		if isCritical(e.key) {
			l.check(fmt.Errorf("%s: %s would be ignored, because the file is not read; set %s to read it, or set --%s %s",
				e.place, e.key, variable, Ignore, variable))
			return
		}
	}
	if beside.entries != nil {
		l.warn("%s is not read: set %s", strings.Join(beside.Files, ", "), variable)
	}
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

// replace adds Erlang parameters. As in RabbitMQ, each replaces all earlier keys below it.
func (l *loader) replace(parameters []parameter) {
	for _, p := range parameters {
		l.entries = slices.DeleteFunc(l.entries, func(old entry) bool {
			// In the Erlang format, the node list is not part of cluster_formation.
			replaced := within(old.key, p.key) && (p.key == nodesKey || !within(old.key, nodesKey))
			if replaced && !slices.ContainsFunc(p.entries, func(e entry) bool { return e.key == old.key }) {
				l.record(old, verdict{Irrelevant, p.place + " replaces all of " + p.key + ", as in RabbitMQ"})
			}
			return replaced
		})
		l.add(p.entries...)
	}
}

// path returns the value of a variable, or else the default location.
func (l *loader) path(variable, name string) string {
	if l.Dir == "" {
		return l.env(variable)
	}
	return cmp.Or(l.env(variable), filepath.Join(l.Dir, name))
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
	if found == "" && l.env(variable) != "" {
		l.warn("%s: %s does not exist", variable, path)
	}
	return found
}

// fragments lists conf.d, or the directory or pattern in RABBITMQ_CONFIG_FILES, in name order.
func (l *loader) fragments() (files []string) {
	const variable = fragmentsVariable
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
	if files == nil && l.env(variable) != "" {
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
	if strings.EqualFold(filepath.Ext(file), ".config") {
		parameters, err := parseErlang(file, text)
		l.check(err)
		l.replace(parameters)
		return
	}
	entries, errs := parseConf(file, text, l.Env)
	l.Errors = append(l.Errors, errs...)
	l.add(entries...)
}

func (l *loader) readPlugins() {
	const variable = "RABBITMQ_ENABLED_PLUGINS"
	if list := l.env(variable); list != "" && list != "ALL" {
		l.pluginList = variable
		for name := range strings.FieldsSeq(strings.ReplaceAll(list, ",", " ")) {
			l.add(entry{pluginKey + name, "true", variable})
		}
		return
	} else if list != "" {
		l.warn("%s: ALL is ignored: list the plugins by name", variable)
	}
	file := l.find(variable+"_FILE", "enabled_plugins")
	if file == "" && l.Dir != "" {
		// As in RabbitMQ, a named file that is missing enables no plugin. The command firemq keeps its defaults.
		l.pluginList = l.env(variable + "_FILE")
	}
	text, ok := l.read(file)
	if !ok {
		return
	}
	l.pluginList, l.Files = file, append(l.Files, file)
	list, err := parseList(file, text)
	if !l.check(err) {
		return
	}
	for _, p := range list {
		if p.kind != 0 {
			l.check(fmt.Errorf("%s: expected the name of a plugin", p.place))
			return
		}
		l.add(entry{pluginKey + p.text, "true", p.place})
	}
}
