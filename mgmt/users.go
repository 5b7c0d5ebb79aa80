package mgmt

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/firemq/firemq/broker/auth"
	"github.com/firemq/firemq/broker/definitions"
	"github.com/firemq/firemq/internal/jsonobject"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/internal/quota"
	"github.com/firemq/firemq/internal/userevent"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/mgmt/internal/jsonview"
)

func whoami(r *request) error {
	return r.ok(ops.CurrentUser{Name: r.user.Name, Tags: r.user.Tags, Internal: r.user.FromStore()})
}

func listUsers(r *request) error {
	return list(r, r.s.opt.Broker.Users().Users(), func(u **auth.User) string { return (*u).Name },
		func(u **auth.User, _ jsonview.Parts) api.User { return definitions.UserOf(*u) })
}

func listUsersWithoutPermissions(r *request) error {
	has := make(map[string]bool)
	for _, p := range r.s.opt.Broker.Users().Permissions() {
		has[p.User] = true
	}
	items := []api.User{}
	for _, u := range r.s.opt.Broker.Users().Users() {
		if !has[u.Name] {
			items = append(items, definitions.UserOf(u))
		}
	}
	return plain(r, items)
}

func (r *request) namedUser() (*auth.User, error) {
	u, ok := r.s.opt.Broker.Users().User(r.vars["user"])
	if !ok {
		return nil, missing(ops.UserNotFound)
	}
	return u, nil
}

func getUser(r *request) error {
	u, err := r.namedUser()
	if err != nil {
		return err
	}
	return r.ok(definitions.UserOf(u))
}

// badUser is the answer to a user that the store refuses.
func badUser(err error, u *auth.User) error {
	switch {
	case errors.Is(err, auth.ErrBadHash):
		return badRequest([]string{"not_base64", u.Hash})
	case errors.Is(err, auth.ErrBadAlgorithm):
		return badRequest([]string{"unknown_hashing_algorithm", string(u.Algorithm)})
	}
	return badRequest(err.Error())
}

func putUser(r *request, input input[ops.UserChange]) error {
	b, err := input.object()
	if err != nil {
		return err
	}
	name := r.vars["user"]
	u, err := definitions.ParseUser(name, b)
	if err != nil {
		return err
	}
	if err := r.s.opt.Broker.CheckUser(&u); err != nil {
		return badUser(err, &u)
	}
	in, err := input.decode()
	if err != nil {
		return err
	}
	if in.Password != nil {
		e := r.s.opt.Broker.CheckPassword(*in.Password)
		if e != nil {
			return refusal(e)
		}
		u.DeriveSCRAM(*in.Password)
	}
	var grants []auth.Permission
	if byVHost, ok := in.Permissions.Value.(map[string]any); ok {
		for vhost, v := range byVHost {
			p, ok := v.(map[string]any)
			if !r.s.opt.Broker.HasVHost(vhost) {
				return badRequest("vhost_or_user_not_found").as(ops.VHostNotFound)
			}
			if !ok {
				return badRequest("vhost_or_user_not_found")
			}
			g, err := definitions.ParsePermission(name, vhost, p)
			if err != nil {
				return err
			}
			grants = append(grants, g)
		}
	}
	store := r.s.opt.Broker.Users()
	old, exists := store.User(name)
	var oldLimits map[string]int
	if exists {
		oldLimits = old.Limits
	}
	for _, limit := range quota.User.RemoveUnknown(u.Limits) {
		// An earlier release may have stored it, and tools send a user back as they have read it.
		if _, stored := oldLimits[limit]; !stored {
			return badRequest(fmt.Sprintf("unknown limit %.100q; use one of %s", limit, strings.Join(quota.User.Names(), ", ")))
		}
	}
	if e := r.s.opt.Broker.Usage().Prepare(quota.User, u.Limits); e != nil {
		return refusal(e)
	}
	if exists && in.Limits.Value == nil {
		u.Limits = old.Limits
	} else if exists {
		u.Limits = quota.User.Replace(old.Limits, u.Limits)
	}
	created, err := store.PutUser(u)
	if err != nil {
		return badUser(err, &u)
	}
	if created {
		for _, g := range grants {
			if _, err := store.SetPermissions(g); err != nil {
				return badPattern(err)
			}
			r.furtherEvents = append(r.furtherEvents, userevent.Event{Key: userevent.PermissionCreated, User: name, VHost: g.VHost})
		}
	}
	r.s.opt.Broker.UsersChanged(r.vars["user"])
	r.event.Key = userevent.Put(created)
	return r.done(created)
}

