// Package base has the types that the broker and all of its components share: errors that clients
// see, and the description of a connection. Package broker exports them under their released names.
//
// Invariants:
//   - The package has no state and imports no other part of the broker.
//   - An Error's Text is safe to send to the client. Its Cause is only for the log.
//   - Callers classify an Error by its fields and methods, never by its text.
//   - Object names in error texts match RabbitMQ's, because clients parse them.
package base
