// Package access authenticates clients and checks their permissions.
//
// The broker has one Authenticator, which turns credentials into a User. Each connection has one
// Rights, which takes that user's permissions from the user store, a token's scopes or an external
// backend. Package auth has the store and the backends' interfaces. Kafka's ACLs apply on top of all three.
//
// Invariants:
//   - The package takes no lock of the broker. A check may wait for a backend, so its caller must
//     hold none.
//   - A refused login tells the client no reason. The reason is in the error's Cause.
//   - A backend that fails denies the operation, but cancels no running consumer.
//   - A connection caches only a backend's grants, within a size limit and the PermissionTTL.
//   - Rights.Version changes whenever a permission may have changed, so callers can cache results.
//   - A repeated check that passes allocates nothing.
//   - A connection keeps its user name when it renews its credentials.
package access
