package linkdef

import (
	"fmt"
	"maps"
	"net/url"
)

// TLSDefaults holds the TLS parameters of the URIs that do not set them, by protocol.
type TLSDefaults struct{ amqp091, amqp10 url.Values }

// Set validates a default for the protocol AMQP091 or AMQP10. key names a URI parameter.
func (d *TLSDefaults) Set(protocol, key, value string) error {
	valid := commonParameters[key]
	if valid == nil {
		return fmt.Errorf("%q is not a TLS parameter", key)
	}
	if !valid.MatchString(value) {
		return fmt.Errorf("expected %s", expected(key, valid))
	}
	values := &d.amqp091
	if protocol == AMQP10 {
		values = &d.amqp10
	}
	if *values == nil {
		*values = url.Values{}
	}
	values.Set(key, value)
	return nil
}

// Apply returns u with the defaults. The client certificate is a credential of the broker, so only
// an administrator's link gets it.
func (d *TLSDefaults) Apply(u *URI, administrator bool) *URI {
	defaults := d.amqp091
	if u.amqp10 {
		defaults = d.amqp10
	}
	if !u.secure || len(defaults) == 0 {
		return u
	}
	merged := *u
	merged.query = maps.Clone(defaults)
	// The default key and its password do not match a certificate that the URI names.
	if !administrator || u.query.Has("certfile") {
		for _, key := range []string{"certfile", "keyfile", "password"} {
			merged.query.Del(key)
		}
	}
	maps.Copy(merged.query, u.query)
	return &merged
}
