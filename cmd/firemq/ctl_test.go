package main

import (
	"encoding/json"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/tier"
	"github.com/firemq/firemq/server"
)

// brokerEnv starts a broker and gives the environment that leads to its API.
func brokerEnv(t *testing.T) map[string]string {
	t.Helper()
	s, err := server.Start(t.Context(), server.Options{AMQP: "127.0.0.1:0", HTTP: "127.0.0.1:0", Ephemeral: true, Version: "9.9.9"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Shutdown(t.Context()); err != nil && t.Context().Err() == nil {
			t.Error(err)
		}
	})
	return map[string]string{"FIREMQ_HTTP_URL": "http://" + s.HTTPAddr().String()}
}

// ctlFor starts a broker and gives what runs ctl against it.
func ctlFor(t *testing.T) func(in string, args ...string) result {
	t.Helper()
	env := brokerEnv(t)
	return func(in string, args ...string) result {
		return runWith(t.Context(), env, in, append([]string{"ctl"}, args...)...)
	}
}

// TestCtl goes through every verb; each line must say what is in want, with the status 0 unless want begins
// with "!": then it is an error of one line.
func TestCtl(t *testing.T) {
	ctl := ctlFor(t)
	file := filepath.Join(t.TempDir(), "definitions.json")
	for _, step := range []struct {
		args []string
		in   string
		want string
	}{
		{[]string{"overview"}, "", "0 queues, 7 exchanges, 0 connections"},
		{[]string{"memory"}, "", "MiB total (resident)"},
		{[]string{"memory", "--json"}, "", `"binary":`},
		{[]string{"diagnose"}, "", "no problems found"},
		{[]string{"declare-queue", "orders", "--arg", "x-message-ttl=60000", "--arg", "x-dead-letter-exchange=dlx"}, "", "queue orders declared"},
		{[]string{"declare-queue", "orders"}, "", "!inequivalent arg 'x-message-ttl'"},
		{[]string{"declare-queue", "q", "--arg", "x"}, "", "!--arg x is not key=value"},
		{[]string{"declare-exchange", "events", "topic"}, "", "exchange events declared"},
		{[]string{"declare-exchange", "other", "fanout", "--transient", "--auto-delete", "--internal"}, "", "exchange other declared"},
		{[]string{"declare-exchange", "bad", "x-type"}, "", "!invalid exchange type 'x-type'"},
		{[]string{"bind", "events", "orders", "--key", "order.*"}, "", "orders bound to events"},
		{[]string{"bind", "events", "--to-exchange", "other", "--key", "#"}, "", "other bound to events"},
		{[]string{"bind", "events"}, "", "!specify either a queue or --to-exchange"},
		{[]string{"bind", "events", "absent"}, "", "!no queue 'absent' in vhost '/'"},
		{[]string{"list", "bindings"}, "", "events  queue     orders       order.*"},
		{[]string{"publish", "events", "order.new", "hello", "-H", "n=1"}, "", "published"},
		{[]string{"publish", "", "orders"}, "from stdin", "published"},
		{[]string{"publish", "events", "nowhere.at.all"}, "x", "!no queue received the message"},
		{[]string{"get", "orders", "--count", "5"}, "", "from stdin"},
		{[]string{"list", "queues"}, "", "orders  classic  true     2"},
		{[]string{"browse", "orders", "--truncate", "4"}, "", "2         "},
		{[]string{"browse", "orders", "--count", "1"}, "", "more with --cursor ready.0.1.0"},
		{[]string{"browse", "orders", "--count", "1", "--cursor", "ready.0.1.0"}, "", "from stdin"},
		{[]string{"browse", "orders", "--json"}, "", `"sequence":1,"state":"ready"`},
		{[]string{"browse", "orders", "--state", "gone"}, "", "!state must be ready, unacked, delayed, retrying or retained"},
		{[]string{"search", "orders", "--body", "std"}, "", "from stdin"},
		{[]string{"search", "orders", "-H", "n=1", "--older-than", "0s", "--json"}, "", `"payload":"hello"`},
		{[]string{"search", "orders", "--key", "^order", "--regex", "--json"}, "", `"scanned":2`},
		{[]string{"search", "orders"}, "", "!specify a filter"},
		{[]string{"unacked", "orders"}, "", "SEQUENCE  UNACKED FOR"},
		{[]string{"unacked", "absent"}, "", "!queue absent not found in vhost /: see firemq ctl list queues"},
		{[]string{"diagnose"}, "", "WARNING  queue orders in vhost /: Messages dead-lettered from this queue are lost.\n  cause: Its dead-letter exchange 'dlx' does not exist."},
		{[]string{"diagnose", "--json"}, "", `{"status":"warning","findings":[`},
		{[]string{"declare-queue", "spare"}, "", "queue spare declared"},
		{[]string{"copy", "orders", "spare", "--all"}, "", "2 messages copied"},
		{[]string{"move", "spare", "orders", "-H", "n=2"}, "", "no matching messages"},
		{[]string{"delete-messages", "spare", "--sequence", "1"}, "", "1 message deleted\n"},
		{[]string{"delete-messages", "spare"}, "", "!select messages"},
		{[]string{"delete-messages", "spare", "--body", ""}, "", "!body is empty"},
		{[]string{"delete-messages", "spare", "--body", "a", "--body", "e"}, "", "!--body is given twice"},
		{[]string{"delete-messages", "spare", "--older-than", "1h", "--older-than", "0s"}, "", "!--older-than is given twice"},
		{[]string{"delete-messages", "spare", "-H", "n=7", "-H", "n"}, "", "no matching messages"},
		{[]string{"search", "spare", "--property", "type=a", "--property", "type=b", "--json"}, "", `"messages":[]`},
		{[]string{"replay", "spare", "--all"}, "", "!0 messages were replayed, 1 left: message 2 is not a dead letter"},
		{[]string{"delete-messages", "spare", "--all", "--json"}, "", `"done":1,`},
		{[]string{"move", "spare", "absent", "--all"}, "", "!no queue 'absent'"},
		{[]string{"delete-queue", "spare"}, "", "queue spare deleted"},
		{[]string{"get", "orders", "--take"}, "", "hello"},
		{[]string{"publish", "", "orders", "later", "-H", "x-delay-until=4102444800000"}, "", "published"},
		{[]string{"browse", "orders", "--state", "delayed"}, "", "2100-01-01T00:00:00Z"},
		{[]string{"retry-now", "orders"}, "", "queue orders: 0 messages released"},
		{[]string{"purge", "orders"}, "", "queue orders purged"},
		{[]string{"list", "queues", "--json"}, "", `"messages":0`},
		{[]string{"unbind", "events", "orders"}, "", "!binding not found"},
		{[]string{"unbind", "events", "orders", "--key", "order.*"}, "", "orders unbound from events"},
		{[]string{"unbind", "events", "--to-exchange", "other", "--key", "#"}, "", "other unbound from events"},
		{[]string{"add-user", "app", "s3cret", "--tags", "management"}, "", "user app added"},
		{[]string{"add-user", "app", "other"}, "", "!user app already exists: see firemq ctl change-password and set-tags"},
		{[]string{"add-user", "typed"}, "from stdin\n", "user typed added"},
		{[]string{"add-user", "blank", ""}, "", "!the password must not be empty"},
		{[]string{"delete-exchange", ""}, "", "!Access refused."},
		{[]string{"diagnose", "--patience", "soon"}, "", `!"soon": expected seconds or a duration`},
		{[]string{"diagnose", "--patience", "5", "--json"}, "", `{"status":`},
		{[]string{"declare-queue", ""}, "", "!NAME is empty: see firemq ctl declare-queue --help"},
		{[]string{"delete-user", ""}, "", "!USER is empty"},
		{[]string{"overview", "more"}, "", `!unexpected argument "more": firemq ctl overview: see firemq ctl overview --help`},
		{[]string{"set-tags", "typed", "monitoring,management"}, "", "tags of typed set"},
		{[]string{"change-password", "app", "n3w"}, "", "password of app changed"},
		{[]string{"list", "users"}, "", "typed  monitoring,management"},
		{[]string{"set-permissions", "app", "--configure", `^app\.`, "--write", `^app\.`, "--read", `^app\.`}, "", "permissions of app in / set"},
		{[]string{"declare-queue", "mine", "--user", "app", "--pass", "n3w"}, "", "!Access refused."},
		{[]string{"declare-queue", "app.q", "--user", "app", "--pass", "n3w", "--transient"}, "", "queue app.q declared"},
		{[]string{"list", "queues", "--user", "app", "--pass", "s3cret"}, "", "!wrong user or password"},
		{[]string{"list", "permissions"}, "", `^app\.`},
		{[]string{"set-topic-permissions", "app", "amq.topic", "--write", `^a\.`}, "", "topic permissions of app on amq.topic in / set"},
		{[]string{"set-topic-permissions", "app", "events", "--read", "^b"}, "", "topic permissions of app on events in / set\n  write: .*\n  read:  ^b\n"},
		{[]string{"set-topic-permissions", "app", "absent"}, "", "!exchange absent not found: see firemq ctl list exchanges"},
		{[]string{"set-topic-permissions", "absent", "events"}, "", "!user absent not found: see firemq ctl list users"},
		{[]string{"clear-topic-permissions", "app", ""}, "", "!EXCHANGE is empty"},
		{[]string{"clear-topic-permissions", "app", "events"}, "", "topic permissions of app in / cleared"},
		{[]string{"list", "topic-permissions"}, "", "READ\napp   /      amq.topic  ^a\\.   .*\n"},
		{[]string{"clear-topic-permissions", "app"}, "", "topic permissions of app in / cleared"},
		{[]string{"list", "topic-permissions", "--json"}, "", "[]"},
		{[]string{"set-user-limit", "app", "max-channels", "7"}, "", "max-channels of user app set to 7"},
		{[]string{"set-user-limit", "app", "max-queues", "7"}, "", "!use one of max-connections, max-channels"},
		{[]string{"set-user-limit", "app", "max-channels", "many"}, "", `!invalid value "many"`},
		{[]string{"set-user-limit", "absent", "max-channels", "7"}, "", "!user absent not found: see firemq ctl list users"},
		{[]string{"list", "user-limits"}, "", "app                    7"},
		{[]string{"clear-user-limit", "app", "max-channels"}, "", "max-channels of user app cleared"},
		{[]string{"clear-user-limit", "absent", "max-channels"}, "", "!user absent not found"},
		{[]string{"list", "user-limits", "--json"}, "", "[]"},
		{[]string{"set-vhost-limit", "max-queues", "0"}, "", "max-queues of vhost / set to 0"},
		{[]string{"declare-queue", "one-too-many"}, "", "!queue limit"},
		{[]string{"list", "vhost-limits"}, "", "/                       0"},
		{[]string{"set-vhost-limit", "max-queues", "1", "--vhost", "absent"}, "", "!vhost absent not found"},
		{[]string{"clear-vhost-limit", "max-queues"}, "", "max-queues of vhost / cleared"},
		{[]string{"list", "vhost-limits", "--json"}, "", "[]"},
		{[]string{"mqtt-session", "absent"}, "", "!MQTT session absent not found in vhost /"},
		{[]string{"retained", "--vhost", "absent"}, "", "!vhost absent not found"},
		{[]string{"delete-retained", "a/#/b"}, "", `!invalid topic filter "a/#/b"`},
		{[]string{"clear-permissions", "app"}, "", "permissions of app in / cleared"},
		{[]string{"set-policy", "ttl", "^ord", `{"message-ttl": 60000}`, "--priority", "7"}, "", "policy ttl set"},
		{[]string{"set-policy", "ttl", "^ord", "60000"}, "", "!the definition 60000 is not a JSON object"},
		{[]string{"set-policy", "ttl", "^ord", `{"junk": 1}`}, "", "!Validation failed [{<<\"junk\">>,1}] are not recognised policy settings"},
		{[]string{"list", "policies"}, "", "ttl   ^ord     all         7"},
		{[]string{"add-vhost", "v", "--description", "test"}, "", "vhost v added"},
		{[]string{"list", "vhosts"}, "", "v     test"},
		{[]string{"trace-on", "--vhost", "v"}, "", "vhost v is traced"},
		{[]string{"list", "vhosts", "--json"}, "", `"tracing":true`},
		{[]string{"list", "vhosts"}, "", "v     test"},
		{[]string{"trace-off", "--vhost", "v"}, "", "vhost v is not traced"},
		{[]string{"trace-on", "--vhost", "absent"}, "", "!vhost absent not found: see firemq ctl list vhosts"},
		{[]string{"export", file}, "", "definitions written"},
		{[]string{"delete-policy", "ttl"}, "", "policy ttl deleted"},
		{[]string{"delete-queue", "orders"}, "", "queue orders deleted"},
		{[]string{"delete-queue", "orders"}, "", "!queue orders not found in vhost /: see firemq ctl list queues"},
		{[]string{"delete-queue", "a/b c", "--vhost", "x y"}, "", "!vhost x y not found: see"},
		{[]string{"delete-queue", "a/b c"}, "", "!queue a/b c not found in vhost /: see"},
		{[]string{"list", "queues", "--vhost", "absent"}, "", "!vhost absent not found: see firemq ctl list vhosts"},
		{[]string{"list", "bindings", "--vhost", "absent"}, "", "!vhost absent not found"},
		{[]string{"declare-queue", "q", "--vhost", "absent"}, "", "!vhost absent not found"},
		{[]string{"publish", "absent", "k", "x"}, "", "!exchange absent not found in vhost /"},
		{[]string{"delete-policy", "absent"}, "", "!policy absent not found in vhost /"},
		{[]string{"delete-user", "absent"}, "", "!user absent not found: see firemq ctl list users"},
		{[]string{"set-permissions", "absent"}, "", "!user absent not found: see firemq ctl list users"},
		{[]string{"delete-exchange", "events"}, "", "exchange events deleted"},
		{[]string{"delete-vhost", "v"}, "", "vhost v deleted"},
		{[]string{"import", file}, "", "definitions loaded"},
		{[]string{"import"}, `{"policies": [{"vhost": "/", "name": "ha", "pattern": "", "definition": {"ha-mode": "all"}}]}`,
			"warning: policy 'ha' in vhost '/' has unsupported keys (ha-mode): queues will not be mirrored; it still overrides policies of lower priority\ndefinitions loaded\n"},
		{[]string{"import", "--json"}, `{"parameters": [{"vhost": "/", "name": "s", "component": "shovel", "value": {}}]}`,
			`{"result":"definitions loaded","warnings":["parameter 's' of component 'shovel' in vhost '/' was skipped: messages will not be forwarded from its source to its destination (src-uri: expected amqp://USER:PASSWORD@HOST:PORT/VHOST or amqps://..., with special characters percent-encoded)"]}`},
		{[]string{"import", "--dry-run"}, `{"vhosts": [{"name": "dry"}]}`, "vhosts             1\nDry run: nothing was changed"},
		{[]string{"import", "--strict"}, `{"vhosts": [{"name": "dry"}], "queues": [{"vhost": "dry", "name": "amq.q"}]}`, "!--strict allows no warnings: queue 'amq.q'"},
		{[]string{"import"}, `{"queues": [{"vhost": "dry", "name": "q"}]}`, "!vhost 'dry' does not exist"},
		{[]string{"import", "--strict", filepath.Dir(file)}, "", "definitions loaded"},
		{[]string{"import"}, "{", "!standard input was not loaded: line 1, column 2: unexpected end of file"},
		{[]string{"import"}, "{\n  \"queues\": [,]\n}", "!standard input was not loaded: line 2, column 14: invalid character ','"},
		{[]string{"import"}, `{"queues": {}}`, "!standard input was not loaded: queues is not a list"},
		{[]string{"import"}, "", "warning: there are no definitions in the file\ndefinitions loaded\n"},
		{[]string{"import", "absent.json"}, "", "!absent.json cannot be read: no such file or directory"},
		{[]string{"delete-messages", "orders", "--sequence", "x"}, "", "!invalid argument \"x\" for \"--sequence\" flag: invalid or out-of-range value: see firemq ctl delete-messages --help"},
		{[]string{"list", "exchanges"}, "", "events              topic"},
		{[]string{"export", "--vhost", "/"}, "", `"original_vhost_name": "/"`},
		{[]string{"list", "connections"}, "", "NAME  USER"},
		{[]string{"list", "channels"}, "", "NAME  USER"},
		{[]string{"list", "consumers"}, "", "QUEUE  TAG"},
		{[]string{"close-connection", "127.0.0.1:50000 -> 127.0.0.1:5672"}, "", "!connection 127.0.0.1:50000 -> 127.0.0.1:5672 not found: see"},
		{[]string{"delete-user", "app"}, "", "user app deleted"},
		{[]string{"list", "queues", "--zzzz"}, "", "!unknown flag: --zzzz: see firemq ctl list --help"},
		{[]string{"list", "nothing"}, "", "!cannot list nothing"},
		{[]string{"list"}, "", "!KIND is missing: firemq ctl list KIND"},
		{[]string{"list", "queue"}, "", "!cannot list queue: did you mean queues?"},
		{[]string{"list", "queues", "more"}, "", `!unexpected argument "more"`},
		{[]string{"lst", "queues"}, "", `!unknown command "lst": did you mean list?`},
		{[]string{"frobnicate"}, "", "!unknown command or argument"},
		{nil, "", "!missing command"},
		{[]string{"overview", "--url", "localhost"}, "", "!invalid --url localhost: use http://HOST:15672"},
		{[]string{"overview", "--url", "http://127.0.0.1:1"}, "", "!http://127.0.0.1:1 cannot be reached"},
	} {
		got := ctl(step.in, step.args...)
		want, fails := strings.CutPrefix(step.want, "!")
		switch {
		case fails && (got.status == exitOK || got.out != "" || !isOneLine(got.err) || !strings.Contains(got.err, want)),
			!fails && (got.status != exitOK || got.err != "" || !strings.Contains(got.out, want)):
			t.Errorf("ctl %s\nstatus %d, error %q, output\n%s\nwant %s", strings.Join(step.args, " "), got.status, got.err, got.out, step.want)
		}
		if strings.Contains(got.out+got.err, "s3cret") {
			t.Errorf("ctl %s shows a password", strings.Join(step.args, " "))
		}
	}
	if info, err := os.Stat(file); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the export, which holds password hashes: %v %v", info.Mode(), err)
	}
	var list []map[string]any
	if err := json.Unmarshal([]byte(ctl("", "list", "users", "--json").out), &list); err != nil || len(list) != 2 {
		t.Errorf("%v %v", list, err)
	}
}

