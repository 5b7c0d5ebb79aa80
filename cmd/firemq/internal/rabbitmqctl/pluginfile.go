package rabbitmqctl

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/firemq/firemq/cmd/firemq/internal/nodefiles"
	builtin "github.com/firemq/firemq/internal/plugins"
	"github.com/firemq/firemq/server"
)

const pluginsVariable = "RABBITMQ_ENABLED_PLUGINS"

// defaultPlugins stand for a missing file that no variable names. A new file starts with them, because
// a list without them would close the management API and the metrics.
var defaultPlugins = []string{"rabbitmq_management", "rabbitmq_prometheus"}

// pluginFile is the enabled_plugins file that rabbitmq-server reads.
type pluginFile struct {
	path       string
	names      []string // sorted
	overridden bool     // the names come from pluginsVariable, and the broker ignores the file
	absent     bool     // names are the defaults
}

func (c *call) readPluginFile() (pluginFile, error) {
	env := nodefiles.Env(c.t.Env)
	// Variables that only locate other files do not matter here, and the next call reports the rest.
	paths, _ := env.Locate()
	names, place, err := env.Sources().RabbitMQPlugins()
	if place == "" {
		names = defaultPlugins
	}
	return pluginFile{path: paths.Plugins, names: sortedSet(names), overridden: place == pluginsVariable, absent: place == ""}, err
}

func sortedSet(names []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(names)))
}

// hasDirectory is false on a machine that does not use RabbitMQ's configuration files.
func (f pluginFile) hasDirectory() bool {
	_, err := os.Stat(filepath.Dir(f.path))
	return !errors.Is(err, fs.ErrNotExist)
}

// write changes the file in place, which keeps its owner and works on a file that is a mount point.
func (f pluginFile) write(names []string) error {
	if f.overridden {
		return fmt.Errorf("cannot change the enabled plugins: %s overrides %s; change or unset that variable", pluginsVariable, f.path)
	}
	atoms := make([]string, len(names))
	for i, name := range names {
		atoms[i] = quoted(atomEscapes.Replace(name))
	}
	err := os.WriteFile(f.path, []byte("["+strings.Join(atoms, ",")+"].\n"), 0o644)
	if err != nil {
		return fmt.Errorf("cannot change the enabled plugins: %w; set RABBITMQ_ENABLED_PLUGINS_FILE to a writable file, "+
			"for this command and the broker", err)
	}
	return nil
}

var (
	atomEscapes = strings.NewReplacer(`\`, `\\`, `'`, `\'`)
	pluginName  = regexp.MustCompile(`^\w+$`)
)

// pluginVerdict returns what the broker would do with a name in the file.
func (c *call) pluginVerdict(name string) server.RabbitMQKey {
	if pluginName.MatchString(name) {
		from := nodefiles.Env(c.t.Env).Sources()
		from.Env = func(variable string) (string, bool) {
			if variable == pluginsVariable {
				return name, true
			}
			return c.t.Env(variable)
		}
		config, _ := server.Review(*from) // the report is complete even if a key is refused
		for _, key := range config.RabbitMQKeys {
			if key.Name == builtin.KeyPrefix+name {
				return key
			}
		}
	}
	return server.RabbitMQKey{Class: "irrelevant", Note: builtin.Unknown}
}
