// Package nodename derives the name of a node as RabbitMQ does.
package nodename

import (
	"cmp"
	"strings"
)

// Variables are RABBITMQ_NODENAME and RABBITMQ_USE_LONGNAME. Either may be empty.
type Variables struct{ Name, UseLongName string }

// On returns the node's name on a host.
func (v Variables) On(host string) string {
	if strings.Contains(v.Name, "@") {
		return v.Name
	}
	if v.UseLongName != "true" && v.UseLongName != "1" {
		host, _, _ = strings.Cut(host, ".")
	}
	return cmp.Or(v.Name, "rabbit") + "@" + host
}
