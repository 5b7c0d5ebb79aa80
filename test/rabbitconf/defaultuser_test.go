package rabbitconf

import (
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// namedDefinitions are the ways to name a file of definitions. Each ends where the path belongs.
var namedDefinitions = map[string]string{
	"classic":      "load_definitions = ",
	"management":   "management.load_definitions = ",
	"backend":      "definitions.import_backend = local_filesystem\ndefinitions.local.path = ",
	"default user": "default_user = admin\ndefault_pass = secret\nload_definitions = ",
}

func writeFile(t *testing.T, name, text string) string {
	path := filepath.Join(t.TempDir(), name)
	must.Succeed(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

func definitionsWithoutUsers(t *testing.T) string {
	return writeFile(t, "definitions.json", `{"vhosts": [{"name": "v"}],
		"queues": [{"vhost": "v", "name": "q", "durable": true, "auto_delete": false, "arguments": {}}]}`)
}

// withConf opens guest to all hosts, as the images do.
func withConf(t *testing.T, conf string) brokertest.Options {
	file := writeFile(t, "rabbitmq.conf", "loopback_users.guest = false\n"+conf)
	return brokertest.Options{Data: t.TempDir(), Env: []string{"RABBITMQ_CONFIG_FILE=" + file}}
}

func wantLogin(t *testing.T, api brokertest.API, want int) {
	t.Helper()
	if status, text := api.Request("GET", "/api/whoami", nil); status != want {
		t.Errorf("got %d %s, want %d", status, text, want)
	}
}

func wantNoDefaultUser(t *testing.T, api brokertest.API) {
	t.Helper()
	wantLogin(t, api, http.StatusUnauthorized)
	wantLogin(t, api.As("admin", "secret"), http.StatusUnauthorized)
}

func TestNamedDefinitionsPreventTheDefaultUser(t *testing.T) {
	file := definitionsWithoutUsers(t)
	cases := map[string]brokertest.Options{
		"variable":  {Data: t.TempDir(), Env: []string{"RABBITMQ_DEFINITIONS_FILE=" + file, "RABBITMQ_DEFAULT_USER=admin", "RABBITMQ_DEFAULT_PASS=secret"}},
		"arguments": {Data: t.TempDir(), Env: []string{`RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS=-rabbit load_definitions "` + file + `"`}},
		"advanced": {Data: t.TempDir(), Env: []string{"RABBITMQ_ADVANCED_CONFIG_FILE=" + writeFile(t, "advanced.config",
			`[{rabbit, [{definitions, [{import_backend, rabbit_definitions_import_local_filesystem}, {local_path, "`+file+`"}]}]}].`)}},
	}
	for name, conf := range namedDefinitions {
		cases[name] = withConf(t, conf+file)
	}
	for name, o := range cases {
		t.Run(name, func(t *testing.T) {
			b := brokertest.Start(t, o)
			wantNoDefaultUser(t, b.API)
			b.Crash(t) // the second start also finds no user
			wantNoDefaultUser(t, b.API)
		})
	}
}

func TestInteropNamedDefinitionsPreventTheDefaultUserOnRabbitMQ(t *testing.T) {
	for name, conf := range namedDefinitions {
		t.Run(name, func(t *testing.T) {
			o := brokertest.RabbitMQOptions{Listeners: []string{"http"}, Conf: conf + definitionsWithoutUsers(t)}
			wantNoDefaultUser(t, brokertest.StartRabbitMQ(t, o).API)
		})
	}
}

func TestOwnSettingsCreateTheDefaultUser(t *testing.T) {
	file := definitionsWithoutUsers(t)
	wantLogin(t, brokertest.Start(t, brokertest.Options{Flags: []string{"--import", file}}).API, http.StatusOK)
	wantLogin(t, brokertest.Start(t, withConf(t, "load_definitions = none")).API, http.StatusOK)

	o := withConf(t, "load_definitions = "+file)
	o.Flags = []string{"--default-user", "admin", "--default-pass", "secret"}
	wantLogin(t, brokertest.Start(t, o).API.As("admin", "secret"), http.StatusOK)
}

func TestNamedDefinitionsPreventTheDefaultUserInACluster(t *testing.T) {
	nodes := brokertest.NewCluster(t, withConf(t, "load_definitions = "+definitionsWithoutUsers(t)))
	wantNoUser := func(running ...*brokertest.Broker) {
		t.Helper()
		must.Eventually(t, "a leader", func() bool {
			return brokertest.Run(t, "", nil, "ctl", "--data", running[0].Options.Data, "list", "queues", "--vhost", "v").Code == 0
		})
		for _, n := range running {
			wantNoDefaultUser(t, n.API)
		}
	}
	nodes[0].Start(t)
	wantNoDefaultUser(t, nodes[0].API) // before the cluster has formed
	nodes[1].Start(t)
	nodes[2].Start(t)
	wantNoUser(nodes...)
	for _, n := range nodes { // a later leader imports nothing
		n.Kill()
	}
	nodes[1].Start(t)
	nodes[2].Start(t)
	wantNoUser(nodes[1:]...)
}
