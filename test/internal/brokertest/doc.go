// Package brokertest is the harness of all tests that start a broker.
//
//   - Start runs the firemq binary as a user does. Options.Listeners turns on further listeners,
//     Broker.Addr returns their addresses, and Broker.Start restarts the broker on the same data.
//   - Broker.API calls the management API.
//   - StartCluster runs three nodes. ClusterSettings and AwaitLeader serve nodes in the test's process.
//   - StartRabbitMQ and StartKafka run the oracles. Spawn runs any other program.
//   - Isolate gives a test that runs as root its own network and mounts. NewHosts and NewDisk then
//     provide machines whose network and disks can fail.
//   - FreeAddress is only for programs that cannot listen on port 0.
//
// Every process is stopped when its test ends, and the kernel kills it when the test process dies.
// A panic in a broker's log fails the test. Package internal/must handles unexpected errors,
// and package internal/testca issues certificates.
package brokertest
