package findings

import (
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/firemq/firemq/internal/acl"
	"github.com/firemq/firemq/internal/denyeffects"
	"github.com/firemq/firemq/internal/tlsnames"
	"github.com/firemq/firemq/mgmt/api"
)

// maxWarnings bounds the result of ACLWarnings.
const maxWarnings = 40

// ACLWarnings describes the likely mistakes in valid ACLs. They are not errors, because Kafka accepts
// them, and because a user can be created later or come from another backend.
func (s *Source) ACLWarnings(vhost string, list []*acl.ACL) (warnings []string) {
	if len(list) > 0 && vhost != s.KafkaVHost && s.ServesKafka {
		warnings = append(warnings, fmt.Sprintf("Kafka clients use the vhost '%s', not '%s'", s.KafkaVHost, vhost))
	}
	subjects := sync.OnceValue(s.storedSubjects)
	for i := 0; i < len(list) && len(warnings) < maxWarnings; i++ {
		if w := s.aclWarning(vhost, list[i], subjects); w != "" && !slices.Contains(warnings, w) {
			warnings = append(warnings, w)
		}
	}
	return warnings
}

// storedSubjects returns the canonical names of the users that are named after a certificate.
func (s *Source) storedSubjects() map[string]bool {
	subjects := map[string]bool{}
	for _, u := range s.Broker.Users().Users() {
		subjects[tlsnames.Canonical(u.Name)] = true
	}
	delete(subjects, "")
	return subjects
}

func (s *Source) aclWarning(vhost string, a *acl.ACL, subjects func() map[string]bool) string {
	b, user := s.Broker, strings.TrimPrefix(a.Principal, acl.UserPrefix)
	_, stored := b.Users().User(user)
	_, exists := b.Queue(vhost, a.Name)
	literal := a.Pattern == acl.Literal
	switch {
	case strings.ContainsAny(a.Name, "*,") && !(literal && a.Name == acl.Wildcard):
		return fmt.Sprintf("the %s name '%s' is neither a pattern nor a list; use a prefixed ACL without *, or one ACL for each name", a.Pattern, a.Name)
	case a.Permission == acl.Allow: // its user notices a mistake, and may not have been created yet
	case !stored && user != acl.Wildcard && !subjects()[tlsnames.Canonical(user)]:
		return fmt.Sprintf("a Deny names '%s', which is not a stored user; a certificate must have that subject or mapped name", user)
	case !a.Resource.Operations().Has(a.Operation) && (a.Resource != acl.Cluster || a.Operation != acl.Delete):
		return fmt.Sprintf("no request needs %s on a %s", a.Operation, a.Resource)
	case a.Resource == acl.Topic && literal && exists && b.KafkaTopic(vhost, a.Name) == nil:
		return fmt.Sprintf("a Deny names '%s', which is a queue or a partition and not a topic", a.Name)
	}
	return ""
}

// doubtfulDenies also finds the mistakes that were made with Kafka's tools, which show no warnings.
func (d *doctor) doubtfulDenies(vhosts []string) {
	denies := acl.Everything()
	denies.Permission = acl.Deny
	for _, vhost := range vhosts {
		acls := d.Broker.ACLs(vhost)
		if acls == nil {
			continue
		}
		list := acls.List(denies)
		if notes := denyeffects.Describe(vhost, list, denyeffects.Users{Store: d.Broker.Users()}); len(notes) > 0 {
			d.find(api.Finding{
				Code: "kafka-deny-other-protocols", Kind: "vhost", VHost: vhost, Name: vhost,
				Summary: "A Kafka Deny ACL also restricts other protocols.",
				Cause:   strings.Join(notes, " "),
				Action:  "If an application needs one of these actions, replace the Deny with one that names only other users.",
			})
		}
		if warnings := d.ACLWarnings(vhost, list); len(warnings) > 0 {
			d.find(api.Finding{
				Code: "kafka-deny-unused", Kind: "vhost", VHost: vhost, Name: vhost,
				Summary: "A Kafka Deny ACL may protect nothing.",
				Cause:   "The broker found that " + listNames(warnings),
				Action:  "Check the output of %s, and replace the ACLs that have a mistake.",
			}, listKafkaACLs.in(vhost))
		}
	}
}
