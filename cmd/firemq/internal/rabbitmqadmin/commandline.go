package rabbitmqadmin

import (
	"slices"
	"strings"
)

// option applies to every command. One without a value is a switch.
type option struct {
	long        string
	short       byte
	value, help string
	aliases     string // the names in version 2 and in configuration files
}

var options = []option{
	{"config", 'c', "FILE", "configuration file (default ~/.rabbitmqadmin.conf)", ""},
	{"node", 'N', "SECTION", `section of the configuration file (default "default")`, ""},
	{"host", 'H', "HOST", "host of the management API", "hostname"},
	{"port", 'P', "PORT", "port of the management API", ""},
	{"base-uri", 'U', "URL", "scheme, credentials, host and port in one URL", ""},
	{"path-prefix", 0, "PATH", "path that precedes /api", ""},
	{"vhost", 'V', "VHOST", "vhost (default: all for list, otherwise /)", "virtual-host"},
	{"declare-vhost", 0, "VHOST", "default vhost for commands other than list, export and import", ""},
	{"username", 'u', "USER", "user (default guest)", ""},
	{"password", 'p', "PASSWORD", "password (default guest)", ""},
	{"ssl", 's', "", "use HTTPS", "use-tls tls"},
	{"ssl-ca-cert-file", 0, "FILE", "trusted CA certificates", "tls-ca-cert-file ca-certificate-bundle-path"},
	{"ssl-cert-file", 0, "FILE", "client certificate", "tls-cert-file client-certificate-file-path"},
	{"ssl-key-file", 0, "FILE", "client key", "tls-key-file client-private-key-file-path"},
	{"ssl-disable-hostname-verification", 0, "", "accept a trusted certificate for any host name", ""},
	{"ssl-insecure", 'k', "", "accept any certificate", "insecure"},
	{"request-timeout", 't', "SECONDS", "timeout of a request (default 120)", "timeout"},
	{"format", 'f', "FORMAT", strings.Join(formats, ", "), ""},
	{"sort", 'S', "COLUMN", "sort a list by this column", ""},
	{"sort-reverse", 'R', "", "sort in descending order", ""},
	{"depth", 'd', "LEVELS", "list all columns, down to this level of nesting", ""},
	{"non-interactive", 0, "", "print lists without borders, as the format tsv does", ""},
	{"quiet", 'q', "", "omit status messages", ""},
	{"version", 0, "", "print the version", ""},
	{"help", 'h', "", "print this help", ""},
}

// switchFields are the arguments of version 2 that take no value.
var switchFields = []string{"tracing", "idempotently"}

// findOption accepts a name or an alias. With abbreviated, it also accepts a unique prefix of a name.
func findOption(name string, abbreviated bool) (option, bool) {
	name = strings.ReplaceAll(name, "_", "-")
	var matches []option
	for _, o := range options {
		if name == o.long || slices.Contains(strings.Fields(o.aliases), name) {
			return o, true
		}
		if abbreviated && strings.HasPrefix(o.long, name) {
			matches = append(matches, o)
		}
	}
	if len(matches) != 1 {
		return option{}, false
	}
	return matches[0], true
}

// commandLine is a command in either syntax.
type commandLine struct {
	verb       string
	words      []string          // the positional arguments after the verb
	settings   map[string]string // by option.long; "true" for a switch
	fields     map[string]string // version 2's named arguments, by their name in version 1
	groupFirst bool              // the object precedes the verb, as in "queues declare"
}

func (c *commandLine) enabled(name string) bool { return strings.EqualFold(c.settings[name], "true") }

// flag is a long option whose meaning depends on the command.
type flag struct {
	name, value  string
	afterCommand bool
}