// TestCtlTags: a tag that means nothing is set, and said to mean nothing; who has no other is told what is missing.
func TestCtlSuggestsArguments(t *testing.T) {
	ctl := ctlFor(t)
	for command, meant := range map[string]string{
		"declare-queue a --arg message-ttl=5": "x-message-ttl", "declare-queue b --arg x-mesage-ttl=5": "x-message-ttl",
		"declare-queue c --arg x-message-ttl=5 --arg owner=me --arg x-queue-type=quorum": "",
		"declare-exchange d direct --arg x-alternate-exchange=e":                         "alternate-exchange",
		"declare-super-stream e --arg max-age=1D --arg retension-ms=5":                   "x-retention-ms",
	} {
		got := ctl("", strings.Fields(command)...)
		_, suggested, _ := strings.Cut(strings.TrimSuffix(got.err, "?\n"), "did you mean ")
		if got.status != exitOK || suggested != meant {
			t.Errorf("%s: %+v", command, got)
		}
	}
}

func TestCtlTags(t *testing.T) {
	ctl := ctlFor(t)
	got := ctl("", "add-user", "app", "secret", "--tags", "management, adminstrator", "--json")
	if got.status != exitOK || got.err != "warning: the tag adminstrator grants no access; the built-in tags are administrator, monitoring, policymaker, management, impersonator, kafka-only\n" {
		t.Errorf("%+v", got)
	}
	if got := ctl("", "memory", "--user", "app", "--pass", "secret"); got.status != exitFailure || !strings.Contains(got.err, "the user needs the tag monitoring or administrator") {
		t.Errorf("%+v", got)
	}
	if got := ctl("", "set-tags", "app", "adminstrator"); got.status != exitOK || !strings.Contains(got.err, "grants no access") {
		t.Errorf("%+v", got)
	}
	if got := ctl("", "overview", "--user", "app", "--pass", "secret"); got.status != exitFailure || !strings.Contains(got.err, "the user needs the tag management") {
		t.Errorf("%+v", got)
	}
}

