package server

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/firemq/firemq/server/internal/rabbitconf"
)

func (from *Sources) getenv(name string) (value string) {
	if from.Env != nil {
		value, _ = from.Env(name)
	}
	return value
}

// readRabbitMQ takes values from RabbitMQ's configuration. Every other source overwrites them.
func (c *Config) readRabbitMQ(from *Sources) []error {
	r := rabbitconf.Load(rabbitconf.Sources{
		Env:         from.getenv,
		Dir:         from.RabbitMQDir,
		ReadFile:    func(name string) ([]byte, error) { return readFile(name, maxSettings) },
		TotalMemory: func() int64 { return systemProbe().total() },
	})
	for flag, v := range r.Settings {
		c.values[c.at(flag)] = given{text: v.Text, source: byRabbitMQ, name: v.Place + ": " + v.Key}
	}
	c.RabbitMQFiles, c.Warnings = r.Files, r.Warnings
	return r.Errors
}

// fileVariable is the variable that names a file with the setting's value, or "" if there is none.
func (s *Setting) fileVariable() string {
	if s.Secret || s.Flag == "default-user" {
		return s.Env() + "_FILE"
	}
	return ""
}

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
	text := strings.TrimRight(strings.TrimPrefix(string(b), "\uFEFF"), "\r\n")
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
