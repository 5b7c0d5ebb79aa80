package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"testing"

	"github.com/firemq/firemq/internal/must"
)

// withoutCodes adds a proxy that makes errors look like those of RabbitMQ or an older broker.
func (s ctlScript) withoutCodes() ctlScript {
	target := must.Get(url.Parse(s.url))(s.t)
	broker := &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(target) }}
	broker.ModifyResponse = func(r *http.Response) error {
		r.Header.Del("FireMQ-Error")
		return nil
	}
	proxy := httptest.NewServer(broker)
	s.t.Cleanup(proxy.Close)
	s.url = proxy.URL
	return s
}

func TestCtlNamesTheMissingObject(t *testing.T) {
	direct := newCtlScript(t)
	direct.want(0, "add-user bob secret")
	for _, s := range []ctlScript{direct, direct.withoutCodes()} {
		for _, verb := range []string{"set-permissions %s", "clear-permissions %s", "set-topic-permissions %s amq.topic", "clear-topic-permissions %s"} {
			s.want(1, fmt.Sprintf(verb, "nobody"), "firemq: user nobody not found: see firemq ctl list users")
			s.want(1, fmt.Sprintf(verb, "bob --vhost v"), "firemq: vhost v not found: see firemq ctl list vhosts")
		}
		s.want(1, "clear-permissions bob", "firemq: permissions of user bob not found in vhost /")
		s.want(1, "clear-topic-permissions bob", "firemq: topic permissions of user bob not found in vhost /")
		s.want(1, "unbind amq.topic q --vhost v", "vhost v not found")
		for _, verb := range []string{"purge", "delete-exchange", "delete-policy", "delete-shovel", "delete-upstream", "mqtt-session", "show-super-stream"} {
			s.want(1, verb+" x", " x not found in vhost /")
			direct.want(1, verb+" x --vhost v", "firemq: vhost v not found")
		}
	}
}

func TestCtlKeepsUnnamedSettings(t *testing.T) {
	s := newCtlScript(t)
	s.in = `{"vhosts": [{"name": "shop", "metadata": {"description": "old", "tags": ["eu"], "default_queue_type": "quorum"}}]}`
	s.want(0, "import")
	for _, step := range []struct{ line, said, description, queueType string }{
		{"trace-on --vhost shop", "traced", "old", "quorum"},
		{"add-vhost shop", "already exists", "old", "quorum"},
		{"add-vhost shop --default-queue-type stream", "updated", "old", "stream"},
		{"add-vhost shop --description=", "updated", "", "stream"},
	} {
		s.want(0, step.line, step.said)
		want := fmt.Sprintf(`"description":%q,"tags":["eu"],"default_queue_type":%q`, step.description, step.queueType)
		s.want(0, "list vhosts --json", want, `"tracing":true`)
	}

	s.want(0, "add-user bob first --tags monitoring")
	s.want(0, "set-user-limit bob max-channels 7")
	s.want(0, "change-password bob second")
	s.want(1, "add-user bob third", "already exists")
	s.want(0, "overview --user bob --pass second")
	s.want(0, "set-tags bob administrator")
	s.want(0, "list users --user bob --pass second", `{"max-channels":7}`)
}

func TestCtlOperatorPolicies(t *testing.T) {
	s := newCtlScript(t)
	const set = `set-operator-policy cap ^q$ {"max-length":1} --priority 4`
	s.want(0, set+" --dry-run", "2 messages would be lost")
	s.want(1, set+" --max-lost 1")
	s.wantReady("q", 3)
	s.want(0, set+" --max-lost 2", "operator policy cap set")
	s.wantReady("q", 1)
	s.want(1, "delete-policy cap", "policy cap not found")
	s.want(0, "clear-operator-policy cap --dry-run", "nothing was changed")
	s.want(0, "list operator-policies", `{"max-length":1}`, " 4 ")
	s.want(0, "clear-operator-policy cap", "operator policy cap cleared")
	s.want(1, "clear-operator-policy cap", "operator policy cap not found in vhost /: see firemq ctl list operator-policies")
	s.want(1, "clear-operator-policy cap --vhost v", "vhost v not found")
}
