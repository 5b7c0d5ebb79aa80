package main

import (
	"context"
	"regexp"
	"testing"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/tier"
	"github.com/firemq/firemq/server"
)

func TestListShowsWhichQueuesDeliverEarly(t *testing.T) {
	tier.System(t)
	o := must.Get(server.Resolve(server.Sources{Flags: map[string]string{"deliver-early": "true"}}))(t).Options
	o.AMQP, o.Fire, o.HTTP, o.Data = "127.0.0.1:0", "", "127.0.0.1:0", t.TempDir()
	s := must.Get(server.Start(t.Context(), o))(t)
	defer func() { must.Succeed(t, s.Shutdown(context.Background())) }()
	env := map[string]string{"FIREMQ_HTTP_URL": "http://" + s.HTTPAddr().String()}
	for _, step := range []struct {
		args []string
		want string // a regular expression
	}{
		{[]string{"declare-queue", "quotes"}, "declared"},
		{[]string{"declare-queue", "payments"}, "declared"},
		{[]string{"set-policy", "safe", "^payments$", `{"deliver-early":"no"}`}, "use true or false"},
		{[]string{"set-policy", "safe", "^payments$", `{"deliver-early":false}`}, "policy safe set"},
		{[]string{"list", "queues"}, `DELIVER-EARLY\npayments .* 0 *\nquotes .* true\n`},
	} {
		r := runWith(t.Context(), env, "", append([]string{"ctl"}, step.args...)...)
		if !regexp.MustCompile(step.want).MatchString(r.out + r.err) {
			t.Fatalf("%v: %+v", step.args, r)
		}
	}
}
