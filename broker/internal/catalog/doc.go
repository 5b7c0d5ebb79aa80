// Package catalog has the stored form of the topology, and the parts of it that need no running
// queue: policies, parameters and users.
//
// A Snapshot has all durable definitions up to a journal position. Each later Change is one
// topology record. The broker applies both through one function; see broker/topology.go.
//
// Invariants:
//   - The JSON names in Change and in the types that it contains are a stored format, including
//     those of fields without a tag. spec/storage.md describes it.
//   - Arguments and policy definitions are stored as AMQP field tables, so they keep their types.
//   - Encoding does not modify a change or the objects that it points to.
//   - If a policy's pattern times out, no policy and no delivery limit applies to that object.
//   - A parameter's revision changes with its value or owner, and is not reused within a process.
//   - The package takes no lock of the broker. The topology lock guards Policies and Parameters.
package catalog
