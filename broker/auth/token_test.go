package auth

import (
	"context"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf8"
)

func FuzzScope(f *testing.F) {
	for _, name := range []string{"orders", "a.b", "*", "a|b", "a/b", "%", `\E(`, "read:*/*/*"} {
		f.Add(name)
	}
	f.Fuzz(func(t *testing.T, name string) {
		NewStore().AccessOf(TokenUser("u", []string{name}, time.Time{}), "/")
		if name == "" || len(name) > 255 || !utf8.ValidString(name) {
			return
		}
		a, ok := NewStore().AccessOf(TokenUser("u", []string{"read:%2F/" + url.PathEscape(name)}, time.Time{}), "/")
		if !ok || !a.Allowed(Read, name) || a.Allowed(Write, name) || a.Allowed(Read, name+"\n") || a.Allowed(Read, "x"+name) {
			t.Fatalf("the scope for %q does not grant exactly that name", name)
		}
	})
}

func TestScopesWithKeysDecideAlone(t *testing.T) {
	for scopes, want := range map[string]string{
		"write:*/amq.*":                           "eu.a us.a",
		"write:*/amq.* write:*/amq.topic/eu.*":    "eu.a",
		"write:*/amq.topic/eu.* write:*/*":        "eu.a",
		"write:*/*/eu.* write:*/amq.topic/us.*":   "eu.a us.a",
		"write:*/* read:*/amq.topic/eu.*":         "eu.a us.a",
		"write:*/* write:*/other/eu.*":            "eu.a us.a",
		"write:*/* write:other/amq.topic/eu.*":    "eu.a us.a",
		"write:*/* write:*/amq.topic/eu/*":        "",
		"write:*/* write:*/amq.topic/%zz":         "",
		"write:*/other read:*/amq.topic":          "",
		"write:*/* write:*/amq.topic/{missing}.*": "",
	} {
		a, _ := NewStore().AccessOf(TokenUser("u", strings.Fields(scopes), time.Time{}), "/")
		keys := slices.DeleteFunc([]string{"eu.a", "us.a"}, func(key string) bool {
			return !a.Permits(Operation{Resource: Topic, Right: Write, Name: "amq.topic", Key: key})
		})
		if got := strings.Join(keys, " "); got != want {
			t.Errorf("%s allows %q, want %q", scopes, got, want)
		}
	}
}

// taggingBackend accepts every login with the tag "backend".
type taggingBackend struct{}

func (b taggingBackend) Login(context.Context, Login) (Account, error) {
	return Account{Tags: []string{"backend"}, Authorizer: b}, nil
}

func (taggingBackend) Allows(context.Context, Request) (bool, error) { return true, nil }

func TestEveryLinkKeepsTheExpiry(t *testing.T) {
	first := TokenUser("app", []string{"tag:first"}, time.Unix(1, 0))
	next := TokenUser("app", []string{"tag:next"}, time.Unix(2, 0))
	store := NewStore()
	store.AddUser("app", "", "stored")
	token, stored, backend := Source{Name: OAuth2}, Source{Name: Internal}, Source{"http", taggingBackend{}}
	for link, tags := range map[Link]string{
		{token, token}: "next", {token, stored}: "next stored", {token, backend}: "backend next", {backend, token}: "backend",
	} {
		c := Chain{Links: []Link{link}, Store: store, VerifyToken: func(string) (*User, error) { return first, nil }}
		u, refusal := c.Login(t.Context(), Login{User: "app", Password: "ey.a.b"}, false)
		if refusal != nil || !u.HasExpiry() || u.Expires() != first.Expires() {
			t.Fatalf("%v: %+v, %v", link, u, refusal)
		}
		r := u.Renewed(next)
		sameSource := r.FromStore() == u.FromStore() && r.FromBackend() == u.FromBackend()
		if !sameSource || r.Expires() != next.Expires() || strings.Join(r.Tags, " ") != tags {
			t.Errorf("%v after a renewal: %+v", link, r)
		}
	}
}
