package ctl

import (
	"bytes"
	"encoding/json"
	"errors"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/internal/apiclient"
	"github.com/firemq/firemq/internal/ops"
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

	declareQueue := withArgs(x.verb("declare-queue NAME", "Declare a durable queue", func(a []string) error {
		m, err := keyValues("arg", args)
		if err != nil {
			return err
		}
		x.suggestArguments(m, policy.QueueArguments())
		body := ops.QueueDeclaration{Durable: !transient, AutoDelete: autoDelete, Arguments: m}
		return x.change(ops.PutQueue.With(body, x.vhost, a[0]), "queue %s declared", printable(a[0]))
	}))
	declareQueue.Flags().BoolVar(&transient, "transient", false, "declare as non-durable, so that a restart deletes it")
	declareQueue.Flags().BoolVar(&autoDelete, "auto-delete", false, "delete the queue when its last consumer unsubscribes")

	declareExchange := withArgs(x.verb("declare-exchange NAME TYPE", "Declare a durable exchange of a type such as direct, fanout, topic or headers", func(a []string) error {
		m, err := keyValues("arg", args)
		if err != nil {
			return err
		}
		x.suggestArguments(m, exchangeArguments)
		body := ops.ExchangeDeclaration{Type: a[1], Durable: !transient, AutoDelete: autoDelete, Internal: internal, Arguments: m}
		return x.change(ops.PutExchange.With(body, x.vhost, a[0]), "exchange %s declared", printable(a[0]))
	}))
	declareExchange.Flags().BoolVar(&transient, "transient", false, "declare as non-durable")
	declareExchange.Flags().BoolVar(&autoDelete, "auto-delete", false, "delete the exchange when its last binding is removed")
	declareExchange.Flags().BoolVar(&internal, "internal", false, "accept messages only from other exchanges")

	// ends identify the bindings between two ends. The destination is a queue, or an exchange with --to-exchange.
	ends := func(a []string) (names []string, dest string, err error) {
		kind := "q"
		switch {
		case toExchange != "" && len(a) == 1:
			kind, dest = "e", toExchange
		case toExchange == "" && len(a) == 2:
			dest = a[1]
		default:
			return nil, "", usagef("specify either a queue or --to-exchange")
		}
		return []string{x.vhost, exchangePath(a[0]), kind, dest}, dest, nil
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
		names, dest, err := ends(a)
		if err != nil {
			return err
		}
		return x.change(ops.CreateBinding.With(ops.NewBinding{RoutingKey: key, Arguments: m}, names...), "%s bound to %s", printable(dest), printable(a[0]))
	}))
	unbind := withKey(x.verb("unbind EXCHANGE [QUEUE]", "Remove a binding", func(a []string) error {
		m, err := keyValues("arg", args)
		if err != nil {
			return err
		}
		names, dest, err := ends(a)
		if err != nil {
			return err
		}
		var all []api.Binding
		if err := x.api().Read(ops.ListBindingsBetween.At(names...), &all); err != nil {
			return err
		}
		for _, b := range all {
			if b.RoutingKey == key && sameJSON(b.Arguments, m) {
				return x.destroy(ops.DeleteBinding.At(append(names, b.PropertiesKey)...), "%s unbound from %s", printable(dest), printable(a[0]))
			}
		}
		return errors.New("binding not found: --key and --arg must match an entry of firemq ctl list bindings")
	}))

	purge := x.verb("purge QUEUE", "Remove all messages from a queue, except unacknowledged ones", func(a []string) error {
		_, header, err := x.perform(ops.PurgeQueue.At(x.vhost, a[0]))
		if err != nil {
			return err
		}
		result := "queue " + printable(a[0]) + " purged"
		switch n, err := strconv.Atoi(header.Get(api.PurgedHeader)); {
		case err != nil: // RabbitMQ reports no count
			return x.say("%s", result)
		case x.asJSON:
			return json.NewEncoder(x.t.out).Encode(map[string]any{"result": result, "messages": n})
		case n == 0:
			return x.say("%s: 0 messages removed", result)
		default:
			return x.say("%s: %s %s", result, count(n, "message"), x.wordOnStdout(fate(x.undo), "removed"))
		}
	})
	purge.Long = purge.Short + ".\n\nThis includes delayed messages, waiting retries and retained dead letters."
	retryNow := x.verb("retry-now QUEUE", "End the wait of a queue's delayed retries", func(a []string) error {
		body, _, err := x.exchange(ops.ReleaseRetries.At(x.vhost, a[0]))
		if err != nil {
			return err
		}
		if x.asJSON {
			return x.raw(body)
		}
		var result api.Released
		if err := apiclient.Decode(body, &result); err != nil {
			return err
		}
		return x.say("queue %s: %s released", printable(a[0]), count(result.Released, "message"))
	})
	pause := x.verb("pause-queue QUEUE", "Stop a queue's deliveries; it still accepts messages", func(a []string) error {
		return x.change(ops.PauseQueue.At(x.vhost, a[0]), "queue %s paused", printable(a[0]))
	})
	resume := x.verb("resume-queue QUEUE", "Continue the deliveries of a paused queue", func(a []string) error {
		return x.change(ops.ResumeQueue.At(x.vhost, a[0]), "queue %s resumed", printable(a[0]))
	})
	deleteQueue := x.verb("delete-queue QUEUE", "Delete a queue and its messages", func(a []string) error {
		return x.destroy(ops.DeleteQueue.With(ops.QueueDeletion{IfUnused: ifUnused, IfEmpty: ifEmpty}, x.vhost, a[0]), "queue %s deleted", printable(a[0]))
	})
	deleteQueue.Flags().BoolVar(&ifEmpty, "if-empty", false, "delete only if the queue has no ready messages")
	deleteQueue.Flags().BoolVar(&ifUnused, "if-unused", false, "delete only if the queue has no consumers")
	deleteExchange := x.verb("delete-exchange EXCHANGE", "Delete an exchange and its bindings, and lose the delayed messages that it holds", func(a []string) error {
		return x.destroy(ops.DeleteExchange.With(ops.ExchangeDeletion{IfUnused: ifUnused}, x.vhost, exchangePath(a[0])), "exchange %s deleted", printable(a[0]))
	})
	deleteExchange.Flags().BoolVar(&ifUnused, "if-unused", false, "delete only if the exchange has no bindings")
	return []*cobra.Command{
		declareQueue, declareExchange, bind, x.destructive(unbind), retryNow, pause, resume,
		x.destructive(x.erasing(purge)), x.destructive(x.erasing(deleteQueue)), x.destructive(deleteExchange),
	}
}

