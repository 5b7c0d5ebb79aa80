package acl

import (
	"fmt"
	"strconv"
	"strings"
)

// Any is a value of all four enumerations. Only a Filter can have it.
const Any = 1

// Resource is a type of resource.
type Resource int8

// The types of resources.
const (
	Topic Resource = iota + 2
	Group
	Cluster
	TransactionalID
	DelegationToken
	User
)

// Pattern says how the name in an ACL is compared with that of a resource.
type Pattern int8

// The pattern types.
const (
	Match Pattern = iota + 2 // in a Filter: all ACLs that apply to the name
	Literal
	Prefixed
)

// Operation is a use of a resource.
type Operation int8

// The operations.
const (
	All Operation = iota + 2
	Read
	Write
	Create
	Delete
	Alter
	Describe
	ClusterAction
	DescribeConfigs
	AlterConfigs
	IdempotentWrite
	CreateTokens
	DescribeTokens
	TwoPhaseCommit
)

// Permission is the effect of an ACL.
type Permission int8

// The permissions.
const (
	Deny Permission = iota + 2
	Allow
)

// enumeration has the names of the values from Any on.
type enumeration struct {
	noun  string
	names []string
}

var (
	resources   = enumeration{"resource type", []string{"any", "topic", "group", "cluster", "transactional-id", "delegation-token", "user"}}
	patterns    = enumeration{"pattern type", []string{"any", "match", "literal", "prefixed"}}
	permissions = enumeration{"permission", []string{"any", "deny", "allow"}}
	operations  = enumeration{"operation", []string{
		"any", "all", "read", "write", "create", "delete", "alter", "describe", "cluster-action", "describe-configs",
		"alter-configs", "idempotent-write", "create-tokens", "describe-tokens", "two-phase-commit",
	}}
)

func (e *enumeration) check(value int8) error {
	if value < Any || int(value) > len(e.names) {
		return e.invalid(strconv.Itoa(int(value)))
	}
	return nil
}

func (e *enumeration) name(value int8) string {
	if e.check(value) != nil {
		return "unknown"
	}
	return e.names[value-Any]
}

// parse also accepts the spellings of Kafka's tools, such as DescribeConfigs and DESCRIBE_CONFIGS.
func (e *enumeration) parse(text []byte, value *int8) error {
	letters := func(s string) string { return strings.ReplaceAll(strings.ReplaceAll(s, "-", ""), "_", "") }
	wanted := letters(string(text))
	for i, name := range e.names {
		if strings.EqualFold(letters(name), wanted) {
			*value = int8(i + Any)
			return nil
		}
	}
	return e.invalid(string(text))
}

func (e *enumeration) invalid(text string) error {
	return fmt.Errorf("invalid %s %.100q: use one of %s", e.noun, text, strings.Join(e.names[1:], ", "))
}

func (r Resource) String() string   { return resources.name(int8(r)) }
func (p Pattern) String() string    { return patterns.name(int8(p)) }
func (o Operation) String() string  { return operations.name(int8(o)) }
func (p Permission) String() string { return permissions.name(int8(p)) }

// MarshalText returns the name.
func (r Resource) MarshalText() ([]byte, error) { return []byte(r.String()), nil }

// MarshalText returns the name.
func (p Pattern) MarshalText() ([]byte, error) { return []byte(p.String()), nil }

// MarshalText returns the name.
func (o Operation) MarshalText() ([]byte, error) { return []byte(o.String()), nil }

// MarshalText returns the name.
func (p Permission) MarshalText() ([]byte, error) { return []byte(p.String()), nil }

// UnmarshalText parses a name.
func (r *Resource) UnmarshalText(text []byte) error { return resources.parse(text, (*int8)(r)) }

// UnmarshalText parses a name.
func (p *Pattern) UnmarshalText(text []byte) error { return patterns.parse(text, (*int8)(p)) }

// UnmarshalText parses a name.
func (o *Operation) UnmarshalText(text []byte) error { return operations.parse(text, (*int8)(o)) }

// UnmarshalText parses a name.
func (p *Permission) UnmarshalText(text []byte) error { return permissions.parse(text, (*int8)(p)) }

// Operations is a set, with the bits of Kafka's authorized operations.
type Operations uint16

// Set returns the operations that o stands for.
func (o Operation) Set() Operations {
	if o == All {
		return ^Operations(1<<Read - 1)
	}
	return 1 << o
}

// implied returns the operations that an Allow of o admits. A Deny implies nothing.
func (o Operation) implied() Operations {
	switch o {
	case Read, Write, Delete, Alter:
		return o.Set() | Describe.Set()
	case AlterConfigs:
		return o.Set() | DescribeConfigs.Set()
	}
	return o.Set()
}

// Has reports whether the set has o. For All, any operation suffices.
func (s Operations) Has(o Operation) bool { return s&o.Set() != 0 }

// Operations returns those that requests can need on a type of resource.
func (r Resource) Operations() Operations {
	const configs = 1<<DescribeConfigs | 1<<AlterConfigs
	switch r {
	case Topic:
		return 1<<Read | 1<<Write | 1<<Create | 1<<Delete | 1<<Alter | 1<<Describe | configs
	case Group:
		return 1<<Read | 1<<Delete | 1<<Describe | configs
	case Cluster:
		return 1<<Create | 1<<Alter | 1<<Describe | 1<<ClusterAction | 1<<IdempotentWrite | configs
	case TransactionalID:
		return 1<<Write | 1<<Describe
	}
	return 0
}
