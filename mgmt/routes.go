package mgmt

import (
	"errors"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/valyala/fasthttp"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/auth"
	"github.com/firemq/firemq/internal/jsonobject"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/mgmt/internal/httpd"
)

// The tags that open the API.
const (
	tagPolicymaker   = "policymaker"
	tagMonitoring    = "monitoring"
	tagAdministrator = "administrator"
)

// endpoint is one path of the API with its operations.
type endpoint struct {
	path       string   // "/queues/{vhost}/{queue}"
	parts      []string // of path
	local      bool     // see ops.Spec.Local
	operations []*operation
}

// operation returns nil if the method is not allowed.
func (e *endpoint) operation(method string) *operation {
	if method == fasthttp.MethodHead {
		method = fasthttp.MethodGet
	}
	for _, op := range e.operations {
		if op.Method() == method {
			return op
		}
	}
	return nil
}

// allow is the header of that name.
func (e *endpoint) allow() string {
	var methods []string
	for _, m := range [...]string{"HEAD", "GET", "PUT", "POST", "DELETE"} {
		if e.operation(m) != nil {
			methods = append(methods, m)
		}
	}
	return strings.Join(append(methods, "OPTIONS"), ", ")
}

// router finds endpoints by path. Immutable.
type router struct {
	endpoints []*endpoint // in the order of their operations
	byLength  map[int][]*endpoint
}

func newRouter(list []operation) *router {
	rt := &router{byLength: make(map[int][]*endpoint)}
	byPath := make(map[string]*endpoint)
	for i := range list {
		op := &list[i]
		e := byPath[op.Path()]
		if e == nil {
			e = &endpoint{path: op.Path(), parts: strings.Split(op.Path()[1:], "/"), local: op.Local}
			byPath[e.path] = e
			rt.endpoints = append(rt.endpoints, e)
			rt.byLength[len(e.parts)] = append(rt.byLength[len(e.parts)], e)
		}
		e.operations = append(e.operations, op)
	}
	for _, l := range rt.byLength {
		// Fixed words before names: /users/without-permissions before /users/{user}.
		slices.SortStableFunc(l, func(a, b *endpoint) int { return strings.Count(a.path, "{") - strings.Count(b.path, "{") })
	}
	return rt
}

// find gives the endpoint of a path, cut into segments, and the names in it; nil if there is none.
func (rt *router) find(segments []string) (*endpoint, map[string]string) {
next:
	for _, e := range rt.byLength[len(segments)] {
		for i, p := range e.parts {
			if p[0] != '{' && p != segments[i] {
				continue next
			}
		}
		vars := make(map[string]string)
		for i, p := range e.parts {
			if p[0] == '{' {
				vars[p[1:len(p)-1]] = segments[i]
			}
		}
		return e, vars
	}
	return nil, nil
}

const apiPrefix = "/api"

// serveAPI answers a request below /api; segments are its path below that. One that waited for leave to send its body
// was checked before.
func (s *Server) serveAPI(c *fasthttp.RequestCtx, segments []string) {
	r, ok := c.UserValue(checkedKey{}).(*request)
	var err error
	if !ok {
		r, err = s.newRequest(c, segments)
	}
	if err == nil && r.op != nil {
		err = r.carryOut()
	}
	if err != nil {
		r.fail(err)
	}
}

// checkedKey is where a request is kept that was checked before its body came.
type checkedKey struct{}

// expect decides, of a request whose sender waits for leave to send the body, whether it may: what serveAPI would refuse
// without a look at the body is refused here, and the connection ends behind the answer.
func (s *Server) expect(c *fasthttp.RequestCtx) bool {
	segments, isAPI := apiPath(c)
	if !isAPI {
		if c.IsGet() || c.IsHead() {
			return true
		}
		s.serve(c) // none of the others takes a body
	} else if r, err := s.newRequest(c, segments); err != nil {
		r.fail(err)
	} else if r.op != nil {
		c.SetUserValue(checkedKey{}, r)
		return true
	}
	return false
}

// apiPath is the path of a request below /api, in segments; nil for /api itself, and when an escape is malformed.
func apiPath(c *fasthttp.RequestCtx) (segments []string, isAPI bool) {
	path := string(c.URI().PathOriginal())
	segments, ok := splitPath(path)
	if !ok {
		return nil, strings.HasPrefix(path, apiPrefix+"/")
	}
	if len(segments) == 0 || segments[0] != apiPrefix[1:] {
		return nil, false
	}
	return withDotNames(segments[1:], c.QueryArgs()), true
}

