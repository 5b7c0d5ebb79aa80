package server

import (
	"maps"
	"regexp"
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/server/internal/compat"
)

func init() {
	maps.Copy(samples, map[string]sampleSet{
		"compatibility": {good: []sample{{"0.3.0", ""}, {"0.4.0", ""}}, bad: []sample{{"0.2.0", "upgrading-older.md"}, {"4.3", "0.3.0, 0.4.0 or latest"}}},
	})
}

// changedSettings returns the values that differ from the defaults, by flag.
func changedSettings(c *Config) map[string]string {
	changed := map[string]string{}
	for i := range table {
		if text := c.values[i].text; text != table[i].Default && table[i].Flag != "compatibility" {
			changed[table[i].Flag] = text
		}
	}
	return changed
}

// The values are spelt out, because a released level must keep its meaning. None of them may widen
// access or endanger stored data.
func TestLevelsChangeOnlyTheseSettings(t *testing.T) {
	for level, want := range map[string]map[string]string{
		"latest": {},
		"0.4.0":  {"guard-closing": "true"},
		"0.3.0": {
			"oversized-messages": "keep", "ignore-work-queue-arguments": "true", "trash-keep": "inherit", "commit-backlog": "0",
			"transfer-guard": "limits", "guard-only-transfers": "true", "transient-exchanges": "true", "bucket-retry-time": "1s",
			"cluster-count-disconnects": "true", "legacy-deduplication": "true", "no-bulk-user-events": "true",
		},
	} {
		c := must.Get(Resolve(Sources{Env: environment("FIREMQ_COMPATIBILITY", level)}))(t)
		if got := changedSettings(c); !maps.Equal(got, want) || len(c.Warnings) > 0 {
			t.Errorf("level %s: got %v and the warnings %q, want %v", level, got, c.Warnings, want)
		}
	}
}

func TestEveryChangeHasAValidSetting(t *testing.T) {
	for _, change := range compat.Changes {
		c := must.Get(Resolve(Sources{}))(t)
		s := &table[c.at(change.Flag)]
		if err := s.apply(c, change.Earlier); err != nil || change.Earlier == s.Default {
			t.Errorf("--%s %s is invalid or the default: %v", change.Flag, change.Earlier, err)
		}
	}
}

func TestSingleSettingsOverrideTheLevel(t *testing.T) {
	c := must.Get(Resolve(Sources{
		Flags: map[string]string{"compatibility": "0.3.0", "transient-exchanges": "false"},
		Env:   environment("FIREMQ_TRANSFER_GUARD", "losses"),
		File:  settingsFile(t, "[trash]", `keep = "1h"`),
	}))(t)
	for _, line := range []string{
		`transient_exchanges = false +# --transient-exchanges`, `transfer_guard = "losses" +# FIREMQ_TRANSFER_GUARD`,
		`keep = "1h" +# .*settings.toml:2`, `legacy_deduplication = true +# compatibility level 0.3.0`,
	} {
		if !regexp.MustCompile(`(?m)^` + line + `$`).MatchString(c.Text()) {
			t.Errorf("config show lacks %s", line)
		}
	}
	if c.Options.Rules.TransientExchanges || !c.Options.Rules.LegacyDeduplication || len(c.Warnings) > 0 {
		t.Errorf("got the rules %+v and the warnings %q", c.Options.Rules, c.Warnings)
	}
}

func TestSettingsThatCancelEachOtherGetAWarning(t *testing.T) {
	for _, c := range []struct {
		from Sources
		want string
	}{
		{Sources{Flags: map[string]string{"compatibility": "0.4.0"}, File: settingsFile(t, DefaultText())}, "compat.guard_closing override"},
		{Sources{Flags: map[string]string{"compatibility": "0.3.0", "guard-closing": "true"}}, "compat.guard_only_transfers"},
		{Sources{Flags: map[string]string{"transfer-guard": "off", "guard-closing": "true"}}, "because of --transfer-guard"},
	} {
		warnings := strings.Join(must.Get(Resolve(c.from))(t).Warnings, "\n")
		if !strings.Contains(warnings, c.want) {
			t.Errorf("%v: got the warnings %q, want %q", c.from.Flags, warnings, c.want)
		}
	}
}
