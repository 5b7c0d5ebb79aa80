package ctl

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/mgmt/api"
)

func (x *ctl) topologyVerbs() []*cobra.Command {
	var (
		args                                               []string
		transient, autoDelete, internal, ifUnused, ifEmpty bool
		key, toExchange                                    string
	)
	withArgs := func(c *cobra.Command) *cobra.Command {
		c.Flags().StringArrayVar(&args, "arg", nil, "argument, as `key=value`; JSON syntax sets the type; repeatable")
		return c
	}
	query := func() string {
		q := url.Values{}
		if ifUnused {
			q.Set("if-unused", "true")
		}
		if ifEmpty {
			q.Set("if-empty", "true")
		}
		if len(q) == 0 {
			return ""
		}
		return "?" + q.Encode()
	}

	declareQueue := withArgs(x.verb("declare-queue NAME", "Declare a durable queue", func(a []string) error {
		m, err := keyValues("arg", args)
		if err != nil {
			return err
		}
		x.suggestArguments(m, policy.QueueArguments())
		body := map[string]any{"durable": !transient, "auto_delete": autoDelete, "arguments": m}
		return x.change("PUT", api.Path("queues", x.vhost, a[0]), body, "queue %s declared", printable(a[0]))
	}))
	declareQueue.Flags().BoolVar(&transient, "transient", false, "declare as non-durable, so that a restart deletes it")
	declareQueue.Flags().BoolVar(&autoDelete, "auto-delete", false, "delete the queue when its last consumer unsubscribes")

	declareExchange := withArgs(x.verb("declare-exchange NAME TYPE", "Declare a durable exchange of a type such as direct, fanout, topic or headers", func(a []string) error {
		m, err := keyValues("arg", args)
		if err != nil {
			return err
		}
		x.suggestArguments(m, exchangeArguments)
		body := map[string]any{"type": a[1], "durable": !transient, "auto_delete": autoDelete, "internal": internal, "arguments": m}
		return x.change("PUT", api.Path("exchanges", x.vhost, a[0]), body, "exchange %s declared", printable(a[0]))
	}))
	declareExchange.Flags().BoolVar(&transient, "transient", false, "declare as non-durable")
	declareExchange.Flags().BoolVar(&autoDelete, "auto-delete", false, "delete the exchange when its last binding is removed")
	declareExchange.Flags().BoolVar(&internal, "internal", false, "accept messages only from other exchanges")

	// ends are the path of the bindings between two ends. The destination is a queue, or an exchange with --to-exchange.
	ends := func(a []string) (path, dest string, err error) {
		kind := "q"
		switch {
		case toExchange != "" && len(a) == 1:
			kind, dest = "e", toExchange
		case toExchange == "" && len(a) == 2:
			dest = a[1]
		default:
			return "", "", usagef("specify either a queue or --to-exchange")
		}
		return api.Path("bindings", x.vhost, "e", exchangePath(a[0]), kind, dest), dest, nil
	}
	withKey := func(c *cobra.Command) *cobra.Command {
		c.Flags().StringVar(&key, "key", "", "routing `key`")
		c.Flags().StringVar(&toExchange, "to-exchange", "", "use this `exchange` as the destination instead of a queue")
		return withArgs(c)
	}
	bind := withKey(x.verb("bind EXCHANGE [QUEUE]", "Bind a queue to an exchange", func(a []string) error {
		m, err := keyValues("arg", args)
		if err != nil {
			return err
		}
		path, dest, err := ends(a)
		if err != nil {
			return err
		}
		return x.change("POST", path, map[string]any{"routing_key": key, "arguments": m}, "%s bound to %s", printable(dest), printable(a[0]))
	}))
	unbind := withKey(x.verb("unbind EXCHANGE [QUEUE]", "Remove a binding", func(a []string) error {
		m, err := keyValues("arg", args)
		if err != nil {
			return err
		}
		path, dest, err := ends(a)
		if err != nil {
			return err
		}
		p, err := x.call("GET", path, nil)
		if err != nil {
			return err
		}
		var all []api.Binding
		if err := api.Decode(p, &all); err != nil {
			return fmt.Errorf("invalid response from the management API: %w", err)
		}
		for _, b := range all {
			if b.RoutingKey == key && sameJSON(b.Arguments, m) {
				return x.change("DELETE", path+"/"+url.PathEscape(b.PropertiesKey), nil, "%s unbound from %s", printable(dest), printable(a[0]))
			}
		}
		return errors.New("binding not found: --key and --arg must match an entry of firemq ctl list bindings")
	}))

	purge := x.verb("purge QUEUE", "Remove all messages from a queue, except unacknowledged ones", func(a []string) error {
		_, header, err := x.perform("DELETE", api.Path("queues", x.vhost, a[0], "contents"), nil)
		if err != nil {
			return err
		}
		result := "queue " + printable(a[0]) + " purged"
		switch n, err := strconv.Atoi(header.Get(api.PurgedHeader)); {
		case err != nil: // RabbitMQ reports no count
			return x.say("%s", result)
		case x.asJSON:
			return json.NewEncoder(x.t.out).Encode(map[string]any{"result": result, "messages": n})
		default:
			return x.say("%s: %s removed", result, count(n, "message"))
		}
	})
	purge.Long = purge.Short + ".\n\nThis includes delayed messages, waiting retries and retained dead letters."
	retryNow := x.verb("retry-now QUEUE", "End the wait of a queue's delayed retries", func(a []string) error {
		body, _, err := x.exchange("POST", api.Path("queues", x.vhost, a[0], "retries", "release"), nil)
		if err != nil {
			return err
		}
		if x.asJSON {
			return x.raw(body)
		}
		var result api.Released
		if err := api.Decode(body, &result); err != nil {
			return fmt.Errorf("invalid response from the management API: %w", err)
		}
		return x.say("queue %s: %s released", printable(a[0]), count(result.Released, "message"))
	})
	pause := x.verb("pause-queue QUEUE", "Stop a queue's deliveries; it still accepts messages", func(a []string) error {
		return x.change("PUT", api.Path("queues", x.vhost, a[0], "pause"), nil, "queue %s paused", printable(a[0]))
	})
	resume := x.verb("resume-queue QUEUE", "Continue the deliveries of a paused queue", func(a []string) error {
		return x.change("PUT", api.Path("queues", x.vhost, a[0], "resume"), nil, "queue %s resumed", printable(a[0]))
	})
	deleteQueue := x.verb("delete-queue QUEUE", "Delete a queue and its messages", func(a []string) error {
		return x.destroy("DELETE", api.Path("queues", x.vhost, a[0])+query(), nil, "queue %s deleted", printable(a[0]))
	})
	deleteQueue.Flags().BoolVar(&ifEmpty, "if-empty", false, "delete only if the queue has no ready messages")
	deleteQueue.Flags().BoolVar(&ifUnused, "if-unused", false, "delete only if the queue has no consumers")
	deleteExchange := x.verb("delete-exchange EXCHANGE", "Delete an exchange and its bindings, and lose the delayed messages that it holds", func(a []string) error {
		return x.destroy("DELETE", api.Path("exchanges", x.vhost, exchangePath(a[0]))+query(), nil, "exchange %s deleted", printable(a[0]))
	})
	deleteExchange.Flags().BoolVar(&ifUnused, "if-unused", false, "delete only if the exchange has no bindings")
	return []*cobra.Command{
		declareQueue, declareExchange, bind, unbind, retryNow, pause, resume,
		x.destructive(purge), x.destructive(deleteQueue), x.destructive(deleteExchange),
	}
}

