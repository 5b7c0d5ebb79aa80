// Package harness launches FireMQ, RabbitMQ and Kafka for the tests and the benchmarks. Package procstat
// measures the processes.
//
// Each broker has a type that writes its configuration and returns its command line. The caller chooses
// the addresses, may put a prefix such as taskset before the command, and runs it as a Process. No process
// outlives the program that has started it.
package harness
