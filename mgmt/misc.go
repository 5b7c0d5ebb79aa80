package mgmt

import (
	"encoding/base64"
	"fmt"
	"slices"
	"strings"

	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/mgmt/internal/stats"
)

// index lists the paths of the API with their methods, for who looks at /api in a browser.
func index(r *request) error {
	var text strings.Builder
	text.WriteString("FireMQ's RabbitMQ-compatible HTTP API. See docs/http-api.md for details.\n\n")
	for _, e := range r.s.router.endpoints {
		fmt.Fprintf(&text, "%s%s: %s\n", apiPrefix, e.path, e.allow())
	}
	r.SetContentType("text/plain; charset=utf-8")
	r.SetBodyString(text.String())
	return nil
}

func emptyList(r *request) error { return r.ok([]any{}) }

func nothing(r *request) error { return r.done(false) }

// login of the UI: a cookie with the credentials.
func postLogin(r *request, _ input[ops.Credentials]) error {
	name, password := string(r.FormValue("username")), string(r.FormValue("password"))
	u, f := r.login(name, password)
	if f != nil {
		return f
	}
	if !u.MayManage() {
		return notAuthorised(notManagementUser)
	}
	r.Response.Header.Set("Set-Cookie", "auth="+base64.StdEncoding.EncodeToString([]byte(name+":"+password))+"; HttpOnly; SameSite=Strict; Path=/")
	return r.ok("ok")
}

// logout has a browser forget that cookie.
func logout(r *request) error {
	r.Response.Header.Set("Set-Cookie", "auth=; HttpOnly; SameSite=Strict; Path=/; Max-Age=0")
	return r.done(false)
}

func listAttempts(r *request) error {
	if err := r.thisNode(); err != nil {
		return err
	}
	items := []ops.LoginAttempts{}
	for p, n := range r.s.opt.Broker.Logins() {
		ok, bad := n.Succeeded.Load(), n.Failed.Load()
		items = append(items, ops.LoginAttempts{Protocol: stats.ProtocolLabel(p), Attempts: ok + bad, Failed: bad, Succeeded: ok})
	}
	slices.SortStableFunc(items, func(a, b ops.LoginAttempts) int { return strings.Compare(a.Protocol, b.Protocol) })
	return plain(r, items)
}

// attemptsBySource: where logins came from is not kept.
func attemptsBySource(r *request) error {
	if err := r.thisNode(); err != nil {
		return err
	}
	return emptyList(r)
}

func deleteAttempts(r *request) error {
	if err := r.thisNode(); err != nil {
		return err
	}
	return r.done(false)
}
