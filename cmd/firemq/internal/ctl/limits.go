package ctl

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/firemq/firemq/internal/apiclient"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/internal/quota"
)

func (x *ctl) limitVerbs() []*cobra.Command {
	setUser := x.verb("set-user-limit USER LIMIT VALUE", "Limit a user's connections, channels or publish rate", func(a []string) error {
		return x.changeLimit(quota.User, a[0], a[1:])
	})
	setUser.Long = setUser.Short + `. LIMIT is one of:

  max-connections, max-channels
  max-publish-rate       messages per second
  max-publish-byte-rate  bytes per second, such as 5MB`
	setUser.Example = "  firemq ctl set-user-limit app max-connections 100"
	setVHost := x.verb("set-vhost-limit LIMIT VALUE", "Limit a vhost's stored bytes, objects, connections or publish rate", func(a []string) error {
		return x.changeLimit(quota.VHost, x.vhost, a)
	})
	setVHost.Long = setVHost.Short + `. LIMIT is one of:

  max-connections, max-queues, max-exchanges, max-bindings, max-consumers
  max-bytes              stored bytes at which the vhost's publishers are blocked, such as 10GiB
  max-bytes:PREFIX       the same for the queues, streams and topics whose names begin with PREFIX
  max-publish-rate       messages per second
  max-publish-byte-rate  bytes per second, such as 5MB`
	setVHost.Example = `  firemq ctl set-vhost-limit max-queues 1000 --vhost shop
  firemq ctl set-vhost-limit max-bytes 10GiB --vhost shop`
	return []*cobra.Command{
		setUser, setVHost,
		x.verb("clear-user-limit USER LIMIT", "Remove a user's limit", func(a []string) error {
			return x.changeLimit(quota.User, a[0], a[1:])
		}),
		x.verb("clear-vhost-limit LIMIT", "Remove a vhost's limit", func(a []string) error {
			if err := x.requirePrefixLimit(a[0]); err != nil {
				return err
			}
			return x.changeLimit(quota.VHost, x.vhost, a)
		}),
	}
}

// requirePrefixLimit catches a misspelt prefix, whose removal the API would report as a success.
func (x *ctl) requirePrefixLimit(limit string) error {
	if !strings.HasPrefix(limit, quota.PrefixBytes) {
		return nil
	}
	p, err := x.call(ops.GetVHostLimits.At(x.vhost))
	if err != nil {
		return err
	}
	var list []ops.LimitsOfVHost
	if err := apiclient.Decode(p, &list); err != nil {
		return err
	}
	for _, limits := range list {
		if _, set := limits.Value[limit]; set {
			return nil
		}
	}
	return fmt.Errorf("vhost %s has no limit %s: see firemq ctl list vhost-limits", printable(x.vhost), printable(limit))
}

// changeLimit sets a limit of a user or vhost if args has a name and a value, and otherwise clears it.
func (x *ctl) changeLimit(kind quota.Kind, owner string, args []string) error {
	limit := args[0]
	if !kind.Has(limit) {
		return usagef("unknown %s limit %q: use one of %s", kind, limit, strings.Join(kind.Names(), ", "))
	}
	put, remove := &ops.PutUserLimit, &ops.DeleteUserLimit
	if kind == quota.VHost {
		put, remove = &ops.PutVHostLimit, &ops.DeleteVHostLimit
	}
	if len(args) == 1 {
		return x.change(remove.At(owner, limit), "%s of %s %s cleared", printable(limit), kind, printable(owner))
	}
	value, err := quota.ParseValue(limit, args[1])
	if err != nil {
		return usagef("invalid value %q: %v, or firemq ctl clear-%s-limit for no limit", args[1], err, kind)
	}
	return x.change(put.With(ops.Limit{Value: ops.Set(value)}, owner, limit), "%s of %s %s set to %d", printable(limit), kind, printable(owner), value)
}

// prefixLimitsColumn is one column, because a vhost can have very many such limits.
var prefixLimitsColumn = column{"MAX-BYTES-BY-PREFIX", "prefix_limits", ifSet}

// limitColumns show a limit that RabbitMQ lacks only if an owner has it.
func limitColumns(kind quota.Kind) []column {
	columns := []column{{strings.ToUpper(string(kind)), string(kind), always}}
	for _, name := range kind.Names() {
		c := column{strings.ToUpper(name), "value." + name, always}
		if quota.IsExtension(name) {
			c.shown = ifSet
		}
		columns = append(columns, c)
	}
	return append(columns, prefixLimitsColumn)
}

func showPrefixLimits(row map[string]any) {
	limits, _ := row["value"].(map[string]any)
	byPrefix := map[string]any{}
	for name, value := range limits {
		if prefix, ok := strings.CutPrefix(name, quota.PrefixBytes); ok {
			byPrefix[prefix] = value
		}
	}
	row[prefixLimitsColumn.field] = byPrefix
}
