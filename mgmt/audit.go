package mgmt

import (
	"fmt"
	"strings"

	"github.com/firemq/firemq/internal/jsonobject"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/internal/userevent"
)

// maxAudited is how many characters of a value an audit line shows.
const maxAudited = 1024

// handleAudited runs the handler. After a success, it writes the audit line and raises the events.
func (r *request) handleAudited() error {
	r.event = userevent.Event{Key: r.op.Event, User: r.vars["user"], VHost: r.vars["vhost"], Exchange: r.vars["exchange"]}
	err := r.handleReviewed()
	if err != nil {
		return err
	}
	if r.op.Audited() {
		r.audit()
	}
	if r.event.Key != "" {
		r.event.Raise(r.s.opt.Broker, r.user.Name)
	}
	for _, e := range r.furtherEvents {
		e.Raise(r.s.opt.Broker, r.user.Name)
	}
	return nil
}

// audit shows only the values of fields that are marked, so a secret stays out by default.
func (r *request) audit() {
	var details []any
	for _, name := range sortedKeys(r.vars) {
		details = append(details, strings.Replace(name, "user", "target_user", 1), r.vars[name])
	}
	var redacted []string
	for _, f := range ops.Fields(r.op.In) {
		key, value, sent := r.sentValue(f)
		if sent && f.Audited {
			details = append(details, key, auditText(value))
		} else if sent && f.Secret {
			redacted = append(redacted, f.Name)
		}
	}
	details = append(details, r.auditDetails...)
	if redacted != nil {
		details = append(details, "redacted", strings.Join(redacted, ","))
	}
	r.s.opt.Broker.Audit(r.user.Name, r.RemoteAddr(), string(r.Method())+" "+r.path, details...)
}

// sentValue returns a field as the client has sent it, with its key in the audit line.
func (r *request) sentValue(f ops.Field) (key string, value any, sent bool) {
	if f.Place == ops.InBody {
		object, _ := source{r}.Object() // the handler has reported any error
		value, sent = object[f.Name]
		return "body." + f.Name, value, sent
	}
	values := source{r}.Values(f.Place, f.Name)
	return string(f.Place) + "." + f.Name, strings.Join(values, ","), values != nil
}

func auditText(value any) string {
	switch value.(type) {
	case map[string]any, map[string]int:
		value = string(jsonobject.Encode(value))
	}
	return fmt.Sprintf("%.*s", maxAudited, fmt.Sprint(value))
}