// withDotNames restores the names "." and "..", which URLs cannot have as path segments. The segment
// is "-" instead, and the parameter segment.N has the name. N is 1 for the first segment after /api.
// Other names are not accepted, so that a proxy's rules for paths still apply.
func withDotNames(segments []string, query *fasthttp.Args) []string {
	for i, segment := range segments {
		if segment != "-" {
			continue
		}
		name := string(query.Peek("segment." + strconv.Itoa(i+1)))
		if name == "." || name == ".." {
			segments[i] = name
		}
	}
	return segments
}

// fail answers with an error, of which all but a *failure is one of the broker itself.
func (r *request) fail(err error) {
	if invalid, ok := errors.AsType[*jsonobject.Error](err); ok {
		err = badRequest(invalid.Reason)
	}
	f, ok := errors.AsType[*failure](err)
	if !ok {
		r.s.opt.Log.Error("management API request failed", "method", string(r.Method()), "path", string(r.Path()), "error", err)
		f = failed(ops.Internal, 500, "internal_server_error", "see the broker's log")
	}
	if f.cause != "" {
		r.logRefusal(f)
	}
	r.ResetBody()
	httpd.SkipBody(r.RequestCtx)
	r.write(f)
}

// mostBody is how large a body may be.
func (op *operation) mostBody(s *Server) int {
	switch {
	case op.Body == ops.DefinitionsBody:
		return MaxDefinitions(s.memoryLimit())
	case op.Body == ops.LargeBody:
		return maxBody
	case op.Access == ops.Public:
		return maxLoginBody
	}
	return maxAnyBody
}

// newRequest checks all of a request but its body. Its operation is nil when the answer is there without it.
func (s *Server) newRequest(c *fasthttp.RequestCtx, segments []string) (*request, error) {
	c.Response.Header.Set(noSniff, "nosniff")
	r := &request{RequestCtx: c, s: s}
	return r, r.check(segments)
}

func (r *request) check(segments []string) error {
	if len(segments) == 0 {
		if _, ok := splitPath(string(r.URI().PathOriginal())); !ok {
			return &failure{code: ops.InvalidRequest, status: 400}
		}
		r.Response.Header.Set("Location", "/api/index.html")
		r.SetStatusCode(fasthttp.StatusMovedPermanently)
		return nil
	}
	e, vars := r.s.router.find(segments)
	if e == nil {
		return missing(ops.PathNotFound)
	}
	if node, ok := vars["node"]; ok {
		vars["node"] = r.s.resolveNode(node)
	}
	r.vars = vars
	r.path = e.path
	if e.operations[0].IsPreview() {
		r.Response.Header.Set(api.PreviewHeader, "true")
	}
	method := string(r.Method())
	if method == fasthttp.MethodOptions {
		r.Response.Header.Set("Allow", e.allow())
		return nil
	}
	op := e.operation(method)
	if op == nil {
		r.Response.Header.Set("Allow", e.allow())
		return &failure{code: ops.MethodNotAllowed, status: 405}
	}
	if crossSite(r) {
		return failed(ops.CrossSite, 403, "not_authorised", "Requests from another site are refused").because("cross-site request")
	}
	r.op = op
	r.most = op.mostBody(r.s)
	if err := r.decodeCommon(); err != nil {
		return err
	}
	if op.Access != ops.Public {
		// Asked first, because the users may be replaced between the two calls.
		provisional := !r.s.tenure.leading && r.s.opt.Provisional != nil && r.s.opt.Provisional()
		if err := r.identify(); err != nil {
			return err
		}
		if provisional && r.user != owner && r.user.FromStore() && !op.WhileJoining {
			return notAuthorised("This node has not copied the cluster's users yet; use another node or the admin socket")
		}
		if err := r.authorise(op.Access); err != nil {
			return err
		}
	}
	if _, err := url.QueryUnescape(string(r.URI().QueryString())); err != nil {
		return &failure{code: ops.InvalidRequest, status: 400}
	}
	if method == fasthttp.MethodPut && !utf8.Valid([]byte(strings.Join(segments, "/"))) {
		return badRequest("Names must be valid UTF-8")
	}
	if !acceptsJSON(string(r.Request.Header.Peek("Accept"))) {
		return &failure{code: ops.NotAcceptable, status: 406}
	}
	if op.NeedsJSON && !jsonBody(r) {
		return &failure{code: ops.UnsupportedMediaType, status: 415}
	}
	if get := e.operation("GET"); get != nil && e.operation("PUT") != nil && r.writes() {
		if err := r.precondition(get.handle); err != nil {
			return err
		}
	}
	if r.writes() {
		if err := httpd.CheckBody(r.RequestCtx, r.most); err != nil {
			return r.bodyFailure(err, r.most)
		}
	}
	return r.prepareReview()
}

