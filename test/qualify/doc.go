// Package qualify is the campaign that qualifies a release; see "make campaign NAME=qualify".
//
// A cluster of three nodes and a downstream broker run on separate hosts and disks. The cluster has a
// continuous backup in a simulated bucket (bucket_test.go), and offloads its streams. A further broker has
// a stream that is larger than its disk (tiered_test.go). The campaign repeats this cycle:
//
//  1. It declares queues, streams and links, and starts clients of every protocol (workload_test.go).
//  2. It injects every fault once, in an order that follows from the seed (faults_test.go).
//  3. It stops the publishers, and reads everything that the brokers have stored.
//  4. It deletes all objects, and checks that the brokers' resources are released (levels_test.go).
//
// With MODE=crowded, one node and three take turns on small disks and with little memory
// (crowded_test.go). Several vhosts (tenants_test.go) run random pipelines (lanes_test.go), while an
// operator (operator_test.go), faults and another program that fills the disks take random steps
// (steps_test.go).
//
// Clients report every confirm and delivery to one ledger (ledger_test.go). The seed fixes the faults
// and their durations, but not the timing of the processes, so a failure may need several replays.
package qualify