func TestCtlTableIsSafe(t *testing.T) {
	ctl := ctlFor(t)
	if got := ctl("", "declare-queue", "a\x1b[2Jb\nc"); got.status != 0 || strings.Contains(got.out, "\x1b") {
		t.Errorf("%+v", got)
	}
	if got := ctl("", "list", "queues"); strings.ContainsAny(got.out, "\x1b") || strings.Count(got.out, "\n") != 2 || !strings.Contains(got.out, "a?[2Jb?c") {
		t.Errorf("%+v", got)
	}
}

// TestCtlJSON: every verb prints JSON, those that change something too.
func TestCtlJSON(t *testing.T) {
	ctl := ctlFor(t)
	for _, line := range []string{
		"declare-queue q", "declare-exchange x fanout", "bind x q --key k", "publish x k hello", "get q", "get q --take", "purge q", "unbind x q --key k",
		"add-user u p", "change-password u p2", "set-tags u management", "set-permissions u", "clear-permissions u", "delete-user u",
		`set-policy p ^q {"max-length":1}`, "delete-policy p", "add-vhost v", "delete-vhost v", "export", "overview", "memory", "list queues",
		"list connections", "delete-queue q", "delete-exchange x",
	} {
		got := ctl("", append(strings.Fields(line), "--json")...)
		var v any
		if err := json.Unmarshal([]byte(got.out), &v); got.status != exitOK || err != nil {
			t.Errorf("%s: status %d, %v\n%s%s", line, got.status, err, got.out, got.err)
		}
	}
	if got := ctl("", "purge", "absent", "--json"); got.status != exitFailure || got.out != "" || !isOneLine(got.err) {
		t.Errorf("%+v", got)
	}
}

