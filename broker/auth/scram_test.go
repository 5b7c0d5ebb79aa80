package auth

import (
	"context"
	"crypto/pbkdf2"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/scram"
)

// converse runs a client up to its proof. finish checks the server's signature.
func converse(t testing.TB, s *Store, m Mechanism, name, password string) (x *Conversation, finish func() error) {
	t.Helper()
	h := sha256.New
	if m == SCRAMSHA512 {
		h = sha512.New
	}
	session, first := scram.Begin(h, name, password, "client-nonce")
	x, err := s.BeginConversation(m, string(first), "key")
	if err != nil {
		t.Fatal(err)
	}
	_, final, err := session.Respond([]byte(x.Challenge))
	if err != nil {
		t.Fatal(err)
	}
	if err := x.ReadProof(string(final)); err != nil {
		t.Fatal(err)
	}
	return x, func() error {
		_, _, err := session.Respond([]byte(x.Signature()))
		return err
	}
}

// accepted lists the ways in which a password works.
func accepted(t testing.TB, s *Store, name, password string) string {
	t.Helper()
	var ways []string
	if _, err := s.Authenticate(name, password); err == nil {
		ways = append(ways, "plain")
	}
	for _, m := range Mechanisms() {
		x, finish := converse(t, s, m, name, password)
		if _, err := x.verify(s); err != nil {
			continue
		}
		if err := finish(); err != nil {
			t.Errorf("the client refuses the signature: %v", err)
		}
		ways = append(ways, strings.TrimPrefix(string(m), "SCRAM-SHA-"))
	}
	return strings.Join(ways, " ")
}

