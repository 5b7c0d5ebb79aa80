package browse

import "testing"

func FuzzSelectionInCursor(f *testing.F) {
	f.Add("ready.0.7.0")
	f.Add("ready.255.0.0.8f3a000000000001-12-0")
	f.Add("ready.0.0.0.0-0")
	f.Fuzz(func(t *testing.T, text string) {
		c, err := ParseCursor(text)
		if err != nil {
			return
		}
		if again, err := ParseCursor(c.String()); err != nil || again != c {
			t.Fatalf("%q became %q: %v", text, c, err)
		}
	})
}
