package auth

import (
	"net/url"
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