func credentialOf(t testing.TB, m Mechanism, password string, salt []byte) Credential {
	salted, _ := pbkdf2.Key(m.hash(), password, salt, MinIterations, m.hash()().Size())
	c, err := NewCredential(m, MinIterations, salt, salted)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestSCRAMExampleOfRFC7677(t *testing.T) {
	s := NewStore()
	salt, _ := base64.StdEncoding.DecodeString("W22ZaJ0SNY7soEsUEjb6gQ==")
	s.PutCredentials("user", credentialOf(t, SCRAMSHA256, "pencil", salt))
	x, err := s.BeginConversation(SCRAMSHA256, "n,,n=user,r=rOprNGfwEbeRWgbNEkqO", "")
	if err != nil {
		t.Fatal(err)
	}
	x.challenge("%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0")
	err = x.ReadProof("c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=")
	_, refusal := x.verify(s)
	if err != nil || refusal != nil || x.Signature() != "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=" {
		t.Errorf("got %v, %v and the signature %s", err, refusal, x.Signature())
	}
}

func TestSCRAMFollowsThePassword(t *testing.T) {
	const name, all = "a=b,c", "plain 256 512"
	edit := func(change func(*User)) func(*Store) {
		return func(s *Store) {
			u, _ := s.User(name)
			u = u.clone()
			change(u)
			s.PutUser(*u)
		}
	}
	put := func(m Mechanism, password string) func(*Store) {
		return func(s *Store) { s.PutCredentials(name, credentialOf(t, m, password, []byte("salt"))) }
	}
	type steps []func(*Store)
	for what, test := range map[string]struct {
		steps    steps
		old, new string
	}{
		"no change":          {nil, all, ""},
		"new password":       {steps{func(s *Store) { s.SetPassword(name, "new") }}, "", all},
		"empty password":     {steps{func(s *Store) { s.SetPassword(name, "") }}, "", ""},
		"deletion":           {steps{func(s *Store) { s.DeleteUser(name) }}, "", ""},
		"same hash":          {steps{edit(func(u *User) { u.SCRAM = nil })}, all, ""},
		"edited hash":        {steps{edit(func(u *User) { u.Hash = HashPassword("new") })}, "", "plain"},
		"edited algorithm":   {steps{edit(func(u *User) { u.Algorithm = MD5 })}, "", ""},
		"cleared hash":       {steps{edit(func(u *User) { u.Hash = "" })}, "", ""},
		"one mechanism less": {steps{func(s *Store) { s.DeleteCredentials(name, SCRAMSHA256) }}, "plain 512", ""},
		"credential":         {steps{put(SCRAMSHA512, "new")}, "", "512"},
		"two credentials":    {steps{put(SCRAMSHA512, "new"), put(SCRAMSHA256, "new")}, "", "256 512"},
		"rotated credential": {steps{put(SCRAMSHA512, "old"), put(SCRAMSHA256, "old"), put(SCRAMSHA256, "new")}, "", "256"},
		"cleared credential": {steps{put(SCRAMSHA512, "new"), edit(func(u *User) { u.Hash, u.SCRAM = "", nil })}, "", ""},
		"credential, tags":   {steps{func(s *Store) { s.SetTags(name, "management") }, put(SCRAMSHA512, "new")}, all, ""},
	} {
		s := NewStore()
		s.AddUser(name, "old")
		for _, step := range test.steps {
			step(s)
		}
		if old, new := accepted(t, s, name, "old"), accepted(t, s, name, "new"); old != test.old || new != test.new {
			t.Errorf("%s: the old password works with %q and the new one with %q, want %q and %q", what, old, new, test.old, test.new)
		}
	}
}

func TestSCRAMRefusesAPasswordThatChangedDuringTheLogin(t *testing.T) {
	s := NewStore()
	s.AddUser("u", "old")
	x, _ := converse(t, s, SCRAMSHA256, "u", "old")
	s.SetPassword("u", "new")
	if _, err := x.verify(s); err == nil {
		t.Error("the old password was accepted")
	}
}

func TestSCRAMChallengeHidesUnknownUsers(t *testing.T) {
	s := NewStore()
	s.AddUser("known", "secret")
	s.PutUser(User{Name: "hashed", Hash: HashPassword("secret")})
	parameters := func(m Mechanism, name, key string) string {
		x, _ := s.BeginConversation(m, "n,,n="+name+",r=nonce", key)
		_, rest, _ := strings.Cut(x.Challenge, ",")
		return rest
	}
	seen := map[string]bool{}
	for _, m := range Mechanisms() {
		for _, name := range []string{"known", "hashed", "unknown"} {
			got := parameters(m, name, "key")
			if seen[got] || got != parameters(m, name, "key") || len(got) != len(parameters(m, "known", "key")) {
				t.Errorf("%s, %s: %q is shared, changes or has another length", m, name, got)
			}
			seen[got] = true
		}
	}
	if seen[parameters(SCRAMSHA256, "unknown", "other key")] {
		t.Error("the salt of an unknown user is predictable")
	}
}

func TestSCRAMMessagesThatAreRefused(t *testing.T) {
	s := NewStore()
	for message, want := range map[string]error{
		"y,a=u,n=u,r=x,extension=1": nil,
		"\x00u\x00password":         errFirstMessage,
		"n,,m=mandatory,n=u,r=x":    errFirstMessage,
		"n,,n=u=41,r=x":             errFirstMessage,
		"n,,n=u,r=":                 errFirstMessage,
		"n,,n=u,r=" + strings.Repeat("x", maxMessage): errFirstMessage,
		"p=tls-unique,,n=u,r=x":                       errChannelBinding,
		"n,a=admin,n=u,r=x":                           errAuthorization,
	} {
		if _, err := s.BeginConversation(SCRAMSHA256, message, ""); !errors.Is(err, want) {
			t.Errorf("%.40q: got %v, want %v", message, err, want)
		}
	}
	proof := ",p=" + base64.StdEncoding.EncodeToString(make([]byte, 32))
	for message, want := range map[string]error{
		"c=biws,r=xy" + proof:  nil,
		"c=biws,r=xxy" + proof: nil, // as from librdkafka
		"c=biws,r=xz" + proof:  errFinalMessage,
		"c=eSws,r=xy" + proof:  errFinalMessage,
		"c=biws" + proof:       errFinalMessage,
		"c=biws,r=xy,p=AAAA":   errFinalMessage,
	} {
		x, _ := s.BeginConversation(SCRAMSHA256, "n,,n=u,r=x", "")
		x.challenge("y")
		if err := x.ReadProof(message); !errors.Is(err, want) {
			t.Errorf("%q: got %v, want %v", message, err, want)
		}
	}
}

// acceptingBackend accepts every login, and notes the last.
type acceptingBackend struct{ last *Login }

func (b *acceptingBackend) Login(_ context.Context, l Login) (Account, error) {
	b.last = &l
	return Account{}, nil
}

func TestBackendsOnlyAuthorizeSCRAMLogins(t *testing.T) {
	s, backend := NewStore(), new(acceptingBackend)
	s.AddUser("u", "secret")
	external := Source{"http", backend}
	chain := Chain{Store: s, Links: []Link{{external, external}, {Source{Name: Internal}, external}}}
	for _, test := range []struct{ password, want string }{{"wrong", "refused"}, {"secret", "true true <nil>"}} {
		x, _ := converse(t, s, SCRAMSHA256, "u", test.password)
		got := "refused"
		if _, refusal := chain.Login(context.Background(), Login{User: "u", Conversation: x}, false); refusal == nil {
			got = fmt.Sprint(backend.last.Authorizing, backend.last.Certified, backend.last.Conversation)
		}
		if got != test.want {
			t.Errorf("%s password: got %s, want %s", test.password, got, test.want)
		}
	}
}

// No messages may panic, or log in without the password.
func FuzzConversation(f *testing.F) {
	s := NewStore()
	s.AddUser("u", "secret")
	f.Add("n,,n=u,r=x", "c=biws,r=xy,p="+base64.StdEncoding.EncodeToString(make([]byte, 32)))
	f.Add("y,a==2C=3D,n==2C=3D,r=x,tokenauth=true", "c=,r=,e=1,p=")
	f.Fuzz(func(t *testing.T, first, final string) {
		x, err := s.BeginConversation(SCRAMSHA256, first, "key")
		if err != nil {
			return
		}
		escaped := strings.NewReplacer("=", "=3D", ",", "=2C").Replace(x.User)
		if x.header+x.first != first || !strings.HasPrefix(x.first, "n="+escaped+",r=") {
			t.Errorf("read the user %q from %q", x.User, first)
		}
		x.challenge("y")
		x.ReadProof(final)
		if _, err := x.verify(s); err == nil {
			t.Error("logged in")
		}
	})
}

func BenchmarkSetPassword(b *testing.B) {
	for b.Loop() {
		new(User).SetPassword("secret")
	}
}
