package rabbitmqadmin

import (
	"bytes"
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/leak"
	"github.com/firemq/firemq/server"
)

func TestMain(m *testing.M) { os.Exit(leak.Main(m.Run)) }

// tool runs command lines against a broker whose only user is app, with the password pw.
type tool struct {
	t         *testing.T
	data, url string
	env       map[string]string
	in        string
}

func newTool(t *testing.T) *tool {
	t.Chdir(t.TempDir())
	data := t.TempDir()
	s, err := server.Start(t.Context(), server.Options{
		AMQP: "127.0.0.1:0", Fire: "127.0.0.1:0", HTTP: "127.0.0.1:0", Data: data, AdminSocket: true,
		DefaultUser: "app", DefaultPass: "pw",
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Shutdown(t.Context()) })
	return &tool{t: t, data: data, url: "http://" + s.HTTPAddr().String(), env: map[string]string{"HOME": "."}}
}

func (a *tool) expect(line string, status int, pattern string) {
	a.t.Helper()
	var out bytes.Buffer
	env := func(name string) (string, bool) { return a.env[name], a.env[name] != "" }
	terminal := Terminal{In: strings.NewReader(a.in), Out: &out, Err: &out, Env: env, Data: a.data, URL: a.url}
	got := Run(a.t.Context(), terminal, strings.Fields(line))
	if got != status || !regexp.MustCompile(pattern).Match(out.Bytes()) {
		a.t.Errorf("%s: status %d, want %d and %s\n%s", line, got, status, pattern, &out)
	}
}

// prints expects success and exactly this output.
func (a *tool) prints(line, text string) {
	a.t.Helper()
	a.expect(line, 0, "^"+regexp.QuoteMeta(text)+"$")
}

func (a *tool) write(name, text string) {
	a.t.Helper()
	err := os.WriteFile(name, []byte(text), 0o600)
	if err != nil {
		a.t.Fatal(err)
	}
}

func TestVersion1(t *testing.T) {
	a := newTool(t)
	a.prints("declare vhost name=a/b tracing=true", "vhost declared\n")
	a.prints("-q --vhost=a/b declare exchange name=x type=topic internal=True", "")
	a.prints(`declare queue -V a/b name=007 queue_type=quorum arguments={"x-max-length":5}`, "queue declared\n")
	a.prints("-Va/b declare binding source=x destination=007 routing_key=k=v", "binding declared\n")
	a.prints("-qf tsv list queues vhost name type durable arguments.x-max-length", "a/b\t007\tquorum\tTrue\t5\n")
	a.prints("-V / list queues", "No items\n")
	a.prints("declare user name=u password=123 tags=monitoring,management", "user declared\n")
	a.prints("declare permission vhost=a/b user=u configure= write=.* read=^a", "permission declared\n")
	a.prints("--user u --pass=123 -f bash list vhosts", "/ a/b\n")
	a.prints(`declare policy name=p pattern=^q definition={"max-length":1} priority=2 apply-to=queues`, "policy declared\n")
	a.prints("-f kvp list policies", `vhost="/" name="p" apply-to="queues" definition="{"max-length": 1}" pattern="^q" priority="2"`+"\n")
	a.prints("-S name -R list users name tags", ""+
		"+------+-----------------------+\n"+
		"| name |         tags          |\n"+
		"+------+-----------------------+\n"+
		"| u    | monitoring management |\n"+
		"| app  | administrator         |\n"+
		"+------+-----------------------+\n")
	a.expect("-f long show overview", 0, "\n +rabbitmq_version: 4")
	a.prints("-f pretty_json list queues name", "[\n  {\n    \"name\": \"007\"\n  }\n]\n")
	a.expect("export all.json", 0, "Exported")
	a.expect("-V a/b delete binding source=x destination=007 destination_type=queue", 1, "no such binding")
	a.prints("-V a/b delete binding source=x destination=007 destination_type=queue properties_key=k%3Dv", "binding deleted\n")
	a.prints("delete vhost name=a/b", "vhost deleted\n")
	a.expect("delete vhost name=a/b", 1, `^\*\*\* Not found: /api/vhosts/a%2Fb`)
	a.expect("import all.json", 0, "Uploaded")
	a.prints("-f bash list queues", "007\n")
}

