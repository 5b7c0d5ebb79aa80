package findings

import (
	"regexp"
	"slices"
	"strings"
)

var plainWord = regexp.MustCompile(`^[\w./:@+-]+$`)

// ctlCommand returns a command for a finding's action. Clients choose the names, and operators paste
// the command into a shell.
func ctlCommand(verb, vhost string, names ...string) string {
	command := "firemq ctl " + verb
	if vhost != "/" {
		command += " --vhost " + shellWord(vhost)
	}
	if slices.ContainsFunc(names, func(name string) bool { return strings.HasPrefix(name, "-") }) {
		command += " --"
	}
	for _, name := range names {
		command += " " + shellWord(name)
	}
	return command
}

func shellWord(text string) string {
	if plainWord.MatchString(text) {
		return text
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}