// parseCommandLine never quotes the value of an option in an error, because it can be a password.
func parseCommandLine(args []string) (commandLine, error) {
	c := commandLine{settings: map[string]string{}, fields: map[string]string{}}
	var words []string
	var flags []flag
	for len(args) > 0 {
		arg := args[0]
		args = args[1:]
		var err error
		switch {
		case arg == "--":
			words = append(words, args...)
			args = nil
		case strings.HasPrefix(arg, "--"):
			f := flag{afterCommand: len(words) >= 2}
			args, err = f.parse(arg[2:], args)
			flags = append(flags, f)
		case len(arg) > 1 && arg[0] == '-':
			args, err = c.parseShort(arg[1:], args)
		default:
			words = append(words, arg)
		}
		if err != nil {
			return c, err
		}
	}
	if len(words) > 0 {
		c.groupFirst = groups[words[0]] != ""
		words = verbFirst(words)
		c.verb, c.words = words[0], words[1:]
	}
	for _, f := range flags {
		err := c.applyFlag(f)
		if err != nil {
			return c, err
		}
	}
	return c, nil
}

func (f *flag) parse(text string, args []string) (rest []string, err error) {
	var hasValue bool
	f.name, f.value, hasValue = strings.Cut(text, "=")
	o, known := findOption(f.name, true)
	isSwitch := known && o.value == "" || slices.Contains(switchFields, f.name)
	switch {
	case isSwitch && hasValue:
		return nil, usagef("--%s takes no value", f.name)
	case isSwitch:
		f.value = "true"
	case !hasValue && len(args) == 0:
		return nil, usagef("--%s is unknown or needs a value", f.name)
	case !hasValue:
		f.value, args = args[0], args[1:]
	}
	return args, nil
}

// parseShort reads a group such as -qf tsv or -uguest.
func (c *commandLine) parseShort(group string, args []string) (rest []string, err error) {
	for i := range len(group) {
		at := slices.IndexFunc(options, func(o option) bool { return o.short != 0 && o.short == group[i] })
		if at < 0 {
			return nil, usagef("unknown option %q", "-"+group[i:i+1])
		}
		switch o := options[at]; {
		case o.value == "":
			c.settings[o.long] = "true"
		case i+1 < len(group):
			c.settings[o.long] = group[i+1:]
			return args, nil
		case len(args) == 0:
			return nil, usagef("-%c needs a value", o.short)
		default:
			c.settings[o.long] = args[0]
			return args[1:], nil
		}
	}
	return args, nil
}

// applyFlag tells a field from an option. In "declare user --name a --password b" the password is
// the new user's. In "declare user name=a password=b --password c" the option is for the login.
func (c *commandLine) applyFlag(f flag) error {
	field := fieldName(f.name)
	if f.afterCommand && len(c.words) == 1 {
		op := operations[c.verb+" "+c.words[0]]
		if field == "username" && op.accepts("user") {
			field = "user"
		}
		isFile := field == "file" && c.words[0] == "definitions"
		if isFile || field != "node" && op.accepts(field) {
			c.fields[field] = f.value
			return nil
		}
	}
	o, known := findOption(f.name, true)
	if !known {
		return usagef("unknown option --%s for this command", f.name)
	}
	c.settings[o.long] = f.value
	return nil
}

func fieldName(name string) string {
	if name == "applies-to" {
		return "apply_to"
	}
	return strings.ReplaceAll(name, "-", "_")
}

// groups maps the command groups of version 2 to objects.
var groups = map[string]string{
	"bindings": "binding", "channels": "channel", "connections": "connection", "definitions": "definitions",
	"exchanges": "exchange", "nodes": "node", "operator_policies": "operator_policy", "parameters": "parameter",
	"permissions": "permission", "policies": "policy", "queues": "queue", "streams": "stream",
	"user_limits": "user_limit", "users": "user", "vhost_limits": "vhost_limit", "vhosts": "vhost",
}

// verbFirst rewrites a command of version 2, such as "queues declare", to "declare queue".
func verbFirst(words []string) []string {
	if len(words) < 2 {
		return words
	}
	first, second := words[0], words[1]
	switch object := groups[first]; {
	case first == "exchanges" && second == "bind":
		first, second = "declare", "binding"
	case first == "exchanges" && second == "unbind":
		first, second = "delete", "binding"
	case object != "" && second == "list":
		first, second = second, first
	case object != "":
		first, second = second, object
	case second == "permissions" && (first == "declare" || first == "delete"):
		second = "permission"
	}
	return append([]string{first, second}, words[2:]...)
}