func deleteUser(r *request) error {
	if !r.s.opt.Broker.DeleteUser(r.vars["user"]) {
		return missing(ops.UserNotFound)
	}
	return r.done(false)
}

func deleteUsers(r *request, input input[ops.UserNames]) error {
	in, err := input.decode()
	if err != nil {
		return err
	}
	for _, name := range in.Users {
		existed := r.s.opt.Broker.DeleteUser(name) // a missing user is no error
		if existed && !r.s.opt.Broker.NoBulkUserEvents() {
			r.furtherEvents = append(r.furtherEvents, userevent.Event{Key: userevent.Deleted, User: name})
		}
	}
	return r.done(false)
}

// permissions are those that pick chooses.
func (r *request) permissions(pick func(user, vhost string) bool) []api.Permission {
	items := []api.Permission{}
	for _, p := range r.s.opt.Broker.Users().Permissions() {
		if pick(p.User, p.VHost) {
			items = append(items, api.Permission(p))
		}
	}
	return items
}

func (r *request) topicPermissions(pick func(user, vhost string) bool) []api.TopicPermission {
	items := []api.TopicPermission{}
	for _, p := range r.s.opt.Broker.Users().TopicPermissions() {
		if pick(p.User, p.VHost) {
			items = append(items, api.TopicPermission(p))
		}
	}
	return items
}

// subject picks permissions by what the path names.
func (r *request) subject(user, vhost string) bool {
	u, byUser := r.vars["user"]
	v, byVHost := r.vars["vhost"]
	return (!byUser || u == user) && (!byVHost || v == vhost)
}

// missingOwner returns the code for a user or a vhost in the path that does not exist, or "".
func (r *request) missingOwner() ops.Code {
	if u, ok := r.vars["user"]; ok {
		if _, ok := r.s.opt.Broker.Users().User(u); !ok {
			return ops.UserNotFound
		}
	}
	if v, ok := r.vars["vhost"]; ok && !r.s.opt.Broker.HasVHost(v) {
		return ops.VHostNotFound
	}
	return ""
}

// known refuses such a user or vhost.
func (r *request) known() error {
	if code := r.missingOwner(); code != "" {
		return missing(code)
	}
	return nil
}

// missingUnder is missing for an object whose user or vhost may be missing too.
func (r *request) missingUnder(code ops.Code) error { return missing(cmp.Or(r.missingOwner(), code)) }

func listPermissions(r *request) error {
	if err := r.known(); err != nil {
		return err
	}
	return plain(r, r.permissions(r.subject))
}

func listTopicPermissions(r *request) error {
	if err := r.known(); err != nil {
		return err
	}
	return plain(r, r.topicPermissions(r.subject))
}

func getPermission(r *request) error {
	for _, p := range r.permissions(r.subject) {
		return r.ok(p)
	}
	return r.missingUnder(ops.PermissionNotFound)
}

func getTopicPermission(r *request) error {
	items := r.topicPermissions(r.subject)
	if len(items) == 0 {
		return r.missingUnder(ops.TopicPermissionNotFound)
	}
	return plain(r, items)
}

// bothKnown is known for a PUT, which answers 400.
func (r *request) bothKnown() error {
	if code := r.missingOwner(); code != "" {
		return badRequest("vhost_or_user_not_found").as(code)
	}
	return nil
}

// badPattern is the answer to a pattern that does not compile.
func badPattern(err error) error {
	if p, ok := errors.AsType[*auth.PatternError](err); ok {
		return badRequest([]any{"invalid_regexp", p.Pattern, []any{p.Err.Error(), 0}})
	}
	if errors.Is(err, auth.ErrNoUser) {
		return badRequest("vhost_or_user_not_found").as(ops.UserNotFound)
	}
	return err
}

func putPermission(r *request, input input[ops.PermissionChange]) error {
	if err := r.bothKnown(); err != nil {
		return err
	}
	b, err := input.object()
	if err != nil {
		return err
	}
	p, err := definitions.ParsePermission(r.vars["user"], r.vars["vhost"], b)
	if err != nil {
		return err
	}
	created, err := r.s.opt.Broker.Users().SetPermissions(p)
	if err != nil {
		return badPattern(err)
	}
	r.s.opt.Broker.UsersChanged(r.vars["user"])
	return r.done(created)
}

func deletePermission(r *request) error {
	if !r.s.opt.Broker.Users().ClearPermissions(r.vars["user"], r.vars["vhost"]) {
		return r.missingUnder(ops.PermissionNotFound)
	}
	r.s.opt.Broker.UsersChanged(r.vars["user"])
	return r.done(false)
}