// TestCompletion: shells get their scripts, and the names of what the broker has.
func TestCompletion(t *testing.T) {
	env := brokerEnv(t)
	for shell, want := range map[string]string{"bash": "__start_firemq", "zsh": "#compdef firemq", "fish": "complete -c firemq"} {
		if got := runWith(t.Context(), env, "", "completion", shell); got.status != exitOK || !strings.Contains(got.out, want) {
			t.Errorf("%s: status %d, no %q", shell, got.status, want)
		}
	}
	for _, name := range []string{"orders", "other", "bills"} {
		if got := runWith(t.Context(), env, "", "ctl", "declare-queue", name); got.status != exitOK {
			t.Fatal(got.err)
		}
	}
	for _, c := range []struct{ line, want string }{
		{"ctl delete-q", "delete-queue"},
		{"ctl list qu", "queues"},
		{"ctl purge o", "orders\nother\n"},
		{"ctl bind amq.d", "amq.direct"},
		{"ctl bind amq.direct bi", "bills"},
		{"ctl set-permissions g", "guest"},
		{"ctl delete-user g", "guest"},
		{"ctl delete-vhost ", "/\n"},
		{"ctl list queues --vhost ", "/\n"},
		{"rabbitmqctl list_q", "list_queues\n"},
		{"rabbitmq-plugins en", "enable\n"},
		{"ctl add-user x", ":4"},             // nothing, and no files
		{"ctl purge orders x", ":4"},         // no more arguments
		{"ctl export f", ":0"},               // files
		{"ctl purge --url http://[ o", ":4"}, // no broker, no names
		{"ctl purge --vhost nowhere o", ":4"},
		{"ctl overview --j", "--json"},
	} {
		args := strings.Split(c.line, " ")
		got := runWith(t.Context(), env, "", append([]string{"__complete"}, args...)...)
		if got.status != exitOK || !strings.Contains(got.out, c.want) {
			t.Errorf("%s: status %d, no %q in\n%s%s", c.line, got.status, c.want, got.out, got.err)
		}
	}
}

