package rabbitmqadmin

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/pelletier/go-toml/v2"
)

// variables are version 2's environment variables without their prefix, by option.
var variables = map[string]string{
	"config": "CONFIG_FILE_PATH", "node": "NODE_ALIAS", "host": "TARGET_HOST", "port": "TARGET_PORT", "base-uri": "BASE_URI",
	"path-prefix": "API_PATH_PREFIX", "vhost": "TARGET_VHOST", "username": "USERNAME", "password": "PASSWORD",
	"ssl": "USE_TLS", "request-timeout": "TIMEOUT", "quiet": "QUIET_MODE", "non-interactive": "NON_INTERACTIVE_MODE",
}

func (s *session) setDefault(name, value string) {
	if _, given := s.settings[name]; !given {
		s.settings[name] = value
	}
}

// loadDefaults fills the options that the command line omits from the environment, then from the file.
func (s *session) loadDefaults() error {
	for name, variable := range variables {
		if value := s.getenv("RABBITMQADMIN_" + variable); value != "" {
			s.setDefault(name, value)
		}
	}
	path, named := s.settings["config"]
	if home := cmp.Or(s.getenv("USERPROFILE"), s.getenv("HOME")); !named && home != "" {
		path = filepath.Join(home, ".rabbitmqadmin.conf")
	}
	text, err := os.ReadFile(path)
	if err != nil && (named || !errors.Is(err, fs.ErrNotExist)) {
		return usagef("cannot read the configuration file: %w", err)
	}
	sections, err := parseConfig(string(text))
	if err != nil {
		return usagef("%s: %w", path, err)
	}
	name := cmp.Or(s.settings["node"], "default")
	section, found := sections[name]
	if !found && name != "default" {
		return usagef("the configuration file %s has no section [%s]", path, name)
	}
	// The section DEFAULT of an INI file applies to all other sections.
	for _, values := range []map[string]string{section, sections["DEFAULT"]} {
		for key, value := range values {
			o, known := findOption(key, false)
			switch {
			case key == "verbose":
				s.setDefault("quiet", fmt.Sprint(strings.EqualFold(value, "false")))
			case key == "scheme":
				s.setDefault("ssl", fmt.Sprint(value == "https"))
			case !known:
				fmt.Fprintf(s.Err, "warning: %s: ignoring the unknown key %q\n", path, key)
			case o.value == "" && !strings.EqualFold(value, "true") && !strings.EqualFold(value, "false"):
				return usagef("%s: %s must be True or False", path, key)
			default:
				s.setDefault(o.long, value)
			}
		}
	}
	return nil
}

// parseConfig reads the TOML of version 2, or else the INI format of version 1, which has no quotes.
// An error does not quote the text, which can hold passwords.
func parseConfig(text string) (map[string]map[string]string, error) {
	text = strings.TrimPrefix(text, "\ufeff")
	var tables map[string]map[string]any
	err := toml.Unmarshal([]byte(text), &tables)
	if err != nil {
		return parseINI(text)
	}
	sections := map[string]map[string]string{}
	for name, table := range tables {
		sections[name] = map[string]string{}
		for key, value := range table {
			_, isText := value.(string)
			if !isText && (key == "password" || key == "username") {
				return parseINI(text) // a password such as 1.50 or 0x10 is not a number
			}
			sections[name][key] = fmt.Sprint(value)
		}
	}
	return sections, nil
}

func parseINI(text string) (map[string]map[string]string, error) {
	sections := map[string]map[string]string{}
	var current map[string]string
	for i, line := range strings.Split(text, "\n") {
		line = strings.TrimSpace(line)
		separator := strings.IndexAny(line, "=:")
		switch {
		case line == "" || line[0] == '#' || line[0] == ';':
		case line[0] == '[' && strings.Contains(line, "]"):
			name, _, _ := strings.Cut(line[1:], "]")
			if sections[name] == nil {
				sections[name] = map[string]string{}
			}
			current = sections[name]
		case current == nil || separator < 1:
			return nil, fmt.Errorf("line %d: expected [SECTION], followed by lines of KEY = VALUE", i+1)
		default:
			key := strings.ToLower(strings.TrimSpace(line[:separator]))
			// Version 1 requires a percent sign to be doubled.
			current[key] = strings.ReplaceAll(strings.TrimSpace(line[separator+1:]), "%%", "%")
		}
	}
	return sections, nil
}
