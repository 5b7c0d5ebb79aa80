// Package points keeps restore points of a data directory in a bucket, and restores them.
// spec/bucket.md specifies the objects and gives the reasons for the rules.
//
// A point lists files, and each file is a list of extents: ranges of data objects. A base lists all
// files. The later points of its chain list only the changes.
//
// # Where to start
//
//	writer.go                 the schedule and the status
//	session.go, adopt.go      a writer's first contact with the bucket, and the steps of one point
//	upload.go, uploaded.go    new bytes become objects, and the writer remembers their extents
//	ownership.go, contest.go  which traces belong to this data directory, and the response to others
//	rightbucket.go            the refusal of an outdated or unmounted bucket
//	takeover.go, atrisk.go    the checks before a change of the owner
//	cleanup.go, merge.go      the hourly removal of old points, and the merging of small extents
//	objects.go, losses.go     the listing of the data objects, and those that it lacks
//	offload.go, index.go      a round of offloading, and the offloaded segments of a point
//	history.go, restore.go    choosing a point and downloading it
//
// # Invariants
//
//   - No key is written twice with different bytes, and a point is written after all its objects.
//   - A point restores as a crash at one moment would have left the directory.
//   - A broker that depends on the prefix leaves a trace there: a point, or a guest's marker.
//   - The data directory records a trace before it is uploaded. A listed trace without such a record
//     is foreign, and nothing is deleted while one exists.
//   - A point needs only objects that its base needs, or that its writer has created since the base.
//   - No wall clock decides about a deletion, and the newest point never expires.
//   - The broker never waits for this package. Pins have a time limit, and a point that loses a file
//     is abandoned. The next attempt uses the objects that were uploaded.
package points