const noSniff = "X-Content-Type-Options"

// precondition holds a change of an object to If-Match and If-None-Match, as RabbitMQ does: there are no entity tags, so
// that they ask whether the object is there, which get says.
func (r *request) precondition(get handler) error {
	match, none := r.Request.Header.Peek("If-Match"), r.Request.Header.Peek("If-None-Match")
	if len(match) == 0 && len(none) == 0 {
		return nil
	}
	err := get(r)
	r.Response.Reset() // what it answered
	r.Response.Header.Set(noSniff, "nosniff")
	if f, ok := errors.AsType[*failure](err); err != nil && !(ok && f.status == 404) {
		return err
	}
	exists := err == nil
	if len(match) > 0 && !(exists && strings.TrimSpace(string(match)) == "*") || len(none) > 0 && exists {
		return &failure{code: ops.PreconditionFailed, status: 412}
	}
	return nil
}

func (r *request) writes() bool { return !r.IsGet() && !r.IsHead() }

// carryOut runs the handler of a request that was checked.
func (r *request) carryOut() error {
	if !r.writes() {
		return r.handleAudited()
	}
	if err := httpd.ReadBody(r.RequestCtx, r.most); err != nil {
		return r.bodyFailure(err, r.most)
	}
	if r.isPreview() {
		return r.handleReviewed() // it changes nothing, so there is nothing to audit or to wait for
	}
	err := r.handleAudited()
	if r.op.Local || !isFinal(err) && r.s.ctx.Err() == nil {
		return err
	}
	// Success promises that the change outlives a crash.
	select {
	case <-r.s.opt.Broker.Settled():
	case <-r.s.ctx.Done():
	}
	if r.s.ctx.Err() != nil {
		return r.unavailable("the broker is stopping or no longer leads its cluster; the change may be lost")
	}
	return err
}

// isFinal reports whether a client may rely on the outcome of a change. That includes 404, which a
// client that repeats a deletion takes for success.
func isFinal(err error) bool {
	f, failed := errors.AsType[*failure](err)
	return err == nil || failed && f.status == fasthttp.StatusNotFound
}

// identify checks the credentials.
func (r *request) identify() error {
	header := r.Request.Header.Peek("Authorization")
	if coded := r.common.Auth; coded != "" && len(header) == 0 && r.op.Takes&ops.QueryLogin != 0 {
		header = []byte("Basic " + coded) // a browser's download
	}
	name, password, present, err := credentials(header)
	if err != nil {
		return &failure{code: ops.InvalidRequest, status: 400}
	}
	if !present && r.s.onAdminSocket(r.RequestCtx) {
		r.user = owner
		return nil
	}
	if !present {
		r.Response.Header.Set("WWW-Authenticate", challenge)
		return failed(ops.LoginFailed, 401, "not_authorised", "Not_Authorized")
	}
	u, f := r.login(name, password)
	if f != nil {
		return f
	}
	r.user = u
	httpd.ConnOf(r.RequestCtx).SetUser(u.Name)
	return nil
}