func sameJSON(a, b map[string]any) bool {
	p, e1 := json.Marshal(a)
	q, e2 := json.Marshal(b)
	return e1 == nil && e2 == nil && bytes.Equal(p, q)
}

func (x *ctl) policyVerbs() []*cobra.Command {
	var priority int
	var applyTo, semantics string
	set := x.verb("set-policy NAME PATTERN DEFINITION", "Set a policy; DEFINITION is a JSON object", func(a []string) error {
		var def map[string]any
		if err := api.Decode([]byte(a[2]), &def); err != nil || def == nil {
			return usagef("the definition %s is not a JSON object", a[2])
		}
		body := map[string]any{"pattern": a[1], "definition": def, "priority": priority, "apply-to": applyTo}
		if semantics != "" {
			body["firemq_semantics"] = semantics
		}
		return x.destroy("PUT", api.Path("policies", x.vhost, a[0]), body, "policy %s set", printable(a[0]))
	})
	set.Flags().IntVar(&priority, "priority", 0, "if several policies match, the highest priority applies")
	set.Flags().StringVar(&applyTo, "apply-to", "all", "objects that the policy applies to: all, queues or exchanges")
	set.Flags().StringVar(&semantics, "semantics", "",
		"rules by which the policy matches queues: rabbitmq or firemq (default: those of the policy that it replaces)")
	remove := x.verb("delete-policy POLICY", "Delete a policy", func(a []string) error {
		return x.destroy("DELETE", api.Path("policies", x.vhost, a[0]), nil, "policy %s deleted", printable(a[0]))
	})
	return []*cobra.Command{x.destructive(set), x.destructive(remove)}
}
