package mgmt_test

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"testing"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/link"
	"github.com/firemq/firemq/internal/linkdef"
	"github.com/firemq/firemq/mgmt"
	"github.com/firemq/firemq/mgmt/api"
)

func TestStaticShovels(t *testing.T) {
	c := start(t)
	shovel, err := linkdef.ParseShovel([]byte(`{"src-uri": "amqp://", "src-queue": "a", "dest-uri": "amqp://", "dest-queue": "b", "reconnect-delay": 0}`))
	if err != nil {
		t.Fatal(err)
	}
	log := slog.New(slog.DiscardHandler)
	links := new(link.Manager)
	links.Start(&link.Host{
		Broker: c.s.Broker(), Static: map[string]*linkdef.Shovel{"edge": shovel}, ShovelLog: log,
		Dial: func(context.Context, *linkdef.URI, broker.Parameter) (net.Conn, error) {
			return nil, errors.New("no route")
		},
	})
	defer links.Stop()
	s, err := mgmt.Listen("127.0.0.1:0", mgmt.Options{Broker: c.s.Broker(), Log: log, Shovels: links})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	c.base = "http://" + s.Addr().String()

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
