// Package acl has Kafka's access control lists: their values, filters and a table that decides requests.
//
// An ACL is stored as it arrived, because tools compare what they list with what they sent. The
// numbers of all constants are those of the Kafka protocol.
package acl

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"unicode/utf8"
)

const (
	// Wildcard is the literal name of all resources, of all users and of all hosts.
	Wildcard = "*"
	// ClusterName is the name of the only resource of the type Cluster.
	ClusterName = "kafka-cluster"
	// UserPrefix precedes the user's name in a principal.
	UserPrefix = "User:"
	// MaxText limits a resource name and a principal, in bytes.
	MaxText = 1024
)

// ACL allows or denies one operation. Its JSON form is part of data format 12.
type ACL struct {
	Resource   Resource   `json:"resource_type"`
	Name       string     `json:"resource_name"`
	Pattern    Pattern    `json:"pattern_type"`
	Principal  string     `json:"principal"`
	Host       string     `json:"host"`
	Operation  Operation  `json:"operation"`
	Permission Permission `json:"permission"`
}

// Validate refuses an ACL that could never apply, because such a Deny would protect nothing.
func (a *ACL) Validate() error {
	user, isUser := strings.CutPrefix(a.Principal, UserPrefix)
	_, hostErr := parseHost(a.Host)
	switch {
	case a.Resource < Topic || a.Resource > User:
		return resources.invalid(a.Resource.String())
	case a.Pattern != Literal && a.Pattern != Prefixed:
		return errors.New("the pattern type of an ACL must be literal or prefixed")
	case a.Operation < All || a.Operation > TwoPhaseCommit:
		return operations.invalid(a.Operation.String())
	case a.Permission != Deny && a.Permission != Allow:
		return permissions.invalid(a.Permission.String())
	case !validText(a.Name) || !validText(a.Principal):
		return fmt.Errorf("the resource name and the principal of an ACL must have 1 to %d bytes of UTF-8", MaxText)
	case a.Resource == Cluster && a.Name != ClusterName:
		return fmt.Errorf("the name of the cluster resource must be %s", ClusterName)
	case !isUser || user == "":
		return fmt.Errorf("invalid principal %q: use User:NAME or User:*", a.Principal)
	case hostErr != nil:
		return fmt.Errorf("invalid host %.100q: use an IP address, a network such as 10.0.0.0/8, or *", a.Host)
	}
	return nil
}

func validText(s string) bool { return s != "" && len(s) <= MaxText && utf8.ValidString(s) }

// parseHost returns the zero value for the wildcard.
func parseHost(host string) (netip.Prefix, error) {
	if host == Wildcard {
		return netip.Prefix{}, nil
	}
	address, err := netip.ParseAddr(host)
	if err == nil && address.Zone() == "" {
		address = address.Unmap()
		return address.Prefix(address.BitLen())
	}
	network, err := netip.ParsePrefix(host)
	if err == nil && network.Addr().Is4In6() { // the addresses of clients are unmapped
		return network.Addr().Unmap().Prefix(network.Bits() - 96)
	}
	return network, err
}

func (a ACL) String() string {
	return fmt.Sprintf("%s %s on %s %s '%s' for %s from %s", a.Permission, a.Operation, a.Pattern, a.Resource, a.Name, a.Principal, a.Host)
}

// covers reports whether the ACL applies to a resource name.
func (a *ACL) covers(name string) bool {
	if a.Pattern == Prefixed {
		return strings.HasPrefix(name, a.Name)
	}
	return a.Name == name || a.Name == Wildcard
}

// Compare orders ACLs by their resources first.
func Compare(a, b *ACL) int {
	if c := cmp.Or(cmp.Compare(a.Resource, b.Resource), strings.Compare(a.Name, b.Name)); c != 0 {
		return c // most pairs end here, and cmp.Or would evaluate the rest
	}
	return cmp.Or(
		cmp.Compare(a.Pattern, b.Pattern), strings.Compare(a.Principal, b.Principal), strings.Compare(a.Host, b.Host),
		cmp.Compare(a.Operation, b.Operation), cmp.Compare(a.Permission, b.Permission))
}

// Filter selects ACLs. A field that is Any or nil matches every value.
type Filter struct {
	Resource   Resource
	Name       *string
	Pattern    Pattern
	Principal  *string
	Host       *string
	Operation  Operation
	Permission Permission
}

// Everything returns the filter that matches all ACLs.
func Everything() Filter { return Filter{Resource: Any, Pattern: Any, Operation: Any, Permission: Any} }

// Validate refuses the numbers that this release does not know.
func (f *Filter) Validate() error {
	return cmp.Or(resources.check(int8(f.Resource)), patterns.check(int8(f.Pattern)),
		operations.check(int8(f.Operation)), permissions.check(int8(f.Permission)))
}

// Indexed reports whether Table.List looks only at the ACLs of one user on one resource.
func (f *Filter) Indexed() bool { return f.Principal != nil && f.namesResource() }

func (f *Filter) namesResource() bool {
	return f.Name != nil && f.Resource != Any && f.Pattern >= Literal
}

// Matches compares the fields exactly, so a filter for one user omits the ACLs of User:*.
func (f *Filter) Matches(a *ACL) bool {
	equal := func(wanted *string, value string) bool { return wanted == nil || *wanted == value }
	switch {
	case f.Resource != Any && f.Resource != a.Resource,
		f.Operation != Any && f.Operation != a.Operation,
		f.Permission != Any && f.Permission != a.Permission,
		!equal(f.Principal, a.Principal), !equal(f.Host, a.Host):
		return false
	case f.Pattern == Match:
		return f.Name == nil || a.covers(*f.Name)
	}
	return equal(f.Name, a.Name) && (f.Pattern == Any || f.Pattern == a.Pattern)
}

// DefaultParameter names the global parameter that says whether Kafka clients may create the first
// ACL. It is a parameter because all releases keep, replicate and back up those. It describes one
// data directory, so it cannot be listed, changed or imported.
const DefaultParameter = "internal_kafka_acls"
