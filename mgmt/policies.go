package mgmt

import (
	"crypto/rand"
	"encoding/json"
	"slices"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/definitions"
	"github.com/firemq/firemq/internal/acl"
	"github.com/firemq/firemq/internal/kafkaquota"
	"github.com/firemq/firemq/internal/linkdef"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/mgmt/internal/jsonview"
)

// The components of parameters.
const (
	componentPolicy         = "policy"
	componentOperatorPolicy = "operator_policy"
	componentLimits         = "vhost-limits"
)

// limitsParameter is the name of the only parameter of componentLimits.
const limitsParameter = "limits"

// policies lists the policies, or the operator policies, of the scope.
func (r *request) policies(operator bool) []api.Policy {
	return definitions.Policies(r.s.opt.Broker.Policies(), r.scope(), operator)
}

func listPolicies(operator bool) handler {
	return func(r *request) error { return plain(r, r.policies(operator)) }
}

func getPolicy(operator bool) handler {
	return func(r *request) error {
		if err := r.known(); err != nil {
			return err
		}
		for _, p := range r.policies(operator) {
			if p.Name == r.vars["name"] {
				return r.ok(p)
			}
		}
		return missing(ops.PolicyNotFound)
	}
}

func putPolicy(operator bool) func(*request, input[ops.PolicyChange]) error {
	return func(r *request, input input[ops.PolicyChange]) error {
		if r.known() != nil {
			return errVHostMissing
		}
		b, err := input.object()
		if err != nil {
			return err
		}
		return r.putPolicyAs(b, operator)
	}
}

func (r *request) putPolicyAs(b body, operator bool) error {
	err := r.checkPolicyChange(operator)
	if err != nil {
		return err
	}
	old := r.s.opt.Broker.Policy(r.vars["vhost"], r.vars["name"], operator)
	p, err := definitions.ParseReplacement(old, r.vars["name"], b, operator)
	if err != nil {
		return err
	}
	existed := slices.ContainsFunc(r.policies(operator), func(p api.Policy) bool { return p.Name == r.vars["name"] })
	update := broker.NewPolicyUpdate(r.s.opt.Broker)
	if e := update.Put(broker.PolicyDef{VHost: r.vars["vhost"], Operator: operator, Policy: p}); e != nil {
		return refusal(e)
	}
	err = r.runPolicyUpdate(update, p, operator)
	if err != nil {
		return err
	}
	return r.done(!existed)
}

func deletePolicy(operator bool) handler {
	return func(r *request) error {
		err := r.checkPolicyChange(operator)
		if err != nil {
			return err
		}
		update := broker.NewPolicyUpdate(r.s.opt.Broker)
		if e := update.Delete(r.vars["vhost"], r.vars["name"], operator); e != nil {
			return r.missingUnder(ops.PolicyNotFound)
		}
		err = r.runPolicyUpdate(update, nil, operator)
		if err != nil {
			return err
		}
		return r.done(false)
	}
}

// parameters lists those of one component, or all but policies, in the scope.
func (r *request) parameters(component string) []api.Parameter {
	b := r.s.opt.Broker
	items := definitions.Parameters(b.Policies(), b.VHostLimits, r.scope(), component)
	return definitions.AppendParameters(items, b.Parameters(), r.scope(), component)
}

func listParameters(r *request) error {
	return pagedOnRequest(r, r.parameters(r.vars["component"]), func(p *api.Parameter) string { return p.Name })
}

// parameterOf finds the parameter of the path.
func (r *request) parameterOf() (*api.Parameter, error) {
	for _, p := range r.parameters(r.vars["component"]) {
		if p.Name == r.vars["name"] {
			return &p, nil
		}
	}
	return nil, missing(ops.ParameterNotFound)
}

func getParameter(r *request) error {
	p, err := r.parameterOf()
	if err != nil {
		return err
	}
	return r.ok(p)
}

func putParameter(r *request, input input[ops.ParameterChange]) error {
	_, err := input.object()
	if err != nil {
		return err
	}
	component := r.vars["component"]
	switch component {
	case componentPolicy:
		return badRequest("policies may not be set using this method")
	case componentOperatorPolicy, componentLimits, kafkaquota.Component, linkdef.ComponentShovel, linkdef.ComponentUpstream, linkdef.ComponentUpstreamSet:
	default:
		return badRequestf("Validation failed\n\ncomponent %s not found\n", component)
	}
	in, err := input.decode()
	if err != nil {
		return err
	}
	if component == linkdef.ComponentUpstreamSet {
		return r.putLink(component, in.Value.Value)
	}
	value, ok := in.Value.Value.(map[string]any)
	if list, isList := in.Value.Value.([]any); isList && len(list) == 0 {
		ok = true // an empty object of some languages
	}
	if !ok {
		return badRequest([]string{"not_json_object", "value"})
	}
	if linkdef.IsComponent(component) {
		return r.putLink(component, value)
	}
	r.auditDetails = []any{"value", auditText(value)} // only links have passwords
	if component == kafkaquota.Component {
		return r.putKafkaQuota(value)
	}
	if component == componentOperatorPolicy {
		if !r.user.HasTag(tagAdministrator) {
			return notAuthorised("Not administrator user")
		}
		for _, key := range [...]string{"priority", "pattern", "definition"} {
			if _, ok := value[key]; !ok {
				return badRequestf("Validation failed\n\nKey \"%s\" not found in %s\n", key, r.vars["name"])
			}
		}
		return r.putPolicyAs(value, true)
	}
	if r.vars["name"] != limitsParameter {
		return badRequestf("Validation failed\n\nlimits of a vhost are named %s\n", limitsParameter)
	}
	limits, err := definitions.ParseLimits(value)
	if err != nil {
		return err
	}
	existed := len(r.s.opt.Broker.VHostLimits(r.vars["vhost"])) > 0
	if err := r.replaceVHostLimits(limits); err != nil {
		return err
	}
	return r.done(!existed)
}

