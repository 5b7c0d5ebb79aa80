package auth

import (
	"cmp"
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"slices"
)

// Mechanism is the SASL name of a variant of SCRAM (RFC 5802).
type Mechanism string

// The supported variants.
const (
	SCRAMSHA256 Mechanism = "SCRAM-SHA-256"
	SCRAMSHA512 Mechanism = "SCRAM-SHA-512"
)

// Mechanisms lists the supported variants.
func Mechanisms() []Mechanism { return []Mechanism{SCRAMSHA256, SCRAMSHA512} }

// Kafka's bounds for the iterations of a credential. Its clients refuse fewer.
const (
	MinIterations = 4096
	MaxIterations = 16384
)

const (
	scramSaltBytes    = 24
	maxSCRAMSaltBytes = 1024
)

// hash returns nil for an unknown mechanism.
func (m Mechanism) hash() func() hash.Hash {
	switch m {
	case SCRAMSHA256:
		return sha256.New
	case SCRAMSHA512:
		return sha512.New
	}
	return nil
}

func (m Mechanism) sign(key []byte, text string) []byte {
	mac := hmac.New(m.hash(), key)
	mac.Write([]byte(text))
	return mac.Sum(nil)
}

func (m Mechanism) sum(b []byte) []byte {
	h := m.hash()()
	h.Write(b)
	return h.Sum(nil)
}

// SCRAM has a user's credentials for SCRAM logins, which cannot be derived from a password hash. It
// is immutable.
type SCRAM struct {
	// HashID identifies the password hash that the credentials were created with. The Store drops
	// them with any other hash. An old password therefore stops working however it was replaced,
	// even by editing a file of definitions.
	HashID string
	// Only means that the broker has never seen the password. The hash then matches no password.
	Only        bool `json:",omitempty"`
	Credentials []Credential
}

// Credential verifies a password with one Mechanism.
type Credential struct {
	Mechanism                  Mechanism
	Iterations                 int
	Salt, StoredKey, ServerKey []byte
}

// NewCredential returns the credential for a password that a client has already salted.
func NewCredential(m Mechanism, iterations int, salt, saltedPassword []byte) (Credential, error) {
	c := Credential{Mechanism: m, Iterations: iterations, Salt: slices.Clone(salt)}
	if m.hash() != nil {
		if size := m.hash()().Size(); len(saltedPassword) != size {
			return c, fmt.Errorf("the salted password for %s must have %d bytes", m, size)
		}
		c.StoredKey = m.sum(m.sign(saltedPassword, "Client Key"))
		c.ServerKey = m.sign(saltedPassword, "Server Key")
	}
	return c, c.validate()
}

func (c *Credential) validate() error {
	h := c.Mechanism.hash()
	switch {
	case h == nil:
		return fmt.Errorf("unknown SCRAM mechanism %.32q; use %s or %s", c.Mechanism, SCRAMSHA256, SCRAMSHA512)
	case c.Iterations < MinIterations || c.Iterations > MaxIterations:
		return fmt.Errorf("the SCRAM iterations must be between %d and %d", MinIterations, MaxIterations)
	case len(c.Salt) == 0 || len(c.Salt) > maxSCRAMSaltBytes:
		return fmt.Errorf("the SCRAM salt must have 1 to %d bytes", maxSCRAMSaltBytes)
	case len(c.StoredKey) != h().Size() || len(c.ServerKey) != h().Size():
		return fmt.Errorf("the keys for %s must have %d bytes", c.Mechanism, h().Size())
	}
	return nil
}

func (s *SCRAM) validate() error {
	if s == nil {
		return nil
	}
	for i := range s.Credentials {
		c := &s.Credentials[i]
		if err := c.validate(); err != nil {
			return err
		}
		if s.find(c.Mechanism) != c {
			return fmt.Errorf("there are several credentials for %s; keep one", c.Mechanism)
		}
	}
	return nil
}

// find returns nil if there is no credential for m. s may be nil.
func (s *SCRAM) find(m Mechanism) *Credential {
	for i := 0; s != nil && i < len(s.Credentials); i++ {
		if s.Credentials[i].Mechanism == m {
			return &s.Credentials[i]
		}
	}
	return nil
}

func (u *User) hashID() string {
	sum := sha256.Sum256([]byte(string(cmp.Or(u.Algorithm, DefaultAlgorithm)) + " " + u.Hash))
	return hex.EncodeToString(sum[:12])
}