func sameJSON(a, b map[string]any) bool {
	p, e1 := json.Marshal(a)
	q, e2 := json.Marshal(b)
	return e1 == nil && e2 == nil && bytes.Equal(p, q)
}

func (x *ctl) policyVerbs() []*cobra.Command {
	set := x.setPolicyVerb("set-policy", "Set a policy", "policy", &ops.PutPolicy)
	set.Example = `  firemq ctl set-policy orders '^orders\.' '{"max-length":10000,"overflow":"reject-publish"}' --apply-to queues
  firemq ctl set-policy week '^events$' '{"max-age":"7D"}' --apply-to streams --dry-run`
	remove := x.verb("delete-policy POLICY", "Delete a policy", func(a []string) error {
		return x.destroy(ops.DeletePolicy.At(x.vhost, a[0]), "policy %s deleted", printable(a[0]))
	})
	setOperator := x.setPolicyVerb("set-operator-policy", "Set queue limits that users cannot raise", "operator policy", &ops.PutOperatorPolicy)
	setOperator.Example = `  firemq ctl set-operator-policy cap '.*' '{"max-length":1000000}' --apply-to queues --dry-run`
	clearOperator := x.verb("clear-operator-policy OPERATOR-POLICY", "Delete an operator policy", func(a []string) error {
		return x.destroy(ops.DeleteOperatorPolicy.At(x.vhost, a[0]), "operator policy %s cleared", printable(a[0]))
	})
	return []*cobra.Command{x.destructive(set), x.destructive(remove), x.destructive(setOperator), x.destructive(clearOperator)}
}

func (x *ctl) setPolicyVerb(name, short, noun string, put *ops.Op[ops.PolicyChange, ops.None]) *cobra.Command {
	var priority int
	var applyTo, semantics string
	operator := put == &ops.PutOperatorPolicy
	set := x.verb(name+" NAME PATTERN DEFINITION", short+"; DEFINITION is a JSON object", func(a []string) error {
		var def map[string]any
		if err := api.Decode([]byte(a[2]), &def); err != nil || def == nil {
			return usagef("the definition %s is not a JSON object", a[2])
		}
		body := ops.PolicyChange{Pattern: a[1], Definition: def, Priority: priority, ApplyTo: applyTo, Semantics: semantics}
		err := x.destroy(put.With(body, x.vhost, a[0]), "%s %s set", noun, printable(a[0]))
		return explainPolicyKeys(err, def, operator)
	})
	set.Long = short + `.

PATTERN is a regular expression. It can match any part of a name, so anchor it with ^ and $.
DEFINITION is a JSON object with any of these keys:
` + describePolicyKeys(operator)
	set.Flags().IntVar(&priority, "priority", 0, "if several policies match, the highest priority applies")
	set.Flags().StringVar(&applyTo, "apply-to", "all", "objects that the policy applies to: all, queues, classic_queues, quorum_queues, streams or exchanges")
	set.Flags().StringVar(&semantics, "semantics", "",
		"rules by which the policy matches queues: rabbitmq or firemq (default: those of the policy that it replaces)")
	return set
}
