package mgmt

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/firemq/firemq/frames/table"
)

// auditedFields are the body fields that an audit line shows. Any other field may hold a secret.
var auditedFields = []string{"action", "users", "tags", "configure", "write", "read", "pattern", "level", "node", "topic_filter", "discard", "to", "topic", "partition", "dry_run", "allow_drops"}

// auditedReads are the prefixes of routes that reveal password hashes, messages or process state.
var auditedReads = []string{"/backup", "/definitions", "/all-configuration", "/pprof"}

// userEvents maps actions to routing keys of the event exchange. The broker raises all other events.
var userEvents = map[string]string{
	"PUT /users/{user}":                        "user.updated",
	"DELETE /users/{user}":                     "user.deleted",
	"PUT /permissions/{vhost}/{user}":          "permission.created",
	"DELETE /permissions/{vhost}/{user}":       "permission.deleted",
	"PUT /topic-permissions/{vhost}/{user}":    "topic.permission.created",
	"DELETE /topic-permissions/{vhost}/{user}": "topic.permission.deleted",
}

// handleAudited runs the handler and audits its success. Every authenticated write except a publish
// is audited, so a new route needs no code for it.
func (r *request) handleAudited() error {
	err := r.handleReviewed()
	sensitive := slices.ContainsFunc(auditedReads, func(p string) bool { return strings.HasPrefix(r.path, p) })
	if err != nil || r.user == nil || !r.writes() && !sensitive || strings.HasSuffix(r.path, "/publish") {
		return err
	}
	var details []any
	for _, name := range slices.Sorted(maps.Keys(r.vars)) {
		details = append(details, strings.Replace(name, "user", "target_user", 1), r.vars[name])
	}
	if r.writes() && !sensitive {
		body, _ := r.body() // many requests have none
		for _, name := range auditedFields {
			if v, ok := body[name]; ok {
				details = append(details, "body."+name, fmt.Sprintf("%.1024s", fmt.Sprint(v)))
			}
		}
	}
	details = append(details, r.auditDetails...)
	action := string(r.Method()) + " " + r.path
	r.s.opt.Broker.Audit(r.user.Name, r.RemoteAddr(), action, details...)
	if key := userEvents[action]; key != "" {
		r.raiseUserEvent(key)
	}
	return nil
}

func (r *request) raiseUserEvent(key string) {
	if key == "user.updated" && r.Response.StatusCode() == 201 {
		key = "user.created"
	}
	headers := table.Table{
		{Name: "name", Value: table.StringValue(r.vars["user"])},
		{Name: "user_who_performed_action", Value: table.StringValue(r.user.Name)},
	}
	for name, value := range r.vars {
		headers = append(headers, table.Field{Name: name, Value: table.StringValue(value)})
	}
	r.s.opt.Broker.Event(key, headers...)
}
