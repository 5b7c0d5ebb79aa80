package policy

import (
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/private"
)

// This file has the operations that only other packages of FireMQ may use; see package private.

type has[T any, V private.View[T]] = private.Has[T, V]

type policyView struct{ It *Policy }

var _ has[Policy, policyView] = Policy{}.has

func (v policyView) CheckValues() error                { return v.It.checkValues() }
func (v policyView) SetsEarlyDelivery() bool           { return v.It.setsEarlyDelivery() }
func (v policyView) WhyUnapplied(f table.Field) string { return v.It.whyUnapplied(f) }

type settingsView struct{ It *Settings }

var _ has[Settings, settingsView] = Settings{}.has

func (v settingsView) DeliverEarly() *bool   { return v.It.deliverEarly }
func (v settingsView) RequireGroupKey() bool { return v.It.requireGroupKey }

type compatibilityView struct{ It *Compatibility }

var _ has[Compatibility, compatibilityView] = Compatibility{}.has

func (v compatibilityView) SetIgnoreWorkQueueArguments(on bool) { v.It.ignoreWorkQueueArguments = on }
func (v compatibilityView) Declared(parsed *Settings) *Settings { return v.It.declared(parsed) }
