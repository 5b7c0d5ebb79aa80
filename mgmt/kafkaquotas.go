package mgmt

import (
	"github.com/firemq/firemq/internal/jsonobject"
	"github.com/firemq/firemq/internal/kafkaquota"
)

// Kafka's client quotas are parameters. Only administrators change them, because a policymaker can be
// the tenant that they limit.

func (r *request) putKafkaQuota(value any) error {
	if !r.user.HasTag(tagAdministrator) {
		return notAuthorised("Not administrator user")
	}
	p, existed := r.linkParameter(kafkaquota.Component)
	p.Value = string(jsonobject.Encode(value))
	if err := r.s.opt.Broker.PutParameter(p); err != nil {
		return badRequest(err.Error())
	}
	return r.done(!existed)
}

func (r *request) deleteKafkaQuota() error {
	if !r.user.HasTag(tagAdministrator) {
		return notAuthorised("Not administrator user")
	}
	if e := r.review.Approve(); e != nil {
		return refusal(e)
	}
	p, _ := r.linkParameter(kafkaquota.Component)
	if err := r.s.opt.Broker.DeleteParameter(p); err != nil {
		return badRequest(err.Error())
	}
	return r.done(false)
}
