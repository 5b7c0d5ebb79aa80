package mgmt

import (
	"fmt"

	"github.com/valyala/fasthttp"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/definitions"
	"github.com/firemq/firemq/internal/acl"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/mgmt/internal/jsonview"
)

func listKafkaACLs(r *request, input input[ops.ACLQuery]) error {
	in, err := input.decode()
	if err != nil {
		return err
	}
	filters := []acl.Filter{acl.Everything()}
	if user := in.User; user != "" && user != acl.Wildcard {
		filters = append(filters, acl.Everything())
		filters[0].Principal = new(acl.UserPrefix + user)
		filters[1].Principal = new(acl.UserPrefix + acl.Wildcard)
	}
	var all []api.KafkaACL
	for _, vhost := range r.scope() {
		acls, err := r.kafkaACLs(vhost, acl.Describe)
		if err != nil {
			return err
		}
		for _, f := range filters {
			for _, a := range acls.List(f) {
				all = append(all, definitions.ACLOf(vhost, a))
			}
		}
	}
	return pagedOnRequest(r, all, func(a *api.KafkaACL) string { return a.ResourceName }, func(a *api.KafkaACL) string { return a.Principal })
}

// kafkaACLs applies a Deny on the cluster, as the Kafka protocol does.
func (r *request) kafkaACLs(vhost string, op acl.Operation) (*broker.ACLs, error) {
	acls := r.s.opt.Broker.ACLs(vhost)
	if acls == nil {
		return nil, errVHostMissing
	}
	if r.guard(vhost).Decide(acl.Cluster, acl.ClusterName).Denied.Has(op) {
		return nil, notAuthorised(fmt.Sprintf("A Kafka ACL denies %s on the cluster; "+
			"remove it with firemq ctl on the broker's host, without a URL or a user", op))
	}
	return acls, nil
}

func createKafkaACLs(r *request, input input[ops.ACLChange]) error {
	return r.changeKafkaACLs(input, "acl.create", (*broker.ACLs).Create)
}

func deleteKafkaACLs(r *request, input input[ops.ACLChange]) error {
	return r.changeKafkaACLs(input, "acl.delete", (*broker.ACLs).Delete)
}

// changeKafkaACLs responds with the ACLs that have changed, so that a mistake can be undone.
func (r *request) changeKafkaACLs(input input[ops.ACLChange], action string, change func(*broker.ACLs, []*acl.ACL) ([]*acl.ACL, *broker.Error)) error {
	vhost := r.vars["vhost"]
	acls, err := r.kafkaACLs(vhost, acl.Alter)
	if err != nil {
		return err
	}
	requested, err := requestedACLs(input)
	if err != nil {
		return err
	}
	changed, e := change(acls, requested)
	if e != nil {
		return refusal(e)
	}
	result := api.KafkaACLs{ACLs: []api.KafkaACL{}}
	if action == "acl.create" {
		result.Warnings = r.s.aclWarnings(vhost, requested)
		result.Notes = r.s.denyEffects(vhost, requested)
	}
	for _, a := range changed {
		r.s.opt.Broker.Audit(r.user.Name, r.RemoteAddr(), action, "vhost", vhost, "acl", a.String())
		result.ACLs = append(result.ACLs, definitions.ACLOf(vhost, a))
	}
	r.put(fasthttp.StatusOK, jsonview.Encode(nil, result, nil))
	return nil
}

func requestedACLs(input input[ops.ACLChange]) (requested []*acl.ACL, _ error) {
	in, err := input.decode()
	if err != nil {
		return nil, err
	}
	objects, isList := in.ACLs.Value.([]any)
	if !isList {
		return nil, badRequest(`the body needs a list named "acls"`)
	}
	for i, object := range objects {
		a, err := definitions.ParseACL(object)
		if err != nil {
			return nil, badRequestf("ACL %d of %d: %v", i+1, len(objects), err)
		}
		requested = append(requested, a)
	}
	return requested, nil
}
