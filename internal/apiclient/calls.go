package apiclient

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/mgmt/api"
)

// NewRequest encodes an operation.
func NewRequest(call ops.Call) Request {
	r := Request{Method: call.Spec().Method(), Path: call.Path(), Body: call.Body(), Header: http.Header(call.Values(ops.InHeader))}
	if query := call.Values(ops.InQuery).Encode(); query != "" {
		r.Path += "?" + query
	}
	return r
}

// Call is Do for an operation. It does not decode the response, because commands also print fields
// that this build does not know, and RabbitMQ has other types for some.
func (c *Client) Call(ctx context.Context, call ops.Call) ([]byte, http.Header, error) {
	body, header, err := c.Do(ctx, NewRequest(call))
	if r, ok := errors.AsType[*Refusal](err); ok && r.Code == "" && r.Unexplained() {
		r.Code = c.inferCode(ctx, call, r)
	}
	return body, header, err
}

// Probe checks that the broker is alive, or that it accepts clients. It needs no valid credentials.
func (c *Client) Probe(ctx context.Context, ready bool) error {
	r := Request{Method: http.MethodGet, Path: "/healthz"}
	if ready {
		r.Path += "?ready"
	}
	_, _, err := c.Do(ctx, r)
	return err
}

// Decode parses a response.
func Decode(body []byte, into any) error {
	if err := api.Decode(body, into); err != nil {
		return fmt.Errorf("invalid response from the management API: %w", err)
	}
	return nil
}

// API is Client.Call with a command's timeout and error texts.
//
// A PUT replaces a whole user or vhost, so the methods that change one read it first. They can
// overwrite a concurrent change.
type API func(ops.Call) ([]byte, error)

// ErrExists reports that an object was not added, and is unchanged.
var ErrExists = errors.New("already exists")

// Do discards the response.
func (a API) Do(call ops.Call) error {
	_, err := a(call)
	return err
}

// Read decodes the response.
func (a API) Read(call ops.Call, into any) error {
	body, err := a(call)
	if err != nil {
		return err
	}
	return Decode(body, into)
}

func (a API) requireMissing(get ops.Call) error {
	err := a.Do(get)
	if IsNotFound(err) {
		return nil
	}
	return cmp.Or(err, ErrExists)
}

// Password is called only after the user's name was checked, because it can prompt.
type Password func() (string, error)

// AddUser takes comma-separated tags. If hashed is set, password returns a hash.
func (a API) AddUser(name, tags string, password Password, hashed bool) error {
	if err := a.requireMissing(ops.GetUser.At(name)); err != nil {
		return err
	}
	secret, err := password()
	if err != nil {
		return err
	}
	user := ops.UserChange{Tags: ops.SetAs[api.Tags](tags)}
	if hashed {
		user.PasswordHash = &secret
	} else {
		user.Password = &secret
	}
	return a.Do(ops.PutUser.With(user, name))
}

// ChangePassword keeps the user's tags and limits.
func (a API) ChangePassword(name string, password Password) error {
	return a.changeUser(name, func(u *ops.UserChange) error {
		secret, err := password()
		*u = ops.UserChange{Password: &secret, Tags: u.Tags, Limits: u.Limits}
		return err
	})
}

// ClearPassword disables logins with a password.
func (a API) ClearPassword(name string) error {
	return a.changeUser(name, func(u *ops.UserChange) error {
		u.PasswordHash = new("")
		return nil
	})
}

// SetTags takes comma-separated tags, and keeps the user's password and limits.
func (a API) SetTags(name, tags string) error {
	return a.changeUser(name, func(u *ops.UserChange) error {
		u.Tags = ops.SetAs[api.Tags](tags)
		return nil
	})
}

func (a API) changeUser(name string, change func(*ops.UserChange) error) error {
	var old struct {
		api.User
		// The forms of these fields depend on RabbitMQ's version, so they are returned unchanged.
		Tags   any `json:"tags"`
		Limits any `json:"limits"`
	}
	if err := a.Read(ops.GetUser.At(name), &old); err != nil {
		return err
	}
	user := ops.UserChange{Tags: ops.SetAs[api.Tags](old.Tags), PasswordHash: &old.PasswordHash, HashingAlgorithm: old.HashingAlgorithm}
	if old.Limits != nil {
		user.Limits = ops.SetAs[map[string]int](old.Limits)
	}
	if err := change(&user); err != nil {
		return err
	}
	return a.Do(ops.PutUser.With(user, name))
}

// VHostSettings has nil for each setting that the user has not named.
type VHostSettings struct {
	Description, DefaultQueueType *string
	Tags                          *api.Tags
	Tracing                       *bool
}

// AddVHost returns ErrExists instead of replacing the settings of a vhost.
func (a API) AddVHost(name string, s VHostSettings) error {
	if err := a.requireMissing(ops.GetVHost.At(name)); err != nil {
		return err
	}
	return a.putVHost(name, s, &api.VHost{})
}

// ChangeVHost keeps the settings that are nil in s.
func (a API) ChangeVHost(name string, s VHostSettings) error {
	var old api.VHost
	if err := a.Read(ops.GetVHost.At(name), &old); err != nil {
		return err
	}
	s.Tracing = cmp.Or(s.Tracing, &old.Tracing)
	return a.putVHost(name, s, &old)
}

func (a API) putVHost(name string, s VHostSettings, old *api.VHost) error {
	vhost := ops.VHostChange{
		Description:      *cmp.Or(s.Description, &old.Description),
		DefaultQueueType: *cmp.Or(s.DefaultQueueType, &old.Metadata.DefaultQueueType),
		Tracing:          s.Tracing,
	}
	if tags := *cmp.Or(s.Tags, (*api.Tags)(&old.Tags)); tags != nil {
		vhost.Tags = ops.Set(tags)
	}
	return a.Do(ops.PutVHost.With(vhost, name))
}
