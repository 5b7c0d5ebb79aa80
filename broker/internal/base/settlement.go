package base

// Verb is the operation with which a client settles a delivery.
type Verb uint8

// Package broker continues this list after VerbReject.
const (
	VerbNone Verb = iota
	VerbAck
	VerbNack
	VerbReject
)
