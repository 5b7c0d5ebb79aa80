package rabbitmqctl

import (
	"strings"
	"testing"
)

func FuzzUnescapeErlang(f *testing.F) {
	f.Add(`a\"\777\x{\^A\`)
	quote := strings.NewReplacer(`\`, `\\`, `"`, `\"`)
	f.Fuzz(func(t *testing.T, text string) {
		if got := unescapeErlang(quote.Replace(text)); got != text || len(unescapeErlang(text)) > len(text) {
			t.Fatalf("%q becomes %q", text, got)
		}
	})
}