// TestShells: shells that are here take the scripts, and complete the names of what the broker has.
func TestShells(t *testing.T) {
	tier.System(t)
	env := brokerEnv(t)
	for _, name := range []string{"orders", "other"} {
		if got := runWith(t.Context(), env, "", "ctl", "declare-queue", name); got.status != exitOK {
			t.Fatal(got.err)
		}
	}
	exe, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	if err := os.Symlink(exe, filepath.Join(dir, "firemq")); err != nil {
		t.Skip(err)
	}
	for shell, script := range map[string]string{
		"bash": `source /usr/share/bash-completion/bash_completion || exit 77
source <(firemq completion bash)
COMP_LINE="firemq ctl purge o"; COMP_POINT=${#COMP_LINE}; COMP_WORDS=($COMP_LINE); COMP_CWORD=3
__start_firemq 2>/dev/null; echo ${COMPREPLY[@]}`,
		"fish": `firemq completion fish | source; echo (complete -C "firemq ctl purge o")`,
		// Its own completion works in a terminal alone: what it asks is asked here.
		"zsh": `autoload -U compinit; compinit -u -D; source <(firemq completion zsh); [[ $_comps[firemq] = _firemq ]] || exit 1
echo ${(f)"$(firemq __complete ctl purge o 2>/dev/null)"}`,
	} {
		t.Run(shell, func(t *testing.T) {
			path, err := exec.LookPath(shell)
			if err != nil {
				t.Skip(err)
			}
			cmd := exec.CommandContext(t.Context(), path, "-c", script)
			if shell == "zsh" {
				cmd.Args = []string{path, "-f", "-c", script}
			}
			cmd.Env = append(os.Environ(), "PATH="+dir+":"+os.Getenv("PATH"), "HOME="+dir, "FIREMQ_TEST_AS_COMMAND=1", "FIREMQ_HTTP_URL="+env["FIREMQ_HTTP_URL"])
			out, err := cmd.CombinedOutput()
			if cmd.ProcessState != nil && cmd.ProcessState.ExitCode() == 77 {
				t.Skip("bash-completion is not installed")
			}
			if err != nil || !strings.HasPrefix(string(out), "orders other") {
				t.Errorf("%v\n%s", err, out)
			}
		})
	}
}

