package findings

import (
	"fmt"
	"slices"
	"strings"

	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/internal/shell"
	"github.com/firemq/firemq/mgmt/api"
)

// The commands that findings offer. The test in test/fixes reads this list, and must run each entry.
var (
	verifyBucket      = firemq("bucket verify")
	recoverNode       = firemq("cluster recover --data").needs("DIR")
	removeNode        = firemq("cluster remove")
	clusterStatus     = firemq("cluster status")
	abortTransaction  = firemq("ctl abort-kafka-transaction")
	acknowledgeLosses = firemq("ctl acknowledge-losses")
	browse            = firemq("ctl browse")
	bucketStatus      = firemq("ctl bucket status")
	bucketStatusJSON  = firemq("ctl bucket status --json")
	takeOver          = firemq("ctl bucket take-over")
	changePassword    = firemq("ctl change-password")
	closeConnection   = firemq("ctl close-connection")
	groupDeadLetters  = firemq("ctl dead-letters")
	declareQueue      = firemq("ctl declare-queue")
	deleteGroup       = firemq("ctl delete-kafka-group")
	deleteMessage     = firemq("ctl delete-messages --sequence")
	deletePolicy      = firemq("ctl delete-policy")
	importDefinitions = firemq("ctl import")
	listBindings      = firemq("ctl list bindings")
	listBlockedGroups = firemq("ctl blocked-groups")
	listConnections   = firemq("ctl list connections")
	listConsumers     = firemq("ctl list consumers")
	listKafkaACLs     = firemq("ctl list kafka-acls")
	showMemory        = firemq("ctl memory")
	moveMessage       = firemq("ctl move --sequence")
	pauseQueue        = firemq("ctl pause-queue")
	purgeQueue        = firemq("ctl purge")
	replayFrom        = firemq("ctl replay --source-queue")
	restartShovel     = firemq("ctl restart-shovel")
	resumeQueue       = firemq("ctl resume-queue")
	setAside          = firemq("ctl set-aside")
	setStreamPolicy   = firemq("ctl set-policy --apply-to streams --priority")
	setUpstream       = firemq("ctl set-upstream")
	setUserLimit      = firemq("ctl set-user-limit")
	setVHostLimit     = firemq("ctl set-vhost-limit")
	emptyTrash        = firemq("ctl trash empty --reason")
	restoreTrash      = firemq("ctl trash restore --reason")
	listUnacked       = firemq("ctl unacked")
	showUsage         = firemq("ctl usage")
	runDoctor         = firemq("doctor --data").needs("DIR")
	revive            = firemq("rabbitmq-upgrade revive")
	startApp          = firemq("rabbitmqctl start_app")
)

// usageOf also names the default vhost, because the command otherwise shows all vhosts.
func usageOf(vhost string) command { return showUsage.add("--vhost", vhost) }

// page is a page of the UI. ui/health.js has its link.
type page string

const (
	exchangesPage     page = "exchanges"
	longestQueuesPage page = "longest-queues"
	policiesPage      page = "policies"
	trashPage         page = "trash"
)

// draft is a finding whose Action is still a format. Text from outside, such as a name, must
// therefore be in args. Each command and page in args becomes a fix. A page has no formatting verb.
type draft struct {
	api.Finding
	args []any
}

func (d draft) render() ops.Finding {
	f := ops.Finding{Finding: d.Finding}
	var operands []any
	for _, arg := range d.args {
		switch arg := arg.(type) {
		case command:
			fix := ops.Fix{Command: arg.words, Placeholders: arg.placeholders, Text: arg.String()}
			f.Fixes = append(f.Fixes, fix)
			operands = append(operands, fix.Text)
		case page:
			f.Fixes = append(f.Fixes, ops.Fix{Page: string(arg)})
		default:
			operands = append(operands, arg)
		}
	}
	f.Action = fmt.Sprintf(d.Action, operands...)
	markPhrases(f.Action, f.Fixes)
	return f
}

// leadIns has the words before a command, and the words that suit a link in its place. After other
// words, such as in a series of steps, the command must stay.
var leadIns = map[string]string{"Run": "Open", "with": "on", "use": "use"}

// markPhrases tells the UI which parts of an action it can replace with links.
func markPhrases(action string, fixes []ops.Fix) {
	for i, fix := range fixes {
		quoted := ` "` + fix.Text + `"`
		before, after, found := strings.Cut(action, quoted)
		if !found {
			continue
		}
		action = after
		word := before[strings.LastIndex(before, " ")+1:]
		if leadIn, ok := leadIns[word]; ok {
			fixes[i].Phrase = word + quoted
			fixes[i].LeadIn = leadIn
		}
	}
}

// advice builds the action of a draft from sentences.
type advice struct {
	format string
	args   []any
}

func (a *advice) say(sentence string, args ...any) {
	a.format = strings.TrimSpace(a.format + " " + sentence)
	a.args = append(a.args, args...)
}

// command is a command line of firemq. Its methods return changed copies.
type command struct {
	words        []string
	placeholders int  // the number of words at the end that the operator must replace
	viaLink      bool // the first word is the program
}

func firemq(words string) command { return command{words: strings.Fields(words)} }

func (c command) add(words ...string) command {
	c.words = slices.Concat(c.words, words)
	return c
}

// with adds the value of the flag that c ends with.
func (c command) with(value any) command { return c.add(fmt.Sprint(value)) }

// in adds a vhost, and the names of objects in it.
func (c command) in(vhost string, names ...string) command {
	if vhost != "/" {
		c = c.add("--vhost", vhost)
	}
	return c.of(names...)
}

// of adds names. Clients choose them, so they can look like flags.
func (c command) of(names ...string) command {
	if slices.ContainsFunc(names, func(name string) bool { return strings.HasPrefix(name, "-") }) {
		c = c.add("--")
	}
	return c.add(names...)
}

// needs adds a placeholder. Only further placeholders may follow it.
func (c command) needs(placeholder string) command {
	c.placeholders++
	return c.add(placeholder)
}

// linked omits "firemq" from the text, as for a link with the name of RabbitMQ's tool.
func (c command) linked() command {
	c.viaLink = true
	return c
}

// String returns the line that an operator can paste into a POSIX shell.
func (c command) String() string {
	if c.viaLink {
		return shell.Join(c.words...)
	}
	return shell.Join(append([]string{"firemq"}, c.words...)...)
}
