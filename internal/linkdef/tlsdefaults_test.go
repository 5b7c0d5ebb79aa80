package linkdef

import (
	"testing"

	"github.com/firemq/firemq/internal/must"
)

func TestTLSDefaults(t *testing.T) {
	var d TLSDefaults
	for key, value := range map[string]string{"cacertfile": "ca", "certfile": "cert", "keyfile": "key"} {
		must.Succeed(t, d.Set(AMQP091, key, value))
	}
	must.Succeed(t, d.Set(AMQP10, "verify", "verify_none"))
	if d.Set(AMQP091, "verify", "maybe") == nil {
		t.Error("an invalid value was accepted")
	}
	for _, c := range []struct {
		uri           string
		administrator bool
		want          string
	}{
		{"amqps://h", true, "cacertfile=ca&certfile=cert&keyfile=key"},
		{"amqps://h", false, "cacertfile=ca"},
		{"amqps://h?certfile=own&cacertfile=other", true, "cacertfile=other&certfile=own"},
		{"amqp://h", true, ""},
	} {
		if got := d.Apply(must.Get(ParseURI(c.uri))(t), c.administrator).query.Encode(); got != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}