func TestVersion2(t *testing.T) {
	a := newTool(t)
	a.prints("vhosts declare --name v --default-queue-type quorum --tracing", "vhost declared\n")
	a.prints("--vhost v declare queue --name a --durable true", "queue declared\n")
	a.prints("queues declare --name b --type quorum --vhost v", "queue declared\n")
	a.prints("-V v streams declare --name c --expiration 7D --max-length-bytes 1000000", "stream declared\n")
	a.prints("-q --non-interactive list queues name type arguments.x-max-age", "a\tclassic\t\nb\tquorum\t\nc\tstream\t7D\n")
	a.prints("-V v exchanges declare --name x", "exchange declared\n")
	const binding = ` --source x --destination-type queue --destination a --routing-key k --arguments {"n":1}`
	a.prints("-V v exchanges bind"+binding, "binding declared\n")
	a.prints("-V v exchanges unbind"+binding, "binding deleted\n")
	a.expect("-V v exchanges unbind"+binding, 1, "no such binding")
	a.prints("--username app --password pw declare user --name u --password own --tags management", "user declared\n")
	a.prints("-V v declare permissions --username u --configure .* --write .* --read .*", "permission declared\n")
	a.prints("-u u -p own -f bash vhosts list", "v\n")
	a.prints("-V v declare vhost_limit --name max-queues --value 9", "vhost_limit declared\n")
	a.prints("queues delete --name absent --idempotently", "queue does not exist\n")
	a.expect("definitions export --file all.json", 0, "Exported")
	a.expect("definitions import --file all.json", 0, "Uploaded")
	a.expect("definitions export", 0, `^\{.*"max-queues"`)
}

func TestMessages(t *testing.T) {
	a := newTool(t)
	a.prints("declare queue name=q", "queue declared\n")
	a.prints("publish routing_key=none payload=x", "Message published but NOT routed\n")
	a.in = "\xff\x00binary"
	a.prints("publish routing_key=q", "Message published\n")
	a.prints(`publish exchange= routing_key=q payload=a=b properties={"priority":1}`, "Message published\n")
	const take = "get queue=q ackmode=ack_requeue_false"
	a.expect(take+" payload_file=absent/file", 1, "cannot write payload_file")
	a.expect(take+" -f yaml", 1, "unknown format")
	a.expect(take+" payload_file=file", 0, "payload_bytes")
	a.expect("get queue=q count=5", 0, `\| a=b +\|`)
	a.prints("purge queue name=q", "queue purged\n")
	a.expect(take+" payload_file=file", 1, "the queue is empty")
	got, err := os.ReadFile("file")
	if string(got) != a.in {
		t.Errorf("payload %q, %v", got, err)
	}
}

func TestInvalidCommands(t *testing.T) {
	a := newTool(t)
	for line, want := range map[string]string{
		"":                                   "specify a command",
		"shovels list_all":                   `no command "shovels"`,
		"declare":                            "specify the type",
		"declare thing":                      "cannot declare",
		"list things":                        "cannot list",
		"declare queue":                      `mandatory argument "name"`,
		"delete queue name=":                 "name must not be empty",
		"declare queue q":                    "name=value",
		"declare queue name=q colour=red":    "not recognised",
		"declare queue --name q --colour a":  "unknown option --colour",
		"declare queue name=q durable=yes":   "true or false",
		"declare queue name=q arguments={":   "JSON object",
		"declare user name=u tags=":          "password_hash is required",
		"declare exchange name=x type=wrong": `^\*\*\* .*wrong`,
		"close connection name=absent":       "Not found",
		"-u guest list queues":               "Access refused",
		"-H 127.0.0.1 -P 1 list queues":      "Could not connect",
		"-P http list queues":                "not a number",
		"-U ftp://a:secret@b list queues":    "needs a URL",
		"-c absent list queues":              "cannot read the configuration file",
		"import absent":                      "cannot read the definitions",
		"list queues -V":                     "needs a value",
	} {
		a.expect(line, 1, want)
	}
}

