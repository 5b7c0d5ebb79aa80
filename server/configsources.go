package server

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/firemq/firemq/internal/bytesize"
	"github.com/firemq/firemq/internal/secretfile"
	"github.com/firemq/firemq/server/internal/rabbitconf"
)

func (from *Sources) getenv(name string) (value string) {
	if from.Env != nil {
		value, _ = from.Env(name)
	}
	return value
}

// RabbitMQKey says what FireMQ does with one key of RabbitMQ's configuration.
type RabbitMQKey struct {
	Name, Place string
	Class       string // "applied", "satisfied", "irrelevant" or "refused"
	Note        string // the settings that it sets, the reason, or the alternative
}

// RabbitMQVariable returns a RABBITMQ_* variable from the environment, or else from rabbitmq-env.conf.
func (from *Sources) RabbitMQVariable(name string) (string, error) {
	return rabbitconf.Variable(from.rabbitMQFiles(), name)
}

// RabbitMQPlugins returns the enabled plugins, and the file or variable that lists them. That place
// is "" if there is no list.
func (from *Sources) RabbitMQPlugins() (names []string, place string, err error) {
	return rabbitconf.Plugins(from.rabbitMQFiles())
}

// rabbitMQFiles is enough to read the files, but not to translate their keys.
func (from *Sources) rabbitMQFiles() rabbitconf.Sources {
	return rabbitconf.Sources{
		Env:      from.getenv,
		Dir:      from.RabbitMQDir,
		ReadFile: func(name string) ([]byte, error) { return readFile(name, maxSettings) },
		Own: func(flag string) (string, bool) {
			value := from.getenv((&Setting{Flag: flag}).Env())
			return value, value != ""
		},
	}
}

// readRabbitMQ takes values from RabbitMQ's configuration, for the settings that no other source gives.
func (c *Config) readRabbitMQ(from *Sources) []error {
	hostname, _ := os.Hostname() // only a node list needs it, and then fails without it
	r := rabbitconf.Load(rabbitconf.Sources{
		Env:          from.getenv,
		Dir:          from.RabbitMQDir,
		ReadFile:     func(name string) ([]byte, error) { return readFile(name, maxSettings) },
		TotalMemory:  func() int64 { return systemProbe().total() },
		ParseSize:    bytesize.Parse,
		Hostname:     hostname,
		HasImageData: holdsData(from.imageData()),
		Own: func(flag string) (string, bool) {
			v := &c.values[c.at(flag)]
			return v.text, v.source != byDefault
		},
	})
	for flag, v := range r.Settings {
		if i := c.at(flag); c.values[i].source == byDefault {
			c.values[i] = given{text: v.Text, source: byRabbitMQ, name: v.Place + ": " + v.Key}
		}
	}
	for _, k := range r.Keys {
		c.RabbitMQKeys = append(c.RabbitMQKeys, RabbitMQKey{k.Name, k.Place, k.Class.String(), k.Note})
	}
	// RabbitMQ then ignores even default_user. FireMQ's own settings still ask for the user.
	ownUser := max(c.values[c.at("default-user")].source, c.values[c.at("default-pass")].source) > byRabbitMQ
	c.Options.noDefaultUser = r.Settings["import"].Text != "" && !ownUser
	c.Options.Rules.NewVHosts = r.NewVHosts
	c.Options.staticShovels = r.Shovels
	c.Options.linkTLS = r.LinkTLS
	c.Options.rabbitMQNode = r.Node
	c.Options.asRabbitMQServer = from.RabbitMQDir != ""
	c.RabbitMQFiles, c.Warnings = r.Files, append(r.Warnings, c.Warnings...)
	return r.Errors
}

// fileVariable is the variable that names a file with the setting's value, or "" if there is none.
func (s *Setting) fileVariable() string {
	if s.Secret || s.Flag == "default-user" {
		return s.Env() + "_FILE"
	}
	return ""
}

// listBreak matches the space around a comma, where a list may continue on the next line.
var listBreak = regexp.MustCompile(`\s*,\s*`)

// readSecret applies a *_FILE variable, as used for Docker and Kubernetes secrets.
func (c *Config) readSecret(i int, from *Sources) error {
	name := table[i].fileVariable()
	if name == "" || from.getenv(name) == "" {
		return nil
	}
	if from.getenv(table[i].Env()) != "" {
		c.Warnings = append(c.Warnings, name+" is ignored because "+table[i].Env()+" is set")
		return nil
	}
	b, err := readFile(from.getenv(name), maxSettings)
	if err != nil {
		return fmt.Errorf("cannot read the file named by %s: %w", name, err)
	}
	if table[i].kind == list {
		b = listBreak.ReplaceAll(b, []byte(","))
	}
	text, err := secretfile.Value(from.getenv(name), b)
	if err != nil {
		return fmt.Errorf("%w, or give the exact value in %s", err, table[i].Env())
	}
	c.values[i] = given{text: text, source: bySecretFile, name: name}
	return nil
}

// warnOfUnits catches a timeout copied from rabbitmq.conf, where one minute is 60000.
func (c *Config) warnOfUnits() {
	i := c.at("consumer-timeout")
	if text, d := c.values[i].text, c.Options.ConsumerTimeout; isPort(text) && d >= 60000*time.Second {
		c.Warnings = append(c.Warnings, fmt.Sprintf(
			"%s: a number without a unit means seconds (%s); for milliseconds write %q",
			c.place(i), d, text+"ms"))
	}
}

func knownVariables() []string {
	known := slices.Clone(commandVariables)
	for i := range table {
		known = append(known, table[i].Env())
		if name := table[i].fileVariable(); name != "" {
			known = append(known, name)
		}
	}
	return known
}

// UnknownVariables returns the FIREMQ_* names in environ that FireMQ does not read. It omits the
// variables that Kubernetes generates for a service whose name starts with "firemq".
func UnknownVariables(environ []string) (names []string) {
	known := knownVariables()
	var generated []string
	for _, v := range environ {
		name, _, _ := strings.Cut(v, "=")
		if service, ok := strings.CutSuffix(name, "_SERVICE_HOST"); ok {
			generated = append(generated, service+"_SERVICE_", service+"_PORT")
		}
		if strings.HasPrefix(name, "FIREMQ_") && !slices.Contains(known, name) {
			names = append(names, name)
		}
	}
	return slices.DeleteFunc(names, func(name string) bool {
		return slices.ContainsFunc(generated, func(p string) bool { return strings.HasPrefix(name, p) })
	})
}
