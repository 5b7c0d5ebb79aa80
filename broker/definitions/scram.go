package definitions

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"runtime"
	"sync"

	"github.com/firemq/firemq/broker/auth"
	"github.com/firemq/firemq/internal/jsonobject"
	"github.com/firemq/firemq/mgmt/api"
)

// userWithSCRAM is UserOf for the data directory and exports, from which a user must be restorable.
func userWithSCRAM(u *auth.User) api.User {
	out, encode := UserOf(u), base64.StdEncoding.EncodeToString
	if s := u.SCRAM; s != nil {
		out.SCRAM = &api.SCRAM{HashID: s.HashID, Only: s.Only}
		for _, c := range s.Credentials {
			out.SCRAM.Credentials = append(out.SCRAM.Credentials, api.SCRAMCredential{
				Mechanism: string(c.Mechanism), Iterations: c.Iterations,
				Salt: encode(c.Salt), StoredKey: encode(c.StoredKey), ServerKey: encode(c.ServerKey),
			})
		}
	}
	return out
}

func scramOf(s *api.SCRAM) *auth.SCRAM {
	if s == nil {
		return nil
	}
	decode := func(text string) []byte {
		b, err := base64.StdEncoding.DecodeString(text)
		if err != nil {
			return nil // which auth.User.Validate refuses
		}
		return b
	}
	return &auth.SCRAM{HashID: s.HashID, Only: s.Only, Credentials: convert(s.Credentials, func(c api.SCRAMCredential) auth.Credential {
		return auth.Credential{
			Mechanism: auth.Mechanism(c.Mechanism), Iterations: c.Iterations,
			Salt: decode(c.Salt), StoredKey: decode(c.StoredKey), ServerKey: decode(c.ServerKey),
		}
	})}
}

// parseSCRAM reads the credentials of a user's definition, which may have none.
func parseSCRAM(user jsonobject.Object) (*auth.SCRAM, error) {
	const key = "firemq_scram"
	if user[key] == nil {
		return nil, nil
	}
	var s api.SCRAM
	if json.Unmarshal(jsonobject.Encode(user[key]), &s) != nil {
		return nil, jsonobject.Invalidf("%s is malformed; copy it unchanged from an export, or remove it", key)
	}
	return scramOf(&s), nil
}

// maxUnusedDerivations bounds the time that an import spends on credentials that no listener needs
// yet. Each takes a few milliseconds.
const maxUnusedDerivations = 100

// planSCRAM leaves in m.passwords those from which credentials have to be derived.
func (m *importer) planSCRAM() {
	for i, password := range m.passwords {
		if m.b.Users().ReuseSCRAM(&m.newUsers[i], password) {
			delete(m.passwords, i)
		}
	}
	if len(m.passwords) > maxUnusedDerivations && !m.b.ServesSCRAM() {
		m.notes = append(m.notes, fmt.Sprintf("%d users get no SCRAM credentials, because no Kafka listener is enabled; "+
			"if clients use SCRAM, enable one and import the file again, or import at most %d users at a time", len(m.passwords), maxUnusedDerivations))
		clear(m.passwords)
	}
}

// deriveSCRAM leaves half of the cores to the broker's clients.
func (m *importer) deriveSCRAM() {
	var workers sync.WaitGroup
	users := make(chan int)
	for range min(len(m.passwords), max(runtime.GOMAXPROCS(0)/2, 1)) {
		workers.Go(func() {
			for i := range users {
				m.newUsers[i].DeriveSCRAM(m.passwords[i])
			}
		})
	}
	for i := range m.passwords {
		users <- i
	}
	close(users)
	workers.Wait()
}
