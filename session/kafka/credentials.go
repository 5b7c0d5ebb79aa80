package kafka

import (
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/broker/auth"
	"github.com/firemq/firemq/internal/acl"
	wire "github.com/firemq/firemq/internal/frames/kafka"
	"github.com/firemq/firemq/internal/userevent"
)

// scramMechanisms has the mechanisms by their numbers in requests. 0 is none.
var scramMechanisms = []auth.Mechanism{1: auth.SCRAMSHA256, 2: auth.SCRAMSHA512}

var (
	errNoCredential = wire.Errorf(wire.ResourceNotFound,
		"the user has no such SCRAM credential; setting its password creates one for each mechanism")
	errMechanism      = wire.Errorf(wire.UnsupportedSASLMechanism, "unknown SCRAM mechanism; use SCRAM-SHA-256 or SCRAM-SHA-512")
	errRepeatedUser   = wire.Errorf(wire.DuplicateResource, "the request names the user twice; name it once")
	errRepeatedChange = wire.Errorf(wire.DuplicateResource, "the request has conflicting changes for the user; send them separately")
	errNeedsHash      = wire.Errorf(wire.UnacceptableCredential,
		"the user could no longer log in to the management API; use firemq ctl change-password, which also sets SCRAM credentials")
	errOtherProtocols = wire.Errorf(wire.ClusterAuthorizationFailed,
		"the user has rights outside Kafka, so only an administrator can change its credentials")
)

func (s *Session) describeCredentials(r *kmsg.DescribeUserSCRAMCredentialsRequest) {
	result := new(kmsg.DescribeUserSCRAMCredentialsResponse)
	if e := s.checkCluster(acl.Describe, administratorTag, "describe SCRAM credentials"); e != nil {
		result.ErrorCode, result.ErrorMessage = e.Fields()
		s.respond(result)
		return
	}
	s.offload(func() { result.Results = listCredentials(s.b.Users(), r.Users) }, func() {
		s.respondBuilt(len(result.Results), result, s.conn.AwaitTopology)
	})
}

// listCredentials describes the wanted users, or without any, all that have credentials.
func listCredentials(users *auth.Store, wanted []kmsg.DescribeUserSCRAMCredentialsRequestUser) (results []kmsg.DescribeUserSCRAMCredentialsResponseResult) {
	if len(wanted) == 0 {
		for _, u := range users.Users() {
			if u.SCRAM != nil {
				results = append(results, kmsg.DescribeUserSCRAMCredentialsResponseResult{User: u.Name, CredentialInfos: credentialInfos(u)})
			}
		}
		return results
	}
	mentions := map[string]int{}
	for _, w := range wanted {
		mentions[w.Name]++
	}
	for i, w := range distinct(wanted, func(w kmsg.DescribeUserSCRAMCredentialsRequestUser) string { return w.Name }) {
		described := kmsg.DescribeUserSCRAMCredentialsResponseResult{User: w.Name}
		switch u, exists := users.User(w.Name); {
		case mentions[w.Name] > 1:
			described.ErrorCode, described.ErrorMessage = explain(errRepeatedUser, i)
		case !exists || u.SCRAM == nil:
			described.ErrorCode, described.ErrorMessage = explain(errNoCredential, i)
		default:
			described.CredentialInfos = credentialInfos(u)
		}
		results = append(results, described)
	}
	return results
}

func credentialInfos(u *auth.User) (infos []kmsg.DescribeUserSCRAMCredentialsResponseResultCredentialInfo) {
	for _, c := range u.SCRAM.Credentials {
		infos = append(infos, kmsg.DescribeUserSCRAMCredentialsResponseResultCredentialInfo{
			Mechanism: int8(slices.Index(scramMechanisms, c.Mechanism)), Iterations: int32(c.Iterations),
		})
	}
	return infos
}

// credentialChange is what a request asks for one user. It applies as a whole or not at all.
type credentialChange struct {
	user       string
	mechanisms []auth.Mechanism
	upserted   []auth.Credential // one for each mechanism, or none for a deletion
	failure    *wire.Error
}

// add notes a mechanism by its number. It returns "" if the change has failed.
func (c *credentialChange) add(number int8) auth.Mechanism {
	switch {
	case c.failure != nil:
	case number <= 0 || int(number) >= len(scramMechanisms):
		c.failure = errMechanism
	case slices.Contains(c.mechanisms, scramMechanisms[number]):
		c.failure = errRepeatedChange
	default:
		c.mechanisms = append(c.mechanisms, scramMechanisms[number])
		return scramMechanisms[number]
	}
	return ""
}

