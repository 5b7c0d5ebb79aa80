package ctl

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/firemq/firemq/internal/apiclient"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/mgmt/api"
)

func (x *ctl) userVerbs() []*cobra.Command {
	var tags, configure, write, read string
	addUser := x.verb("add-user NAME [PASSWORD]", "Create a user; PASSWORD is read from standard input if omitted", func(a []string) error {
		err := x.api().AddUser(a[0], tags, func() (string, error) { return x.password(a[1:]) }, false)
		if errors.Is(err, apiclient.ErrExists) {
			return fmt.Errorf("user %s already exists: see firemq ctl change-password and set-tags", printable(a[0]))
		}
		if err != nil {
			return err
		}
		x.warnOfTags(tags)
		return x.say("user %s added", printable(a[0]))
	})
	addUser.Flags().StringVar(&tags, "tags", "", "comma-separated tags: administrator, monitoring, policymaker, management, kafka-only")
	changePassword := x.verb("change-password USER [PASSWORD]", "Change a user's password", func(a []string) error {
		err := x.api().ChangePassword(a[0], func() (string, error) { return x.password(a[1:]) })
		return x.report(err, "password of %s changed", printable(a[0]))
	})
	setTags := x.verb("set-tags USER [TAGS]", "Replace a user's tags with a comma-separated list", func(a []string) error {
		err := x.api().SetTags(a[0], strings.Join(a[1:], ""))
		if err != nil {
			return err
		}
		x.warnOfTags(strings.Join(a[1:], ""))
		return x.say("tags of %s set", printable(a[0]))
	})
	deleteUser := x.verb("delete-user USER", "Delete a user and close its connections", func(a []string) error {
		return x.change(ops.DeleteUser.At(a[0]), "user %s deleted", printable(a[0]))
	})
	setPermissions := x.verb("set-permissions USER", "Set a user's permissions in a vhost; omitted patterns allow everything", func(a []string) error {
		return x.change(ops.PutPermission.With(ops.PermissionChange{Configure: configure, Write: write, Read: read}, x.vhost, a[0]),
			"permissions of %s in %s set", printable(a[0]), printable(x.vhost))
	})
	setPermissions.Flags().StringVar(&configure, "configure", ".*", "pattern of resources that the user may declare and delete")
	setPermissions.Flags().StringVar(&write, "write", ".*", "pattern of resources that the user may publish and bind to")
	setPermissions.Flags().StringVar(&read, "read", ".*", "pattern of resources that the user may consume and bind from")
	clearPermissions := x.verb("clear-permissions USER", "Revoke a user's permissions in a vhost", func(a []string) error {
		return x.change(ops.DeletePermission.At(x.vhost, a[0]), "permissions of %s in %s cleared", printable(a[0]), printable(x.vhost))
	})
	return []*cobra.Command{addUser, changePassword, setTags, deleteUser, setPermissions, clearPermissions}
}

func (x *ctl) topicPermissionVerbs() []*cobra.Command {
	var write, read string
	set := x.verb("set-topic-permissions USER EXCHANGE", "Limit a user's routing keys on a topic exchange; omitted patterns allow everything", func(a []string) error {
		x.warnUnlessTopic(a[1])
		body := ops.TopicPermissionChange{Exchange: a[1], Write: write, Read: read}
		return x.change(ops.PutTopicPermission.With(body, x.vhost, a[0]),
			"topic permissions of %s on %s in %s set\n  write: %s\n  read:  %s",
			printable(a[0]), printable(a[1]), printable(x.vhost), printable(write), printable(read))
	})
	set.Example = `  firemq ctl set-topic-permissions device amq.topic --write '^devices\.{client_id}\.' --read '^commands\.'`
	set.Flags().StringVar(&write, "write", ".*", "pattern of routing keys that the user may publish with")
	set.Flags().StringVar(&read, "read", ".*", "pattern of binding keys that the user may bind or subscribe with")
	remove := x.verb("clear-topic-permissions USER [EXCHANGE]", "Let a user use any routing key on one exchange, or on all", func(a []string) error {
		if len(a) > 1 && a[1] == "" { // the API would take it for all exchanges
			return usagef("EXCHANGE is empty: see %s --help", x.c.CommandPath())
		}
		call := ops.DeleteTopicPermissions.At(x.vhost, a[0])
		if len(a) > 1 {
			call = ops.DeleteExchangeTopicPermission.At(x.vhost, a[0], a[1])
		}
		return x.change(call, "topic permissions of %s in %s cleared", printable(a[0]), printable(x.vhost))
	})
	return []*cobra.Command{set, remove}
}

// warnUnlessTopic leaves any other problem to the request that sets the permissions.
func (x *ctl) warnUnlessTopic(exchange string) {
	var found api.Exchange
	err := x.api().Read(ops.GetExchange.At(x.vhost, exchangePath(exchange)).Columns("type,arguments"), &found)
	if err == nil && found.Type != "topic" && found.Arguments["x-delayed-type"] != "topic" {
		fmt.Fprintf(x.t.err, "warning: %s is a %s exchange, on which topic permissions have no effect\n", printable(exchange), printable(found.Type))
	}
}

// knownTags are those that mean something.
var knownTags = []string{"administrator", "monitoring", "policymaker", "management", "impersonator", "kafka-only"}

// warnOfTags says which tags give no rights: any are taken, for programs that look at them.
func (x *ctl) warnOfTags(tags string) {
	for tag := range strings.SplitSeq(tags, ",") {
		if tag = strings.TrimSpace(tag); tag != "" && !slices.Contains(knownTags, tag) {
			fmt.Fprintf(x.t.err, "warning: the tag %s grants no access; the built-in tags are %s\n", printable(tag), strings.Join(knownTags, ", "))
		}
	}
}

// password is the argument, or what is typed, unseen on a terminal, or the first line of standard input.
func (x *ctl) password(args []string) (password string, err error) {
	defer func() {
		if err == nil && password == "" {
			err = usagef("the password must not be empty")
		}
	}()
	if len(args) > 0 {
		return args[0], nil
	}
	if f, ok := x.t.in.(*os.File); ok && isTerminal(f) {
		fmt.Fprint(x.t.err, "Password: ")
		p, err := term.ReadPassword(int(f.Fd()))
		fmt.Fprintln(x.t.err)
		if err != nil {
			return "", fmt.Errorf("read the password: %w", err)
		}
		return string(p), nil
	}
	p, err := io.ReadAll(io.LimitReader(x.t.in, 4<<10))
	if err != nil {
		return "", fmt.Errorf("read the password: %w", err)
	}
	line, _, _ := strings.Cut(string(p), "\n")
	return strings.TrimSuffix(line, "\r"), nil
}
