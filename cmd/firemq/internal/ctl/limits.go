package ctl

import (
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/firemq/firemq/internal/ops"
)

func (x *ctl) limitVerbs() []*cobra.Command {
	userLimits := []string{"max-connections", "max-channels"}
	vhostLimits := []string{"max-connections", "max-queues"}
	setUser := x.verb("set-user-limit USER LIMIT VALUE", "Set a user's max-connections or max-channels", func(a []string) error {
		return x.changeLimit("user", a[0], userLimits, a[1:])
	})
	setUser.Example = "  firemq ctl set-user-limit app max-connections 100"
	setVHost := x.verb("set-vhost-limit LIMIT VALUE", "Set a vhost's max-connections or max-queues", func(a []string) error {
		return x.changeLimit("vhost", x.vhost, vhostLimits, a)
	})
	setVHost.Example = "  firemq ctl set-vhost-limit max-queues 1000 --vhost shop"
	return []*cobra.Command{
		setUser, setVHost,
		x.verb("clear-user-limit USER LIMIT", "Remove a user's max-connections or max-channels", func(a []string) error {
			return x.changeLimit("user", a[0], userLimits, a[1:])
		}),
		x.verb("clear-vhost-limit LIMIT", "Remove a vhost's max-connections or max-queues", func(a []string) error {
			return x.changeLimit("vhost", x.vhost, vhostLimits, a)
		}),
	}
}

// changeLimit sets a limit of a user or vhost if args has a name and a value, and otherwise clears it.
func (x *ctl) changeLimit(kind, owner string, known, args []string) error {
	limit := args[0]
	if !slices.Contains(known, limit) {
		return usagef("unknown %s limit %q: use %s", kind, limit, strings.Join(known, " or "))
	}
	put, remove := &ops.PutUserLimit, &ops.DeleteUserLimit
	if kind == "vhost" {
		put, remove = &ops.PutVHostLimit, &ops.DeleteVHostLimit
	}
	if len(args) == 1 {
		return x.change(remove.At(owner, limit), "%s of %s %s cleared", limit, kind, printable(owner))
	}
	value, err := strconv.ParseUint(args[1], 10, 31)
	if err != nil {
		return usagef("invalid value %q: use a whole number from 0, or firemq ctl clear-%s-limit for no limit", args[1], kind)
	}
	return x.change(put.With(ops.Limit{Value: ops.Set(int(value))}, owner, limit), "%s of %s %s set to %d", limit, kind, printable(owner), value)
}