func TestConfigurationFile(t *testing.T) {
	a := newTool(t)
	port := a.url[strings.LastIndex(a.url, ":")+1:]
	a.prints("declare user name=n password=1.50 tags=administrator", "user declared\n")
	a.write(".rabbitmqadmin.conf", "\ufeff[default]\r\nhostname = 127.0.0.1\r\nport: "+port+"\r\nusername = app\r\npassword = wrong\r\nssl = False\r\n")
	a.expect("list vhosts", 1, "Access refused")
	a.prints("-p pw -f bash list vhosts", "/\n")
	a.env["RABBITMQADMIN_PASSWORD"] = "pw"
	a.prints("-f bash list vhosts", "/\n")
	delete(a.env, "RABBITMQADMIN_PASSWORD")
	a.write("v2", "[local]\nbase_uri = \""+a.url+"\"\nusername = 'app' # a comment\npassword = \"pw\"\n")
	a.prints("-c v2 -N local -f bash list vhosts", "/\n")
	a.expect("-c v2 -N other list vhosts", 1, "no section")
	a.write("number", "[default]\npassword = 1.50\n")
	a.prints("-c number -u n -f bash list users", "app n\n")
	a.write("broken", "secret")
	a.expect("-c broken list vhosts", 1, "broken: line 1: expected")
}

func TestTLSAndRedirects(t *testing.T) {
	a := newTool(t)
	proxy := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet {
			http.Redirect(w, r, "/login", http.StatusFound)
			return
		}
		w.Write([]byte(`[{"name":"` + r.URL.Path + `"}]`))
	}))
	defer proxy.Close()
	ca := filepath.Join(t.TempDir(), "ca.pem")
	a.write(ca, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: proxy.Certificate().Raw})))
	list := "-f bash list vhosts -U " + strings.Replace(proxy.URL, "127.0.0.1", "localhost", 1)
	a.expect(list+" --ssl-disable-hostname-verification", 1, "certificate")
	a.expect(list+" --ssl-ca-cert-file "+ca, 1, "certificate")
	a.prints(list+" --ssl-disable-hostname-verification --ssl-ca-cert-file "+ca, "/api/vhosts\n")
	a.prints(list+" -k --path-prefix /mq", "/mq/api/vhosts\n")
	a.expect("-k declare queue name=q -U "+proxy.URL, 1, "Found")
}

func FuzzCommandLine(f *testing.F) {
	f.Add(`-qVv declare queue name=q arguments={"a":1} --user=u`)
	f.Add("streams declare --name s --max-length-bytes 1 --tracing -- x")
	f.Add("declare binding source=a destination=b destination_type=")
	f.Fuzz(func(t *testing.T, text string) {
		line, err := parseCommandLine(strings.Split(text, " "))
		if err != nil || len(line.words) == 0 {
			return
		}
		s := &session{commandLine: line}
		name := s.verb + " " + s.words[0]
		op, known := operations[name]
		if !known || name == "delete binding" { // that one needs a broker
			return
		}
		v, err := s.readFields(op, s.words[1:])
		if err != nil || s.prepare(name, v) != nil {
			return
		}
		path, err := v.expand(op.path)
		if err == nil && strings.Count(path, "/") != strings.Count(op.path, "/")+2 {
			t.Errorf("a name changed the structure of the path: %s", path)
		}
	})
}

func FuzzConfig(f *testing.F) {
	f.Add("[default]\nport: 1\npassword = a%%b\n")
	f.Add("[default]\nport = 1\npassword = \"a\"\n")
	f.Fuzz(func(t *testing.T, text string) {
		sections, err := parseConfig(text)
		if (sections == nil) == (err == nil) {
			t.Errorf("sections %v with error %v", sections, err)
		}
	})
}

func TestUsersTextIsInert(t *testing.T) {
	a := newTool(t)
	const name = "a\x1b[2J\u009b"
	const escaped = `a\\u001b\[2J\\u009b`
	a.prints("-q declare queue name="+name, "")
	for _, format := range formats {
		a.expect("list queues name -f "+format, 0, escaped)
	}
	a.expect("import "+name, 1, escaped)
}

func TestDryRunIsRefused(t *testing.T) {
	a := newTool(t)
	a.prints("-q declare queue name=q", "")
	for _, line := range []string{"delete queue name=q --dry-run", "--dry-run -q delete queue name=q", "queues delete --name q --dry-run=true"} {
		a.expect(line, 1, "--dry-run")
	}
	a.prints("-f bash list queues", "q\n")
}
