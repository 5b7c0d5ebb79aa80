//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
)

// growthFactor is the large size of a fixture divided by its usual size.
const growthFactor = 10

// fixture is a broker with many objects of one kind. Its operations share one process and run in
// order, so those that delete the objects come last.
type fixture struct {
	name       string
	objects    string // in the published table
	size       int    // the usual number of objects
	suffix     string // of the broker's name
	setUp      step
	operations []operation
}

// operation is one measured request, or the idle state.
type operation struct {
	name, title string
	measure     func(t *trial) (cost, error)
}

// step is a part of a set-up or of an operation.
type step func(t *trial) error

var fixtures = []fixture{
	{"retained", "retained messages", 100_000, "", retainMessages, []operation{
		{"retained-page", "One page of the API", request(listRetained)},
		{"retained-no-match", "Subscribe to 20 filters without a match", request(subscribeWithoutMatch)},
		{"retained-all", "Subscribe to `#`", request(subscribeToAll)},
	}},
	{"subscriptions", "MQTT subscriptions", 10_000, "", nothing, []operation{
		{"end-session", "End their session", change(subscribeToMany, endSession, bindingsAre(0))},
	}},
	{"exclusive", "exclusive queues", 10_000, "", nothing, []operation{
		{"close-connection", "Close their connection", change(declareExclusive, closeConnection, queuesAre(0))},
	}},
	// A channel has at most 65,536 consumers.
	{"auto-delete", "auto-delete queues", 6500, "", nothing, []operation{
		{"close-channel", "Close their consumers' channel", change(declareAutoDelete, closeChannel, queuesAre(0))},
	}},
	{"bindings", "bindings of one queue", 10_000, "", nothing, []operation{
		{"delete-queue", "Delete the queue", change(bindOneQueue, deleteQueue, bindingsAre(0))},
	}},
	{"queues", "durable queues", 10_000, "", declareDurable, []operation{
		{"idle-queues", "Idle, per second", idle(2*idlePeriod, queuesAreSaved)},
		{"queue-page", "One page of the API", request(listQueues)},
		{"scrape-queues", "Scrape", request(scrapeQueues)},
		{"policy", "Add a policy that matches none", change(nothing, addPolicy, policiesExist)},
		{"delete-exchange", "Delete an exchange that is bound to each", change(bindEachQueue, deleteExchange, bindingsAre(0))},
		{"delete-vhost", "Delete their vhost", change(declareDurable, deleteVhost, queuesAre(0))},
	}},
	// With 20,000 open files, the broker accepts slightly fewer than 18,900 clients.
	{"connections", "connections", 1880, "", openConnections, []operation{
		{"idle-connections", "Idle with heartbeats, per second", idle(heartbeatPeriod, connectionsAre(1))},
		{"connection-page", "One page of the API", request(listConnections)},
		{"scrape-connections", "Scrape", request(scrapeConnections)},
		{"delete-user", "Delete their user", change(openConnections, deleteUser, connectionsAre(0))},
	}},
	{"partitions", "Kafka partitions", 100, "", createPartitions, []operation{
		{"idle-partitions", "Idle, per second", idle(idlePeriod, partitionsExist)},
		{"kafka-fetch", "100 single records to a consumer of all", fetchRecords},
		{"kafka-metadata", "Declare a queue, then Metadata on 500 connections", change(connectProducers, requestMetadata, nothing)},
		{"kafka-produce", "Declare a queue, then Produce on 500 connections", change(connectProducers, produceOnEach, nothing)},
	}},
	{"groups", "Kafka groups and as many partitions", 100, "", commitOffsets, []operation{
		{"scrape-groups", "Scrape", request(scrapeGroups)},
		{"group-list", "The API's whole list", request(listGroups)},
	}},
	{"failover", "durable queues on three nodes", 10_000, "-cluster", declareReplicated, []operation{
		{"kill-leader", "Kill the leader", failover},
	}},
	// A former leader starts a broker in memory that it already has, so each change gets new nodes.
	{"handover", "durable queues on three nodes", 10_000, "-cluster", declareReplicated, []operation{
		{"transfer-leader", "Transfer leadership", handover},
	}},
}

// growthFlags lift the default limit that a million retained messages exceed.
var growthFlags = []string{"--mqtt-max-retained", "1GiB"}

// findFixtures returns the fixtures with these names, and the fixtures of the operations with these
// names, reduced to those operations. The default is all.
func findFixtures(names []string) (found []fixture, err error) {
	unknown := slices.Clone(names)
	for _, f := range fixtures {
		all := f.operations
		f.operations = nil
		for _, o := range all {
			selects := func(name string) bool { return name == f.name || name == o.name }
			if len(names) == 0 || slices.ContainsFunc(names, selects) {
				f.operations = append(f.operations, o)
			}
			unknown = slices.DeleteFunc(unknown, selects)
		}
		if f.operations != nil {
			found = append(found, f)
		}
	}
	if len(unknown) > 0 {
		return nil, fmt.Errorf("unknown growth case %q; -help lists the cases", unknown[0])
	}
	return found, nil
}

func describeFixtures() string {
	var text strings.Builder
	text.WriteString("Growth fixtures and their cases:\n")
	for _, f := range fixtures {
		for _, o := range f.operations {
			fmt.Fprintf(&text, "  %-13s %-22s %s %s: %s\n", f.name, o.name, grouped(f.size), f.objects, o.title)
		}
	}
	return text.String()
}

// measureGrowth prints the results of each fixture when it has them. A fixture that fails does not
// keep the others from running.
func (s *settings) measureGrowth(ctx context.Context, names []string) (all growthResults, err error) {
	selected, err := findFixtures(names)
	if err != nil {
		return nil, err
	}
	for name, command := range s.builds {
		s.builds[name] = append(command, growthFlags...)
	}
	if err := pinSelf(s.clientCores); err != nil {
		return nil, err
	}
	fmt.Fprintln(s.out, growthHeading)
	var errs []error
	for _, f := range selected {
		usual := s.scaledCount(f.size)
		for _, size := range []int{usual, growthFactor * usual} {
			for _, name := range s.brokers {
				samples, err := s.runFixture(ctx, f, name, size)
				if ctx.Err() != nil {
					return nil, ctx.Err()
				}
				if err != nil {
					errs = append(errs, fmt.Errorf("%d %s on %s: %w", size, f.objects, name, err))
				}
				all = append(all, samples...)
			}
		}
		for _, o := range f.operations {
			fmt.Fprint(s.out, all.summarize(o.name, s.brokers))
		}
	}
	return all, errors.Join(errs...)
}

func (s *settings) scaledCount(n int) int { return max(1, int(math.Round(float64(n)*s.scale))) }

// runFixture measures the operations of a fixture on a new broker.
func (s *settings) runFixture(ctx context.Context, f fixture, name string, size int) (samples growthResults, err error) {
	if !s.isFireMQ(name) {
		return nil, errors.New("growth cases need a build of FireMQ: add -build, or set BASE to a commit for base")
	}
	b, err := s.start(ctx, name+f.suffix)
	if err != nil {
		return nil, err
	}
	defer b.stop()
	t := newTrial(ctx, s, b, size)
	defer t.close()
	if err := f.setUp(t); err != nil {
		return nil, fmt.Errorf("set up: %w", err)
	}
	floor, err := t.noiseFloor()
	if err != nil {
		return nil, err
	}
	for _, o := range f.operations {
		c, err := o.measure(t)
		if err != nil {
			return samples, fmt.Errorf("%s: %w", o.name, err)
		}
		c.floor = floor
		samples = append(samples, growthSample{o.name, name, size, c})
	}
	return samples, nil
}
