package server

import (
	"fmt"
	"strings"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/private"
	"github.com/firemq/firemq/server/internal/compat"
)

var compatibilitySettings = []Setting{
	{
		Flag: "compatibility", Section: "compat", Key: "level", Default: compat.Latest, Arg: "release", kind: text,
		Help: "FireMQ release whose behaviour the unset settings restore: " + strings.Join(compat.Levels, ", ") + " or " + compat.Latest,
		apply: func(_ *Config, level string) error {
			_, err := compat.Restored(level) // applyLevel has used it
			return err
		},
	},
}

// applyLevel gives the settings that no other source has set the values of the compatibility level.
func (c *Config) applyLevel() {
	level := c.values[c.at("compatibility")].text
	changes, _ := compat.Restored(level) // the setting reports the error
	var hidden []string
	for _, change := range changes {
		i := c.at(change.Flag)
		switch v := &c.values[i]; {
		case v.source == byDefault:
			*v = given{text: change.Earlier, source: byLevel, name: "compatibility level " + level}
		case v.source == byFile && v.text == table[i].Default:
			hidden = append(hidden, table[i].Name())
		}
	}
	// firemq init writes every default, so the operator may never have chosen these values.
	if len(hidden) > 0 {
		c.Warnings = append(c.Warnings, fmt.Sprintf("%s: the default values of %s override compatibility level %s; delete them to apply the level",
			c.File, strings.Join(hidden, ", "), level))
	}
}

// warnOfClosingGuard reports a guard that the operator has asked for, and that another setting turns off.
func (c *Config) warnOfClosingGuard() {
	i := c.at("guard-closing")
	if !*private.Of(&c.Options.Rules).GuardClosing() || c.values[i].source == byLevel {
		return
	}
	for _, other := range []struct {
		flag     string
		disables bool
	}{
		{"transfer-guard", c.Options.TransferGuard == broker.GuardOff},
		{"guard-only-transfers", c.Options.GuardOnlyTransfers},
	} {
		if other.disables {
			c.Warnings = append(c.Warnings, fmt.Sprintf("%s has no effect because of %s; change that setting too", c.place(i), c.place(c.at(other.flag))))
		}
	}
}
