package findings

import (
	"slices"
	"testing"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/auth"
	"github.com/firemq/firemq/internal/must"
)

func reachableBroker(t *testing.T, o broker.Options) (*Source, *auth.Store) {
	s, b := watchedBroker(t, o)
	s.Reachable, s.Passwords = true, new(PasswordCache)
	return s, b.Users()
}

func (s *Source) wantExposedUsers(t *testing.T, when string, administrator bool, want ...string) {
	t.Helper()
	r := s.Report(&Reader{Administrator: administrator}, patience, time.Now())
	var got []string
	for _, f := range r.Findings {
		CheckFinding(t, r, "default-password", f.Name)
		got = append(got, f.Name)
	}
	if !slices.Equal(got, want) {
		t.Errorf("%s: got %q, want %q", when, got, want)
	}
}

func TestDefaultPassword(t *testing.T) {
	s, users := reachableBroker(t, broker.Options{LoopbackUsers: []string{"guest"}})
	s.wantExposedUsers(t, "a loopback user", true)
	users.SetLoopbackUsers()
	s.wantExposedUsers(t, "a remote user", true, "guest")
	s.wantExposedUsers(t, "a reader who is no administrator", false)
	if counts := s.Count(time.Now()); len(counts) > 0 {
		t.Errorf("the metrics reveal %+v", counts)
	}
	must.Succeed(t, users.AddUser("admin", "guest"))
	s.wantExposedUsers(t, "a default user with another name", true, "admin", "guest")
	must.Succeed(t, users.SetPassword("guest", "another"))
	s.wantExposedUsers(t, "a new password", true, "admin")
	s.Reachable = false
	s.wantExposedUsers(t, "listeners on loopback", true)
}

func TestDefaultPasswordNeedsTheInternalBackend(t *testing.T) {
	only := func(name string) []auth.Link {
		return []auth.Link{{Authn: auth.Source{Name: name}, Authz: auth.Source{Name: name}}}
	}
	for name, c := range map[string]struct {
		login broker.LoginOptions
		want  []string
	}{
		"tokens":            {broker.LoginOptions{NoStoredUsers: true}, nil},
		"internal_loopback": {broker.LoginOptions{Chain: only(auth.InternalLoopback)}, nil},
		"the API alone":     {broker.LoginOptions{Chain: only(auth.OAuth2), APIChain: only(auth.Internal)}, []string{"guest"}},
	} {
		s, _ := reachableBroker(t, broker.Options{Login: c.login})
		s.wantExposedUsers(t, name, true, c.want...)
	}
}
