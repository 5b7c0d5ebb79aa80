package server

import (
	"context"
	"testing"

	"github.com/firemq/firemq/internal/must"
)

func TestNoLinks(t *testing.T) {
	definitions := settingsFile(t, `{
		"queues": [{"vhost": "/", "name": "a", "durable": true}],
		"policies": [{"vhost": "/", "name": "p", "pattern": "^a$", "definition": {"federation-upstream": "u"}}],
		"parameters": [
			{"vhost": "/", "component": "federation-upstream", "name": "u", "value": {"uri": "amqp://", "queue": "c"}},
			{"vhost": "/", "component": "shovel", "name": "s",
				"value": {"src-uri": "amqp://", "src-queue": "a", "dest-uri": "amqp://", "dest-queue": "b"}}]}`)
	data := t.TempDir()
	// The second start runs the links from the definitions that the first has kept.
	for want, o := range []Options{{NoLinks: true, Import: definitions}, {}} {
		o.Data, o.AMQP = data, "127.0.0.1:0"
		s, err := Start(t.Context(), o)
		must.Succeed(t, err)
		s.links.Sync()
		shovels, links := s.links.Status(), s.links.FederationLinks()
		if len(shovels) != want || len(links) != want {
			t.Errorf("NoLinks %t: shovels %v, links %v", o.NoLinks, shovels, links)
		}
		must.Succeed(t, s.Shutdown(context.Background()))
	}
}
