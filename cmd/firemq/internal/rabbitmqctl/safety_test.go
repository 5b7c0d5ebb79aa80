package rabbitmqctl_test

import (
	"strings"
	"testing"

	"github.com/firemq/firemq/cmd/firemq/internal/rabbitmqctl"
)

func TestUsersTextIsInert(t *testing.T) {
	const text = "a\x1b[2J\u009b2J\rb"
	checkSteps(t, [][2]string{
		{"add_vhost|v|--tags|" + text + "|--description|" + text, "Adding"},
		{"list_vhosts|tags|description", `[a\u001b[2J\u009b2J\u000db]`},
		{"list_vhosts|description|--formatter|json", `"a\u001b[2J\u009b2J\rb"`},
		{"export_definitions|-", `\u009b`},
		{"purge_queue|" + text, `\u001b`},
		{"\x9b", `\u009b`},
		{"add_vhost|=1+1|--description| @A1", "Adding"},
		{"add_vhost|größe-1|--description|-1+A1", "größe-1"},
		{"list_vhosts|name|description|--formatter|csv", `"'=1+1","' @A1"` + "\n" + `"größe-1","'-1+A1"`},
		{"list_vhosts", "\n=1+1\n"},
		{`set_policy|p|q|{"max-length":1}|--priority|-5`, "Setting"},
		{"list_policies|--formatter|csv", `,"-5"`},
	})
}

func TestDryRunChangesNothing(t *testing.T) {
	checkSteps(t, [][2]string{
		{"add_vhost|kept", "Adding"},
		{"delete_vhost|kept|--dry-run", "delete_vhost was not run"},
		{"--dry_run|delete_vhost|kept", "delete_vhost was not run"},
		{"list_vhosts", "kept"},
	})
}

// checkSteps takes pairs of arguments, which "|" separates, and a part of their output.
func checkSteps(t *testing.T, steps [][2]string) {
	_, run, _ := start(t)
	for _, step := range steps {
		r := run(rabbitmqctl.Ctl, "", strings.Split(step[0], "|")...)
		if out := r.out + r.err; !strings.Contains(out, step[1]) || strings.ContainsAny(out, "\x1b\u009b\r") {
			t.Errorf("%q printed %q, want %q and no control character", step[0], out, step[1])
		}
	}
}