func putTopicPermission(r *request, input input[ops.TopicPermissionChange]) error {
	if err := r.bothKnown(); err != nil {
		return err
	}
	in, err := input.decode()
	if err != nil {
		return err
	}
	p := auth.TopicPermission{User: r.vars["user"], VHost: r.vars["vhost"], Exchange: in.Exchange, Write: in.Write, Read: in.Read}
	if err := definitions.CheckSize("topic permission", len(p.Exchange)+len(p.Write)+len(p.Read)); err != nil {
		return err
	}
	if _, ok := r.s.opt.Broker.Exchange(p.VHost, p.Exchange); !ok {
		return badRequest([]string{"no_such_exchange", p.Exchange}).as(ops.ExchangeNotFound)
	}
	had := len(r.topicPermissions(r.subject)) > 0 // of any exchange: they are one object
	if _, err := r.s.opt.Broker.Users().SetTopicPermission(p); err != nil {
		return badPattern(err)
	}
	r.s.opt.Broker.UsersChanged(r.vars["user"])
	r.event.Exchange = in.Exchange
	return r.done(!had)
}

func deleteTopicPermission(r *request) error {
	if len(r.topicPermissions(r.subject)) == 0 {
		return r.missingUnder(ops.TopicPermissionNotFound)
	}
	var exchanges []string
	if x, ok := r.vars["exchange"]; ok {
		exchanges = []string{x}
	}
	cleared := r.s.opt.Broker.Users().ClearTopicPermissions(r.vars["user"], r.vars["vhost"], exchanges...)
	if cleared == 0 {
		r.event.Key = ""
	}
	r.s.opt.Broker.UsersChanged(r.vars["user"])
	return r.done(false)
}

func hashPassword(r *request) error {
	return r.ok(ops.PasswordHash{Hash: auth.HashPassword(r.vars["password"])})
}

func listUserLimits(r *request) error {
	one, named := r.vars["user"]
	if named {
		if err := r.mayTouchUser(tagMonitoring); err != nil {
			return err
		}
		if err := r.known(); err != nil {
			return err
		}
	}
	items := []ops.LimitsOfUser{}
	for _, u := range r.s.opt.Broker.Users().Users() {
		if len(u.Limits) == 0 || named && u.Name != one || !named && !r.seesAll() && u.Name != r.user.Name {
			continue
		}
		items = append(items, ops.LimitsOfUser{User: u.Name, Value: u.Limits})
	}
	return plain(r, items)
}

// limitFrom reads the value of one limit of a user or a vhost.
func limitFrom(r *request, input input[ops.Limit], of quota.Kind, kind string) (int, error) {
	in, err := input.decode()
	if err != nil {
		return 0, err
	}
	name := r.vars["limit"]
	n, err := strconv.Atoi(in.Value.String())
	_, text := in.Value.Value.(string)
	switch {
	case !of.Has(name):
		return 0, badRequestf("Unrecognised terms [{<<\"%s\">>,%v}] in %s", name, jsonobject.Term(in.Value.Value), kind)
	case err != nil, text:
		return 0, badRequestf("%s should be a number, actually was %s", name, jsonobject.Term(in.Value.Value))
	}
	return n, nil
}

func putUserLimit(r *request, input input[ops.Limit]) error {
	if r.known() != nil {
		return badRequest([]string{"no_such_user", r.vars["user"]}).as(ops.UserNotFound)
	}
	n, err := limitFrom(r, input, quota.User, "user-limits")
	if err != nil {
		return err
	}
	if e := r.s.opt.Broker.Usage().Prepare(quota.User, map[string]int{r.vars["limit"]: n}); e != nil {
		return refusal(e)
	}
	if err := r.s.opt.Broker.Users().SetLimit(r.vars["user"], r.vars["limit"], n); err != nil {
		return badRequest([]string{"no_such_user", r.vars["user"]}).as(ops.UserNotFound)
	}
	r.s.opt.Broker.UsersChanged(r.vars["user"])
	return r.done(false)
}

func deleteUserLimit(r *request) error {
	limits := []string{r.vars["limit"]}
	if limits[0] == "all" {
		limits = nil
	}
	if err := r.s.opt.Broker.Users().ClearLimits(r.vars["user"], limits...); err != nil {
		return missing(ops.UserNotFound)
	}
	r.s.opt.Broker.UsersChanged(r.vars["user"])
	return r.done(false)
}