// TestUnreached: what is wrong with an address is said in one line with what to do, without the password in it.
func TestUnreached(t *testing.T) {
	s, err := server.Start(t.Context(), server.Options{AMQP: "127.0.0.1:0", HTTP: "127.0.0.1:0", Ephemeral: true})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Shutdown(t.Context()) })
	secure := httptest.NewTLSServer(http.NotFoundHandler())
	secure.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
	t.Cleanup(secure.Close)
	api := s.HTTPAddr().String()
	for url, want := range map[string]string{
		"http://127.0.0.1:1":                        "connection refused; check that the broker is running",
		"http://u:hidden@127.0.0.1:1":               "http://u:xxxxx@127.0.0.1:1 cannot be reached",
		"https://" + api:                            "use http:// instead of https://",
		secure.URL:                                  "SSL_CERT_FILE",
		"http://" + s.AMQPAddr().String():           "this is not the management port",
		"http://guest:hidden@" + api:                "wrong user or password",
		"127.0.0.1:15672":                           "invalid --url 127.0.0.1:15672: use http://HOST:15672",
		"http://" + secure.Listener.Addr().String(): "Bad Request",
	} {
		got := runWith(t.Context(), nil, "", "ctl", "overview", "--url", url)
		if got.status == exitOK || got.out != "" || !isOneLine(got.err) || !strings.Contains(got.err, want) || strings.Contains(got.err, "hidden") {
			t.Errorf("%s: %+v", url, got)
		}
	}
	if got := runWith(t.Context(), nil, "", "ctl", "overview", "--url", "http://guest:guest@"+api); got.status != exitOK {
		t.Errorf("with the password in the URL: %+v", got)
	}
}

