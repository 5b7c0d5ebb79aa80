package auth

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/subtle"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"
)

// Conversation is the server's side of one SCRAM login, without channel binding. No step derives a key,
// so all can run on an event loop. Its errors quote nothing from the client, who may have sent a
// password by mistake.
type Conversation struct {
	User      string
	Challenge string // the server's first message

	mechanism          Mechanism
	header             string // of GS2, with both commas
	first              string // the client's first message without the header
	clientNonce, nonce string
	credential         Credential // a decoy if the user has none

	signed string // the AuthMessage of RFC 5802; empty before ReadProof
	proof  []byte
}

var (
	errFirstMessage   = errors.New("the first SCRAM message is malformed; check the client's SASL mechanism")
	errFinalMessage   = errors.New("the final SCRAM message is malformed, or belongs to another login")
	errChannelBinding = errors.New("SCRAM channel binding is not supported; disable it in the client")
	errAuthorization  = errors.New("the SCRAM authorization identity must be empty or equal to the user name")
)

// BeginConversation reads the client's first message. A name without a credential gets a challenge like any
// other, with a salt that depends on the name and the secret saltKey.
func (s *Store) BeginConversation(m Mechanism, message, saltKey string) (*Conversation, error) {
	if m.hash() == nil {
		return nil, errFirstMessage
	}
	x := &Conversation{mechanism: m}
	if err := x.readFirst(message); err != nil {
		return nil, err
	}
	// Also computed for a known user, so that both take the same time.
	decoy := m.sign([]byte(saltKey), x.User)
	x.credential = Credential{Iterations: MinIterations, Salt: decoy[:scramSaltBytes], StoredKey: make([]byte, len(decoy))}
	if u, known := s.User(x.User); known && u.SCRAM.find(m) != nil {
		x.credential = *u.SCRAM.find(m)
	}
	x.challenge(rand.Text())
	return x, nil
}

func (x *Conversation) challenge(serverNonce string) {
	x.nonce = x.clientNonce + serverNonce
	x.Challenge = fmt.Sprintf("r=%s,s=%s,i=%d", x.nonce, base64.StdEncoding.EncodeToString(x.credential.Salt), x.credential.Iterations)
}

// Repeat adopts the nonce of an earlier challenge, so that the client's proof of then is valid again
// unless the password has changed. Use it only for the connection that received that challenge.
func (x *Conversation) Repeat(challenge string) {
	nonce, _, _ := strings.Cut(challenge, ",")
	if serverNonce, ok := strings.CutPrefix(nonce, "r="+x.clientNonce); ok && serverNonce != "" {
		x.challenge(serverNonce)
	}
}

// maxMessage bounds what a Conversation keeps.
const maxMessage = 4 << 10

func (x *Conversation) readFirst(message string) error {
	const binding, identity, user, nonce, extensions = 0, 1, 2, 3, 4
	fields := strings.SplitN(message, ",", extensions+1)
	if len(fields) <= nonce || len(message) > maxMessage {
		return errFirstMessage
	}
	name, hasName := strings.CutPrefix(fields[user], "n=")
	clientNonce, hasNonce := strings.CutPrefix(fields[nonce], "r=")
	escapes := strings.Count(name, "=2C") + strings.Count(name, "=3D")
	switch {
	case strings.HasPrefix(fields[binding], "p="):
		return errChannelBinding
	case fields[binding] != "n" && fields[binding] != "y":
		return errFirstMessage
	case !hasName || name == "" || strings.Count(name, "=") != escapes || !hasNonce || clientNonce == "":
		return errFirstMessage
	case fields[identity] != "" && fields[identity] != "a="+name:
		return errAuthorization
	}
	x.User = strings.ReplaceAll(strings.ReplaceAll(name, "=2C", ","), "=3D", "=")
	x.header = fields[binding] + "," + fields[identity] + ","
	x.first, x.clientNonce = message[len(x.header):], clientNonce
	return nil
}

// ReadProof reads the client's final message. A Login with the Conversation then verifies it.
func (x *Conversation) ReadProof(message string) error {
	at := strings.LastIndex(message, ",p=")
	if at < 0 || len(message) > 2*maxMessage {
		return errFinalMessage
	}
	proof, err := base64.StdEncoding.DecodeString(message[at+len(",p="):])
	fields := strings.SplitN(message[:at], ",", 3)
	if err != nil || len(proof) != len(x.credential.StoredKey) || len(fields) < 2 {
		return errFinalMessage
	}
	// librdkafka before 2.6.1 repeats its own nonce. Kafka 3 accepts that, and the proof covers ours.
	fresh := fields[1] == "r="+x.nonce || fields[1] == "r="+x.clientNonce+x.nonce
	if !fresh || fields[0] != "c="+base64.StdEncoding.EncodeToString([]byte(x.header)) {
		return errFinalMessage
	}
	x.signed, x.proof = x.first+","+x.Challenge+","+message[:at], proof
	return nil
}

// verify returns the user whose password the client has proved. The error is a *LoginError.
func (x *Conversation) verify(s *Store) (*User, error) {
	m, stored := x.mechanism, x.credential.StoredKey
	clientKey := m.sign(stored, x.signed)
	subtle.XORBytes(clientKey, clientKey, x.proof)
	proved := x.proof != nil && hmac.Equal(m.sum(clientKey), stored)
	// The password may have changed since the challenge.
	u, known := s.User(x.User)
	switch {
	case known && u.SCRAM.find(m) == nil:
		return nil, refuse(x.User, fmt.Sprintf("has no %s credential, which a password hash cannot provide; "+
			"set the password again with firemq ctl change-password", m))
	case !known || !proved || !hmac.Equal(u.SCRAM.find(m).StoredKey, stored):
		return nil, refuse(x.User, "invalid credentials")
	}
	return u, nil
}

// Signature returns the server's final message. Only a client that has logged in may get it.
func (x *Conversation) Signature() string {
	return "v=" + base64.StdEncoding.EncodeToString(x.mechanism.sign(x.credential.ServerKey, x.signed))
}