// planCredentials groups a request by user. Unless denied is nil, all changes fail with it.
func planCredentials(r *kmsg.AlterUserSCRAMCredentialsRequest, denied *wire.Error) (changes []*credentialChange) {
	byUser := map[string]*credentialChange{}
	changeOf := func(user string) *credentialChange {
		if byUser[user] == nil {
			byUser[user] = &credentialChange{user: user, failure: denied}
			changes = append(changes, byUser[user])
		}
		return byUser[user]
	}
	for _, d := range r.Deletions {
		changeOf(d.Name).add(d.Mechanism)
	}
	for _, u := range r.Upsertions {
		c := changeOf(u.Name)
		if c.failure == nil && len(c.mechanisms) > len(c.upserted) {
			c.failure = errRepeatedChange
		}
		m := c.add(u.Mechanism)
		if m == "" {
			continue
		}
		credential, err := auth.NewCredential(m, int(u.Iterations), u.Salt, u.SaltedPassword)
		if err != nil {
			c.failure = wire.Errorf(wire.UnacceptableCredential, "%v", err)
		}
		c.upserted = append(c.upserted, credential)
	}
	return changes
}

func (s *Session) alterCredentials(r *kmsg.AlterUserSCRAMCredentialsRequest) {
	for i := range r.Upsertions { // they alias the input
		u := &r.Upsertions[i]
		u.Salt, u.SaltedPassword = slices.Clone(u.Salt), slices.Clone(u.SaltedPassword)
	}
	denied := s.checkCluster(acl.Alter, administratorTag, "alter SCRAM credentials")
	byACL := !s.conn.HasTag(administratorTag)
	actor, remote := s.conn.User(), s.peer.Info.Remote
	result := new(kmsg.AlterUserSCRAMCredentialsResponse)
	s.offload(func() {
		var changed []string
		for i, c := range planCredentials(r, denied) {
			action := "credentials.delete"
			if c.upserted != nil {
				action = "credentials.put"
			}
			if c.failure == nil && byACL && s.hasRightsOutsideKafka(c.user) {
				c.failure = errOtherProtocols
			}
			_, existed := s.b.Users().User(c.user)
			if c.failure == nil {
				c.failure = s.applyCredentials(c)
			}
			if c.failure == nil {
				changed = append(changed, c.user)
				s.b.Audit(actor, remote, action, "target_user", c.user, "mechanisms", c.mechanisms)
				userevent.Event{Key: userevent.Put(!existed), User: c.user}.Raise(s.b, actor)
			}
			altered := kmsg.AlterUserSCRAMCredentialsResponseResult{User: c.user}
			altered.ErrorCode, altered.ErrorMessage = explain(c.failure, i)
			result.Results = append(result.Results, altered)
		}
		if changed != nil {
			s.b.UsersChanged(changed...)
		}
	}, func() { s.respondBuilt(len(result.Results), result, s.conn.AwaitTopology) })
}

// hasRightsOutsideKafka finds the users that an ACL must not let anyone take over or lock out.
func (s *Session) hasRightsOutsideKafka(name string) bool {
	u, exists := s.b.Users().User(name)
	switch {
	case !exists:
		return false
	case u.HasTag(auth.KafkaOnlyTag):
		return u.HasTag(administratorTag) // it could change the others
	}
	return len(u.Tags) > 0 || slices.ContainsFunc(s.b.VHosts(), func(vhost string) bool { return s.b.Opens(u, vhost) })
}

// applyCredentials runs on another goroutine than the reader.
func (s *Session) applyCredentials(c *credentialChange) *wire.Error {
	var err error
	if c.upserted == nil {
		err = s.b.Users().DeleteCredentials(c.user, c.mechanisms...)
	} else {
		err = s.b.PutCredentials(c.user, c.upserted...)
	}
	switch {
	case err == nil:
		return nil
	case errors.Is(err, auth.ErrNoCredential):
		return errNoCredential
	case errors.Is(err, auth.ErrNeedsHash):
		return errNeedsHash
	}
	return wire.Errorf(wire.UnacceptableCredential, "%v", err)
}
