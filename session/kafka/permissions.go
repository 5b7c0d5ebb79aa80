package kafka

import (
	"strings"

	"github.com/firemq/firemq/broker/auth"
	"github.com/firemq/firemq/broker/message"
	wire "github.com/firemq/firemq/internal/frames/kafka"
)

// Permissions have one pattern for all names. Topics, groups and transactional IDs are all checked
// like queues, so only a prefix can tell them apart.

// With Options.PermissionPrefixes, these precede the names in permission checks. A topic name cannot
// have their first character, so no pattern for a prefix of topics matches them.
const (
	GroupPrefix       = "@group:"
	TransactionPrefix = "@transaction:"
)

// idKind is a kind of name that a client chooses without declaring it.
type idKind struct {
	noun, prefix     string
	tooLong, refused int16 // error codes
}

var (
	groupID       = &idKind{"group", GroupPrefix, wire.InvalidGroupID, wire.GroupAuthorizationFailed}
	transactionID = &idKind{"transactional ID", TransactionPrefix, wire.TransactionAuthorizationFailed, wire.TransactionAuthorizationFailed}
)

// mayUse reports whether the user has one of the rights on a name.
func (s *Session) mayUse(name string, rights []auth.Right) bool {
	for _, right := range rights {
		if s.conn.MayUseQueue(right, name) {
			return true
		}
	}
	return false
}

// nameRights names what a refused user lacks. A producer's first request needs any of the rights, and
// naming only one would suggest the wrong grant.
func nameRights(rights []auth.Right) string {
	names := make([]string, len(rights))
	for i, right := range rights {
		names[i] = right.String()
	}
	return strings.Join(names, " or ")
}

// permissionName returns the name that a pattern must match.
func (s *Session) permissionName(kind *idKind, id string) string {
	if !s.opt.PermissionPrefixes {
		return id
	}
	if last, sameKind := strings.CutPrefix(s.lastPrefixed, kind.prefix); !sameKind || last != id {
		s.lastPrefixed = kind.prefix + id
	}
	return s.lastPrefixed
}

// checkID requires one of the rights on a group or a transactional ID. Otherwise any user could take
// the partitions of another's group, or fence another's producer.
func (s *Session) checkID(kind *idKind, id string, rights []auth.Right) *wire.Error {
	if len(id) > message.MaxName {
		return wire.Errorf(kind.tooLong, "the name of a %s can have at most %d bytes", kind.noun, message.MaxName)
	}
	if name := s.permissionName(kind, id); !s.mayUse(name, rights) {
		return wire.Errorf(kind.refused, "%s access to %s '%s' in vhost '%s' refused for user '%s'",
			nameRights(rights), kind.noun, name, s.conn.VHost(), s.conn.User())
	}
	return nil
}
