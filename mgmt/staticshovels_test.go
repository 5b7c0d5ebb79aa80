package mgmt_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/firemq/firemq/mgmt"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/server"
)

func TestStaticShovels(t *testing.T) {
	// The shovel fails because its vhost does not exist, and does not reconnect.
	const advanced = `[{rabbitmq_shovel, [{shovels, [{edge, [
		{source, [{uris, ["amqp:///missing"]}, {queue, <<"a">>}]},
		{destination, [{uris, ["amqp://"]}]},
		{reconnect_delay, 0}]}]}]}].`
	dir := t.TempDir()
	err := os.WriteFile(filepath.Join(dir, "advanced.config"), []byte(advanced), 0o600)
	if err != nil {
		t.Fatal(err)
	}
	config, err := server.Resolve(server.Sources{RabbitMQDir: dir, Flags: map[string]string{
		"amqp": "127.0.0.1:0", "fire": "off", "http": "127.0.0.1:0", "ephemeral": "true",
	}})
	if err != nil {
		t.Fatal(err)
	}
	c := startWith(t, config.Options)

	c.finding("shovel-failing 3", "edge")
	all := get[[]api.Shovel](c.addUser("watcher", "monitoring"), "/shovels")
	if len(all) != 1 || all[0].Name != "edge" || all[0].Type != "static" || all[0].VHost != "" {
		t.Errorf("a monitoring user sees %+v", all)
	}
	tenant := c.addUser("tenant", "policymaker").grant("/", ".*", ".*", ".*")
	if all := append(get[[]api.Shovel](tenant, "/shovels"), get[[]api.Shovel](c, "/shovels/%2F")...); len(all) > 0 {
		t.Errorf("the lists of a vhost have %+v", all)
	}
	if f := found(get[api.Report](tenant, "/health/report"), "shovel-failing", "edge"); f != nil {
		t.Errorf("a policymaker reads %+v", f)
	}
	for _, path := range []string{"/shovels/vhost/%2F/edge", "/shovels/vhost/%2F/edge/restart", "/shovels/vhost//edge/restart"} {
		c.want(404, "DELETE", path, nil)
	}
	samples, _ := scrape(t, c, "/metrics")
	for series, want := range map[string]string{
		`rabbitmq_shovel_static{status="terminated"}`: "1", `rabbitmq_shovel_dynamic{status="terminated"}`: "0",
		`firemq_shovel_up{vhost="",shovel="edge"}`: "0",
	} {
		if samples[series] != want {
			t.Errorf("%s is %q, want %s", series, samples[series], want)
		}
	}
}

func TestServerWithoutLinks(t *testing.T) {
	c := start(t)
	s, err := mgmt.Listen("127.0.0.1:0", mgmt.Options{Broker: c.s.Broker(), Shovels: nil})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	c.base = "http://" + s.Addr().String()
	if all := get[[]api.Shovel](c, "/shovels"); all == nil || len(all) > 0 {
		t.Errorf("shovels: %#v, want an empty list", all)
	}
	if all := get[[]api.FederationLink](c, "/federation-links"); all == nil || len(all) > 0 {
		t.Errorf("federation links: %#v, want an empty list", all)
	}
	c.want(404, "DELETE", "/shovels/vhost/%2F/edge/restart", nil)
	get[api.Report](c, "/health/report")
	scrape(t, c, "/metrics")
}
