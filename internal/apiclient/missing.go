package apiclient

import (
	"context"
	"fmt"
	"net/http"
	"strings"

	"github.com/firemq/firemq/internal/ops"
)

// Unexplained reports whether an object is missing, and the reason is no sentence that says so.
func (r *Refusal) Unexplained() bool {
	kind, _ := r.NamedInReason()
	return kind != "" || r.Status == http.StatusNotFound && (r.Kind == "Object Not Found" || r.Reason == nil)
}

// NamedInReason parses RabbitMQ's reasons "KIND_not_found" and ["no_such_KIND", NAME].
func (r *Refusal) NamedInReason() (kind, name string) {
	switch reason := r.Reason.(type) {
	case string:
		if kind, ok := strings.CutSuffix(reason, "_not_found"); ok && !strings.Contains(kind, " ") {
			return kind, ""
		}
	case []any:
		if len(reason) != 2 {
			break
		}
		if kind, ok := strings.CutPrefix(fmt.Sprint(reason[0]), "no_such_"); ok {
			return kind, fmt.Sprint(reason[1])
		}
	}
	return "", ""
}

// subjects has the usual cause of a 404 for the routes with a prefix.
var subjects = map[string]ops.Code{
	"/queues/{vhost}/":                 ops.QueueNotFound,
	"/exchanges/{vhost}/":              ops.ExchangeNotFound,
	"/policies/{vhost}/":               ops.PolicyNotFound,
	"/operator-policies/{vhost}/":      ops.PolicyNotFound,
	"/parameters/{component}/{vhost}/": ops.ParameterNotFound,
	"/stream/super-streams/{vhost}/":   ops.SuperStreamNotFound,
	"/mqtt/sessions/{vhost}/":          ops.SessionNotFound,
	"/shovels/vhost/":                  ops.ShovelNotFound,
	"/trash":                           ops.PathNotFound, // every broker with a trash sends codes
	"/connections/":                    ops.ConnectionNotFound,
	"/users/":                          ops.UserNotFound,
	"/user-limits/":                    ops.UserNotFound,
	"/permissions/":                    ops.PermissionNotFound,
	"/topic-permissions/":              ops.TopicPermissionNotFound,
}

// inferCode identifies the missing object for brokers without codes: RabbitMQ, and FireMQ 0.3.0 or older.
func (c *Client) inferCode(ctx context.Context, call ops.Call, r *Refusal) ops.Code {
	if kind, _ := r.NamedInReason(); kind != "" && kind != "vhost_or_user" {
		return ops.Code(kind + "_not_found")
	}
	vhost, inVHost := call.Name("vhost")
	if user, ok := call.Name("user"); ok && inVHost {
		for _, owner := range []ops.Call{ops.GetUser.At(user), ops.GetVHost.At(vhost)} {
			_, _, err := c.Call(ctx, owner)
			if err != nil {
				return Code(err)
			}
		}
	}
	for prefix, code := range subjects {
		if strings.HasPrefix(call.Spec().Path(), prefix) {
			return code
		}
	}
	if inVHost {
		return ops.VHostNotFound
	}
	return ops.NotFound
}
