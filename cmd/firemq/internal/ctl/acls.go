package ctl

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/firemq/firemq/internal/acl"
	"github.com/firemq/firemq/internal/apiclient"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/mgmt/api"
)

const (
	// aclsPerRequest keeps ACLs with the longest names below the API's limit for a body.
	aclsPerRequest = 5000
	maxListingSize = 256 << 20
)

var kafkaACLColumns = []column{
	{"PRINCIPAL", "principal", always}, {"PERMISSION", "permission", always}, {"OPERATION", "operation", always},
	{"RESOURCE", "resource_type", always}, {"NAME", "resource_name", always}, {"PATTERN", "pattern_type", always}, {"HOST", "host", always},
}

func (x *ctl) kafkaACLVerbs() []*cobra.Command {
	add := x.kafkaACLVerb("add-kafka-acl", "Allow or deny Kafka operations", x.addACLs)
	add.Example = `  firemq ctl add-kafka-acl billing allow read,write topic orders. --prefixed
  firemq ctl add-kafka-acl '*' deny all topic payroll --from 10.1.0.0/16
  firemq ctl add-kafka-acl terraform allow alter cluster`
	load := x.verb("import-kafka-acls FILE", "Add the ACLs in the output of kafka-acls.sh --list; - is standard input", func(a []string) error {
		list, err := x.readACLListing(a[0])
		if err != nil {
			return fmt.Errorf("no ACL was imported from %s: %w", a[0], err)
		}
		return x.addACLs(list)
	})
	return []*cobra.Command{add, x.kafkaACLVerb("delete-kafka-acl", "Delete Kafka ACLs, with the arguments of add-kafka-acl", x.deleteACLs), load}
}

// kafkaACLVerb passes run one ACL for each operation.
func (x *ctl) kafkaACLVerb(name, short string, run func([]*acl.ACL) error) *cobra.Command {
	var host string
	var prefixed bool
	c := x.verb(name+" USER allow|deny OPERATIONS RESOURCE [NAME]", short, func(args []string) error {
		list, err := parseACLArguments(args, host, prefixed)
		if err != nil {
			return usagef("%v", err)
		}
		return run(list)
	})
	c.Long = short + ".\n\nOPERATIONS are separated by commas: all, read, write, create, delete, alter, describe,\n" +
		"describe-configs or alter-configs. RESOURCE is topic, group, transactional-id or cluster.\n" +
		"USER and NAME can be *. A Deny holds in every protocol, and an Allow only in Kafka's."
	c.Flags().StringVar(&host, "from", acl.Wildcard, "apply only to clients at this IP `address` or network")
	c.Flags().BoolVar(&prefixed, "prefixed", false, "apply to all names that start with NAME")
	return c
}

func parseACLArguments(args []string, host string, prefixed bool) (list []*acl.ACL, _ error) {
	a := acl.ACL{Principal: acl.UserPrefix + strings.TrimPrefix(args[0], acl.UserPrefix), Host: host, Pattern: acl.Literal}
	if err := cmp.Or(a.Permission.UnmarshalText([]byte(args[1])), a.Resource.UnmarshalText([]byte(args[3]))); err != nil {
		return nil, err
	}
	if prefixed {
		a.Pattern = acl.Prefixed
	}
	switch {
	case len(args) > 4:
		a.Name = args[4]
	case a.Resource == acl.Cluster:
		a.Name = acl.ClusterName
	default:
		return nil, fmt.Errorf("the %s needs a NAME; use '*' for all", a.Resource)
	}
	for operation := range strings.SplitSeq(args[2], ",") {
		if err := cmp.Or(a.Operation.UnmarshalText([]byte(strings.TrimSpace(operation))), a.Validate()); err != nil {
			return nil, err
		}
		list = append(list, new(a))
	}
	return list, nil
}

func (x *ctl) readACLListing(path string) ([]*acl.ACL, error) {
	in := x.t.in
	if path != "-" {
		f, err := os.Open(path)
		if err != nil {
			return nil, err
		}
		defer f.Close()
		in = f
	}
	text, err := io.ReadAll(io.LimitReader(in, maxListingSize+1))
	if err != nil {
		return nil, err
	}
	if len(text) > maxListingSize {
		return nil, fmt.Errorf("it is larger than %d MiB", maxListingSize>>20)
	}
	list, err := acl.ParseListing(string(text))
	if err == nil && len(list) == 0 {
		return nil, errors.New("it has no ACLs; check that kafka-acls.sh --list succeeded")
	}
	return list, err
}

func (x *ctl) addACLs(list []*acl.ACL) error {
	// If a later request fails, no Allow exists without the Deny that limits it.
	slices.SortFunc(list, func(a, b *acl.ACL) int { return cmp.Compare(a.Permission, b.Permission) })
	added, err := x.sendACLs(&ops.CreateKafkaACLs, list)
	if err != nil {
		return err
	}
	if added < len(list) {
		return x.say("%s added, %d already present", count(added, "Kafka ACL"), len(list)-added)
	}
	return x.say("%s added", count(added, "Kafka ACL"))
}

func (x *ctl) deleteACLs(list []*acl.ACL) error {
	deleted, err := x.sendACLs(&ops.DeleteKafkaACLs, list)
	if err != nil {
		return err
	}
	if deleted == 0 {
		return errors.New("no Kafka ACL has exactly these values; see firemq ctl list kafka-acls")
	}
	return x.say("%s deleted", count(deleted, "Kafka ACL"))
}

func (x *ctl) sendACLs(op *ops.Op[ops.ACLChange, api.KafkaACLs], list []*acl.ACL) (changed int, _ error) {
	for part := range slices.Chunk(list, aclsPerRequest) {
		response, err := x.call(op.With(ops.ACLChange{ACLs: ops.SetAs[[]api.KafkaACL](part)}, x.vhost))
		if err != nil {
			return changed, err
		}
		var result api.KafkaACLs
		if err := apiclient.Decode(response, &result); err != nil {
			return changed, err
		}
		for _, warning := range result.Warnings {
			fmt.Fprintln(x.t.err, "warning:", printable(warning))
		}
		for _, note := range result.Notes {
			fmt.Fprintln(x.t.err, "note:", printable(note))
		}
		changed += len(result.ACLs)
	}
	return changed, nil
}
