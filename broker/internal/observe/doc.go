// Package observe reports the broker's activity as trace spans, firehose copies and events. It
// receives plain values that describe a message, and leaves routing and enqueuing to the broker.
//
// A message's traceparent header (W3C Trace Context) names its trace and says whether that is
// sampled. Each span is a child of the span on its left:
//
//	header -> publish -> enqueue, one per queue -> deliver -> settle
//	                                           '-> dead-letter -> enqueue in the next queue -> ...
//
// Invariants:
//   - Queues store nothing about spans. The ID of an enqueue span is a hash of the trace and the
//     entry, so a delivery finds its parent even after a restart.
//   - A message gets a new header only when it starts a trace, and before any queue has it.
//   - A message that is not sampled allocates nothing.
//   - Recording a span or raising an event never blocks, so the caller may hold any lock.
//   - Unsettled deliveries and pending events are bounded. The excess is dropped and counted.
//   - A dead letter of a firehose copy is not copied again, so the firehose cannot feed itself.
package observe