func deleteParameter(r *request) error {
	if _, err := r.parameterOf(); err != nil {
		return err
	}
	switch r.vars["component"] {
	case linkdef.ComponentShovel, linkdef.ComponentUpstream, linkdef.ComponentUpstreamSet:
		return r.deleteLink(r.vars["component"], ops.ParameterNotFound)
	case kafkaquota.Component:
		return r.deleteKafkaQuota()
	case componentPolicy:
		return badRequest("policies may not be cleared using this method")
	case componentOperatorPolicy:
		if !r.user.HasTag(tagAdministrator) {
			return notAuthorised("Not administrator user")
		}
		return deletePolicy(true)(r)
	}
	if e := r.review.Approve(); e != nil {
		return refusal(e)
	}
	if err := r.clearVHostLimits(); err != nil {
		return err
	}
	return r.done(false)
}

// clusterName and clusterID are the built-in global parameters.
const (
	clusterNameParameter = "cluster_name"
	clusterIDParameter   = "internal_cluster_id"
)

// clusterName is what operators call the broker.
func (s *Server) clusterName() string {
	if name, stored := s.storedClusterName(); stored {
		return name
	}
	if s.opt.Cluster != nil {
		return s.opt.Cluster.Status().DefaultName()
	}
	return s.node()
}

func (s *Server) storedClusterName() (name string, stored bool) {
	v, stored := s.opt.Broker.Globals()[clusterNameParameter]
	stored = stored && json.Unmarshal(v, &name) == nil
	return name, stored
}

// clusterLabel is the cluster's name in metrics. Unlike clusterName, it does not depend on the product,
// because alert routes and silences match it.
func (s *Server) clusterLabel() string {
	name, stored := s.storedClusterName()
	if stored {
		return name
	}
	name = s.opt.Node
	for _, n := range s.peers() { // the same on every member
		name = min(name, nodePrefix+n.Name)
	}
	return name
}

// ensureClusterID makes the cluster's id when the listener first starts.
func (s *Server) ensureClusterID() {
	if s.clusterID() == "" {
		s.opt.Broker.SetGlobal(clusterIDParameter, jsonview.Encode(nil, "rabbitmq-cluster-id-"+rand.Text(), nil))
	}
}

// clusterID is a name of the broker that does not change.
func (s *Server) clusterID() string {
	var id string
	if v, ok := s.opt.Broker.Globals()[clusterIDParameter]; ok {
		json.Unmarshal(v, &id) // set by ensureClusterID or imported; another type reads as ""
	}
	return id
}

func listGlobals(r *request) error { return plain(r, definitions.Globals(r.s.opt.Broker.Globals())) }

func getGlobal(r *request) error {
	for _, g := range definitions.Globals(r.s.opt.Broker.Globals()) {
		if g.Name == r.vars["name"] {
			return r.ok(g)
		}
	}
	return missing(ops.ParameterNotFound)
}

func putGlobal(r *request, input input[ops.GlobalParameterChange]) error {
	if r.vars["name"] == acl.DefaultParameter {
		return badRequest("this global parameter is reserved; use the setting kafka.acl_requests")
	}
	in, err := input.decode()
	if err != nil {
		return err
	}
	value := jsonview.Encode(nil, in.Value.Value, nil)
	if err := definitions.CheckSize("global parameter", len(r.vars["name"])+len(value)); err != nil {
		return err
	}
	return r.done(r.s.opt.Broker.SetGlobal(r.vars["name"], value))
}

func deleteGlobal(r *request) error {
	if r.vars["name"] == acl.DefaultParameter {
		return missing(ops.ParameterNotFound)
	}
	if !r.s.opt.Broker.DeleteGlobal(r.vars["name"]) {
		return missing(ops.ParameterNotFound)
	}
	return r.done(false)
}

func getClusterName(r *request) error { return r.ok(ops.ClusterName{Name: r.s.clusterName()}) }

func putClusterName(r *request, input input[ops.ClusterName]) error {
	in, err := input.decode()
	if err != nil {
		return err
	}
	if err := definitions.CheckSize("name", len(in.Name)); err != nil {
		return err
	}
	r.s.opt.Broker.SetGlobal(clusterNameParameter, jsonview.Encode(nil, in.Name, nil))
	return r.done(false)
}