// authorise checks the tags and the vhost of a user.
func (r *request) authorise(need ops.Access) error {
	u := r.user
	if u.HasTag(auth.KafkaOnlyTag) {
		return notAuthorised(notManagementUser).because("the tag kafka-only allows only the Kafka protocol")
	}
	if !u.MayManage() {
		return notAuthorised(notManagementUser)
	}
	admin := u.HasTag(tagAdministrator)
	if need == ops.VHostPolicymaker && !admin && !u.HasTag(tagPolicymaker) {
		return notAuthorised("User not authorised to access object") // whatever vhosts there are
	}
	vhost, inVHost := r.vars["vhost"]
	noVHost := *missing(ops.VHostNotFound)
	if r.IsPut() || r.IsPost() {
		noVHost = *errVHostMissing
	}
	if inVHost && need != ops.Administrator && !r.s.opt.Broker.HasVHost(vhost) {
		return &noVHost
	}
	switch need {
	case ops.VHostUser, ops.VHostReader, ops.VHostPolicymaker:
		if !admin && !r.s.opens(u, vhost) && !(need == ops.VHostReader && u.HasTag(tagMonitoring)) {
			// It is not told that there is one.
			return noVHost.because("User not authorised to access virtual host")
		}
	case ops.Policymaker:
		if !admin && !u.HasTag(tagPolicymaker) {
			return notAuthorised("User not authorised to access object")
		}
	case ops.Monitoring:
		if !admin && !u.HasTag(tagMonitoring) {
			return notAuthorised("Not monitor user")
		}
	case ops.Administrator:
		if !admin {
			return notAuthorised("Not administrator user")
		}
	}
	return r.checkQueueInPath()
}

// opens says whether the user may open the vhost.
func (s *Server) opens(u *auth.User, vhost string) bool { return s.opt.Broker.Opens(u, vhost) }

// seesAll says whether the user sees all vhosts, connections, channels and consumers.
func (r *request) seesAll() bool {
	return r.user.HasTag(tagAdministrator) || r.user.HasTag(tagMonitoring)
}

// vhosts lists the vhosts that the user sees.
func (r *request) vhosts() []string {
	all := r.s.opt.Broker.VHosts()
	if r.seesAll() {
		return all
	}
	return slices.DeleteFunc(all, func(v string) bool { return !r.s.opens(r.user, v) })
}

// visible is the vhost of the path, or all that the user sees.
func (r *request) visible() []string {
	if v, ok := r.vars["vhost"]; ok {
		return []string{v}
	}
	return r.vhosts()
}

// scope is the vhosts whose queues, exchanges, bindings, policies and parameters a list shows: the one of the path, or
// all that the user may open. Of those monitoring alone opens none.
func (r *request) scope() []string {
	if _, ok := r.vars["vhost"]; ok || r.user.HasTag(tagAdministrator) {
		return r.visible()
	}
	return slices.DeleteFunc(r.s.opt.Broker.VHosts(), func(v string) bool { return !r.s.opens(r.user, v) })
}

// act runs verbs in the vhost of the path with the user's own permissions.
func (r *request) act(verbs func(c *broker.Conn) error) error {
	c, e := r.connect()
	if e != nil {
		return refusal(e)
	}
	defer c.Close()
	r.review.Attach(c)
	err := verbs(c)
	if _, e := c.EndTurn(); e != nil && err == nil {
		return refusal(e)
	}
	return err
}

// crossSite recognises a request that a page of another site made a browser send, perhaps with
// remembered credentials. Programs send none of these headers.
func crossSite(r *request) bool {
	if r.IsGet() || r.IsHead() {
		return false
	}
	switch string(r.Request.Header.Peek("Sec-Fetch-Site")) {
	case "cross-site", "same-site":
		return true
	case "same-origin", "none":
		return false
	}
	origin := r.Request.Header.Peek("Origin")
	if len(origin) == 0 {
		return false
	}
	u, err := url.Parse(string(origin))
	return err != nil || !strings.EqualFold(u.Host, sentHost(r))
}

// sentHost returns the Host header as it was sent. fasthttp prefers a host in the request's target.
func sentHost(r *request) string {
	for line := range strings.Lines(string(r.Request.Header.RawHeaders())) {
		if name, value, _ := strings.Cut(line, ":"); strings.EqualFold(name, "Host") {
			return strings.TrimSpace(value)
		}
	}
	return ""
}

// acceptsJSON reads an Accept header; none accepts everything.
func acceptsJSON(accept string) bool {
	if strings.TrimSpace(accept) == "" {
		return true
	}
	for part := range strings.SplitSeq(accept, ",") {
		kind, _, _ := strings.Cut(part, ";")
		switch strings.ToLower(strings.TrimSpace(kind)) {
		case "*/*", "application/*", "application/json", "*":
			return true
		}
	}
	return false
}

func jsonBody(r *request) bool {
	kind, _, _ := strings.Cut(string(r.Request.Header.ContentType()), ";")
	return strings.EqualFold(strings.TrimSpace(kind), "application/json")
}