func TestCtlImportLabelsNotesLikeDryRun(t *testing.T) {
	ctl := ctlFor(t)
	const file = `{"rabbit_version": "4.2.5", "policies": [{"vhost": "/", "name": "p", "pattern": "",
		"apply-to": "queues", "priority": 0, "definition": {"delivery-limit": 3}}]}`
	for _, flag := range []string{"--dry-run", "--dry-run=false"} {
		if r := ctl(file, "import", flag); !strings.Contains(r.out, "note: policy 'p'") || strings.Contains(r.out, "warning:") {
			t.Errorf("%s: %+v", flag, r)
		}
	}
}

func TestCtlShowsRetainedDeadLetters(t *testing.T) {
	ctl := ctlFor(t)
	ctl("", "declare-queue", "q", "--arg", "x-queue-type=quorum", "--arg", "x-overflow=reject-publish", "--arg", "x-message-ttl=0",
		"--arg", "x-dead-letter-exchange=missing", "--arg", "x-dead-letter-strategy=at-least-once")
	if r := ctl("", "list", "queues"); strings.Contains(r.out, "RETAINED") {
		t.Errorf("without dead letters: %+v", r)
	}
	ctl("", "publish", "", "q", "stranded")
	for command, want := range map[string]string{
		"list queues":               "RETAINED",
		"overview":                  "1 retained dead letter",
		"browse q":                  "--state retained",
		"browse q --state retained": "stranded",
	} {
		for deadline := time.Now().Add(20 * time.Second); ; { // browse omits a message during its retry
			r := ctl("", strings.Fields(command)...)
			if strings.Contains(r.out, want) {
				break
			}
			if time.Now().After(deadline) {
				t.Fatalf("%s: %+v, want %q", command, r, want)
			}
		}
	}
}

func TestTopicPermissionsWarnOnOtherExchanges(t *testing.T) {
	ctl := ctlFor(t)
	for exchange, warns := range map[string]bool{"amq.topic": false, "amq.fanout": true} {
		got := ctl("", "set-topic-permissions", "guest", exchange)
		if got.status != 0 || strings.Contains(got.err, "have no effect") != warns {
			t.Errorf("%s: %+v", exchange, got)
		}
	}
}
