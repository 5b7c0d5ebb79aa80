package scram

import (
	"crypto/sha256"
	"crypto/sha512"
	"encoding/json"
	"os"
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/must"
)

func TestVectors(t *testing.T) {
	var vectors []struct{ Mech, User, Password, Nonce, First, Challenge, Proof, Signature string }
	if err := json.Unmarshal(must.Get(os.ReadFile("../../spec/test-vectors/scram.json"))(t), &vectors); err != nil || len(vectors) == 0 {
		t.Fatal("no vectors:", err)
	}
	for _, v := range vectors {
		hash := sha256.New
		if v.Mech == "scram-sha-512" {
			hash = sha512.New
		}
		c, first := Begin(hash, v.User, v.Password, v.Nonce)
		_, proof, err := c.Respond([]byte(v.Challenge))
		if string(first) != v.First || string(proof) != v.Proof || err != nil {
			t.Errorf("%s of %s: sent %q and %q, error %v", v.Mech, v.User, first, proof, err)
		}
		if done, _, err := c.Respond([]byte(v.Signature)); !done || err != nil {
			t.Errorf("%s of %s: the signature is refused: %v", v.Mech, v.User, err)
		}
	}
}

func FuzzChallenge(f *testing.F) {
	f.Add("r=clientserver,s=c2FsdA==,i=4096")
	f.Add("r=client,s=c2FsdA==,i=4096")
	f.Fuzz(func(t *testing.T, challenge string) {
		c, _ := Begin(sha256.New, "user", "password", "client")
		done, _, err := c.Respond([]byte(challenge))
		extendsNonce := strings.HasPrefix(challenge, "r=client") && !strings.HasPrefix(challenge, "r=client,")
		if done || err == nil && !extendsNonce {
			t.Fatalf("accepted %q", challenge)
		}
	})
}
