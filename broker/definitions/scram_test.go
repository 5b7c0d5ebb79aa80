package definitions

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/auth"
	"github.com/firemq/firemq/internal/vfs"
)

func openForSCRAM(t testing.TB, o broker.Options) *broker.Broker {
	o.Start.VHosts = []string{"/"}
	b, _, err := broker.Open(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { b.Close() })
	return b
}

// usersDocument has count users with the same field, such as a password.
func usersDocument(count int, field, value string) []byte {
	var users []map[string]string
	for i := range count {
		users = append(users, map[string]string{"name": fmt.Sprint("u", i), "tags": "", field: value})
	}
	document, _ := json.Marshal(map[string]any{"users": users})
	return document
}

// saltOf returns nil for a user without credentials.
func saltOf(b *broker.Broker, name string) []byte {
	if u, ok := b.Users().User(name); ok && u.SCRAM != nil {
		return u.SCRAM.Credentials[0].Salt
	}
	return nil
}

func TestImportDerivesOnlyNeededCredentials(t *testing.T) {
	const many = maxUnusedDerivations + 1
	for _, test := range []struct {
		users             int
		listener, derived bool
	}{{2, false, true}, {many, false, false}, {many, true, true}} {
		b := openForSCRAM(t, broker.Options{Login: broker.LoginOptions{SCRAMListener: test.listener}})
		report, err := Import(b, usersDocument(test.users, "password", "old"), ImportOptions{Strict: true})
		salt := saltOf(b, "u1")
		noted := strings.Contains(fmt.Sprint(report.Notes), "no SCRAM credentials")
		if err != nil || (salt != nil) != test.derived || noted == test.derived {
			t.Fatalf("%+v: got the salt %x, the notes %q and %v", test, salt, report.Notes, err)
		}
		Import(b, usersDocument(test.users, "password", "old"), ImportOptions{})
		if !bytes.Equal(saltOf(b, "u1"), salt) {
			t.Errorf("%+v: an unchanged password was derived again", test)
		}
		Import(b, usersDocument(2, "password", "new"), ImportOptions{})
		if changed := saltOf(b, "u1"); changed == nil || bytes.Equal(changed, salt) {
			t.Errorf("%+v: a new password has the salt %x", test, changed)
		}
	}
}

func TestImportRefusesInvalidCredentials(t *testing.T) {
	b := openForSCRAM(t, broker.Options{})
	for value, want := range map[string]string{
		`"text"`: "firemq_scram is malformed",
		`{"credentials": [{"mechanism": "SCRAM-SHA-1"}]}`:                                       "unknown SCRAM mechanism",
		`{"credentials": [{"mechanism": "SCRAM-SHA-256", "iterations": 4096, "salt": "AAAA"}]}`: "must have 32 bytes",
	} {
		_, err := Import(b, []byte(`{"users": [{"name": "u", "tags": "", "password_hash": "", "firemq_scram": `+value+`}]}`), ImportOptions{})
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", value, err, want)
		}
	}
}

// earlierReaders is the file system of a cluster with a node of the previous release.
type earlierReaders struct{ vfs.FS }

func (earlierReaders) ReadableFormat() int { return 7 }

func TestUsersWithOnlyCredentialsWaitForTheClusterVersion(t *testing.T) {
	b := openForSCRAM(t, broker.Options{FS: earlierReaders{vfs.NewMem()}})
	credential, _ := auth.NewCredential(auth.SCRAMSHA256, auth.MinIterations, []byte("salt"), make([]byte, 32))
	current := openForSCRAM(t, broker.Options{})
	if err := current.PutCredentials("u", credential); err != nil {
		t.Fatal(err)
	}
	document, _ := json.Marshal(Export(current, "", ""))
	_, imported := Import(b, document, ImportOptions{})
	for _, err := range []error{b.PutCredentials("u", credential), imported, b.CheckUser(current.Users().Users()[0])} {
		if !strings.Contains(fmt.Sprint(err), "cluster version 5") || saltOf(b, "u") != nil {
			t.Errorf("got %v and the salt %x", err, saltOf(b, "u"))
		}
	}
}

func BenchmarkImportUsers(b *testing.B) {
	for _, test := range []struct {
		name, field, value string
		listener           bool
	}{
		{"hashes", "password_hash", auth.HashPassword("secret"), true},
		{"passwords", "password", "secret", false},
		{"passwords-with-kafka", "password", "secret", true},
	} {
		document := usersDocument(10_000, test.field, test.value)
		b.Run(test.name, func(b *testing.B) {
			for b.Loop() {
				target := openForSCRAM(b, broker.Options{Login: broker.LoginOptions{SCRAMListener: test.listener}})
				if _, err := Import(target, document, ImportOptions{}); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