// ownSCRAM returns s if it belongs to the user's password, and otherwise nil.
func (u *User) ownSCRAM(s *SCRAM) *SCRAM {
	if s == nil || u.Hash == "" || s.HashID != u.hashID() {
		return nil
	}
	return s
}

// SetPassword gives a user that is not in a Store a password hash and SCRAM credentials. It takes
// milliseconds of CPU time, so it must not run on an event loop.
func (u *User) SetPassword(password string) {
	u.Hash, u.Algorithm = HashPassword(password), DefaultAlgorithm
	u.DeriveSCRAM(password)
}

// DeriveSCRAM is SetPassword for a user that already has the hash of the password. Like Kafka, it
// does not apply SASLprep.
func (u *User) DeriveSCRAM(password string) {
	u.SCRAM = nil
	if password == "" { // never accepted
		return
	}
	s := &SCRAM{HashID: u.hashID()}
	for _, m := range Mechanisms() {
		salt := make([]byte, scramSaltBytes)
		rand.Read(salt)
		salted, err := pbkdf2.Key(m.hash(), password, salt, MinIterations, m.hash()().Size())
		if err != nil { // only in FIPS 140 mode
			return
		}
		c, _ := NewCredential(m, MinIterations, salt, salted) // the arguments are valid
		s.Credentials = append(s.Credentials, c)
	}
	u.SCRAM = s
}

// ReuseSCRAM is DeriveSCRAM without its cost, for a password that the stored user of the same name
// already has. It reports false if that user has another password, or lacks a credential.
func (s *Store) ReuseSCRAM(u *User, password string) bool {
	old, exists := s.User(u.Name)
	if !exists || old.SCRAM == nil || len(old.SCRAM.Credentials) < len(Mechanisms()) || !old.verify(password) {
		return false
	}
	u.SCRAM = &SCRAM{HashID: u.hashID(), Credentials: old.SCRAM.Credentials}
	return true
}

// Errors of PutCredentials and DeleteCredentials.
var (
	ErrNoCredential = errors.New("the user has no such SCRAM credential")
	ErrNeedsHash    = errors.New("the user has access to the management API, which does not accept SCRAM")
)

// PutCredentials sets a password of which only credentials are known, and creates the user if needed.
// The previous password stops working with every mechanism. The exception is a further mechanism for a
// user that has only SCRAM, because Kafka's tools set one at a time. The credentials must come from
// NewCredential. Errors: ErrNoName, ErrNeedsHash.
func (s *Store) PutCredentials(name string, credentials ...Credential) error {
	if name == "" {
		return ErrNoName
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	u := &User{Name: name}
	if old := s.users[name]; old != nil {
		u = old.clone()
	}
	only := u.SCRAM != nil && u.SCRAM.Only
	if !only && u.Hash != "" && u.MayManage() {
		return ErrNeedsHash
	}
	replaces := slices.ContainsFunc(credentials, func(c Credential) bool { return u.SCRAM.find(c.Mechanism) != nil })
	if only && !replaces {
		credentials = slices.Concat(u.SCRAM.Credentials, credentials)
	}
	// With an empty hash, clearing the password would look like no change.
	u.Hash, u.Algorithm = HashPassword(rand.Text()), DefaultAlgorithm
	u.SCRAM = &SCRAM{HashID: u.hashID(), Only: true, Credentials: slices.Clone(credentials)}
	if err := u.SCRAM.validate(); err != nil {
		return err
	}
	s.users[name] = u
	s.epoch.Add(1)
	return nil
}

// DeleteCredentials removes all of these credentials or none. The user and its permissions stay.
// Error: ErrNoCredential.
func (s *Store) DeleteCredentials(name string, mechanisms ...Mechanism) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	u := s.users[name]
	if u == nil || u.SCRAM == nil || slices.ContainsFunc(mechanisms, func(m Mechanism) bool { return u.SCRAM.find(m) == nil }) {
		return ErrNoCredential
	}
	u = u.clone()
	rest := *u.SCRAM
	rest.Credentials = slices.DeleteFunc(slices.Clone(rest.Credentials), func(c Credential) bool { return slices.Contains(mechanisms, c.Mechanism) })
	switch {
	case len(rest.Credentials) > 0:
		u.SCRAM = &rest
	case rest.Only:
		u.SCRAM, u.Hash = nil, ""
	default:
		u.SCRAM = nil
	}
	s.users[name] = u
	s.epoch.Add(1)
	return nil
}
