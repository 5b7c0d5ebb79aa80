package mgmt

import (
	"encoding/base64"
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/auth"
	"github.com/firemq/firemq/internal/ops"
)

// credentials reads the Basic header. present is false when there is none; an error is a malformed one.
func credentials(header []byte) (name, password string, present bool, err error) {
	if len(header) == 0 {
		return "", "", false, nil
	}
	scheme, coded, _ := strings.Cut(string(header), " ")
	if strings.EqualFold(scheme, "bearer") {
		return "", strings.TrimSpace(coded), true, nil
	}
	if !strings.EqualFold(scheme, "basic") {
		return "", "", true, nil // known to nobody
	}
	raw, err := base64.StdEncoding.DecodeString(strings.TrimSpace(coded))
	if err != nil {
		return "", "", true, errors.New("the Basic header is not base64")
	}
	name, password, _ = strings.Cut(string(raw), ":")
	return name, password, true, nil
}

// login finds out who asks.
func (r *request) login(name, password string) (*auth.User, *failure) {
	if f := r.refusePassword(name); f != nil {
		return nil, f
	}
	u, e := r.s.opt.Broker.LoginAPI(auth.Login{User: name, Password: password, Remote: r.client(), VHost: r.vars["vhost"]})
	if e == nil {
		return u, nil
	}
	f := failed(ops.LoginFailed, 401, "not_authorized", "Not_Authorized")
	switch e.Kind {
	case broker.NotAllowed:
		f = failed(ops.LoginFailed, 401, "not_authorised", "User can only log in via localhost")
	case broker.LoginLimited:
		r.Response.Header.Set("Retry-After", strconv.Itoa(int(broker.LoginPause/time.Second)))
		f = failed(ops.LoginThrottled, 429, "too_many_requests", "Too many failed logins")
	}
	r.s.opt.Log.Warn("login refused", "peer", r.client().String(), "user", name[:min(len(name), loggedName)], "vhost", r.vars["vhost"], "code", f.status, "reason", e.Cause)
	return nil, f
}
