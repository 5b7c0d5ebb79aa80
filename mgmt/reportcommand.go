package mgmt

import (
	"regexp"
	"strings"
)

var plainWord = regexp.MustCompile(`^[\w./:@+-]+$`)

// ctlCommand returns a command about one object for a finding's action. Clients choose the names, and
// operators paste the command into a shell.
func ctlCommand(verb, vhost, name string) string {
	command := "firemq ctl " + verb
	if vhost != "/" {
		command += " --vhost " + shellWord(vhost)
	}
	if strings.HasPrefix(name, "-") {
		command += " --"
	}
	return command + " " + shellWord(name)
}

func shellWord(text string) string {
	if plainWord.MatchString(text) {
		return text
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}
