package driver

import (
	"bytes"
	"net"
	"slices"

	"github.com/firemq/firemq/frames/table"
)

// Mechanisms lists the SASL mechanisms that this client can use. ANONYMOUS is last, because some
// clients take the first mechanism they know.
func (d *Driver) Mechanisms(remote net.Addr) []string {
	names := []string{"PLAIN", "AMQPLAIN"}
	if d.Certificate() != nil {
		names = append(names, "EXTERNAL")
	}
	if d.b.AllowsAnonymous(remote) {
		names = append(names, "ANONYMOUS")
	}
	return slices.DeleteFunc(names, func(m string) bool { return !d.b.AllowsMechanism(m) })
}

// ParsePlain reads NUL user NUL password (RFC 4616 without an authorization identity).
func ParsePlain(response []byte) (name, password string, ok bool) {
	parts := bytes.SplitN(response, []byte{0}, 4)
	if len(parts) != 3 || len(parts[0]) != 0 {
		return "", "", false
	}
	return string(parts[1]), string(parts[2]), true
}

// ParseAMQPlain reads a field table with LOGIN and PASSWORD.
func ParseAMQPlain(response []byte) (name, password string, ok bool) {
	t, err := table.Decode(response)
	if err != nil {
		return "", "", false
	}
	login, _ := t.Get("LOGIN")
	pass, _ := t.Get("PASSWORD")
	text := func(v table.Value) bool { return v.Kind == table.String || v.Kind == table.Bytes }
	return login.Str, pass.Str, text(login) && text(pass)
}
