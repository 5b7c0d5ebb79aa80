package duration

import (
	"testing"
	"time"
)

func TestParse(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"7d": 168 * time.Hour, "7D": 168 * time.Hour, "1.5d": 36 * time.Hour, "1d12h30m": 36*time.Hour + 30*time.Minute,
		"0d": 0, "90s": 90 * time.Second, "-1s": -time.Second, "0": 0,
	} {
		if got, err := Parse(text); got != want || err != nil {
			t.Errorf("%s: got %v, %v, want %v", text, got, err, want)
		}
	}
	for _, text := range []string{"", "d", "7", "7days", "1d2", "1d-1h", "-1d", "1h1d", "1d1d", "1.2.3d", "106752d", "106751d24h"} {
		if got, err := Parse(text); err == nil {
			t.Errorf("%q was accepted as %v", text, got)
		}
	}
}

func FuzzParse(f *testing.F) {
	for _, text := range []string{"7d", "1.5d12h", "-90s", "106751d23h"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		got, err := Parse(text)
		standard, standardErr := time.ParseDuration(text)
		switch {
		case standardErr == nil && (err != nil || got != standard):
			t.Errorf("%q: got %v, %v, want %v", text, got, err, standard)
		case standardErr != nil && got < 0:
			t.Errorf("%q overflows to %v", text, got)
		}
	})
}
