package compat

// Changes are in the order of the manual's tables.
var Changes = []Change{
	{
		First: "0.4.0", Last: "0.4.0", Flag: "guard-closing", Earlier: "true",
		Affects:     "Scripts that rely on the refusal of a close that drops messages",
		Effect:      "The broker [closes the connection](previews.md#closing-a-connection) and reports the drops, as in earlier releases and in RabbitMQ.",
		Alternative: "Add `--allow-drops=false` or `--max-lost`.",
	},

	{
		Last: "0.3.0", Flag: "oversized-messages", Earlier: "keep",
		Affects: "Queues that retain [oversized messages](messages.md#messages-that-are-too-large-for-a-consumer), " +
			"as `firemq ctl diagnose` reports",
		Effect:      "**The broker drops those that exceed their TTL or the queue's length limits,** also at its first start.",
		Alternative: "Give the queue a dead-letter target before the upgrade.",
	},
	{
		Last: "0.3.0", Flag: "ignore-work-queue-arguments", Earlier: "true",
		Affects: "The queue arguments `x-delivery-rate`, `x-delivery-burst`, `x-max-unacked`, `x-group-by` or `x-group-concurrency`",
		Effect: "They had no effect, and now [limit deliveries](work-queues.md). A new queue with an invalid value or combination is refused " +
			"with 406, which also stops a start with `--import`. A new queue with groups refuses consumers without acknowledgements. " +
			"During a rolling upgrade, a new durable queue with any of them is refused.",
		Alternative: "Rename the arguments.",
	},
	{
		Last: "0.3.0", Flag: "trash-keep", Earlier: "inherit",
		Affects: "A new data directory or cluster",
		Effect:  "The trash is on. Removed messages stay readable and take disk space for a day, and 0.3.0 cannot open the data.",
	},
	{
		Last: "0.3.0", Flag: "commit-backlog", Earlier: "0",
		Affects: "Publishers that saturate the disk",
		Effect:  "They enter the state `flow` before 8 MiB wait for fsync, so that other clients get their confirms sooner.",
	},
	{
		Last: "0.3.0", Flag: "transfer-guard", Earlier: "limits",
		Affects: "A move, copy or replay that must stop at its destination's limit",
		Effect: "It [continues](messages.md#copy-move-delete-replay) if the displaced messages reach a dead-letter queue. " +
			"It also continues at a stream's size limit, which then removes the oldest messages.",
	},
	{
		Last: "0.3.0", Flag: "guard-only-transfers", Earlier: "true",
		Affects:     "Scripts that import messages with `pub --json`",
		Effect:      "They [fail](cli.md#export-and-import-messages) if a queue would drop messages.",
		Alternative: "Add `--allow-drops`.",
	},
	{
		Last: "0.3.0", Flag: "transient-exchanges", Earlier: "true",
		Affects: "Applications that rely on a restart to delete non-durable exchanges, or that create many",
		Effect: "The exchanges [stay](exchanges.md#durability), and creating one waits for an fsync. " +
			"An auto-delete exchange that a restart leaves without bindings is deleted.",
		Alternative: "Declare them as auto-delete.",
	},
	{
		Last: "0.3.0", Flag: "cluster-count-disconnects", Earlier: "true",
		Affects: "`x-delivery-count` or a delivery limit to detect failovers",
		Effect:  "The failure of a cluster's node [usually does not count](queues.md#delivery-limit).",
	},
	{
		Last: "0.3.0", Flag: "legacy-deduplication", Earlier: "true",
		Affects: "Deduplicating queues with `--extensions=false`, or an imported policy with `x-message-deduplication`",
		Effect: "They [follow RabbitMQ's plugin](queues.md#rabbitmqs-deduplication-plugin): the cache arguments are ignored, " +
			"and the policy key takes effect.",
	},
	{
		Last: "0.3.0", Flag: "no-bulk-user-events", Earlier: "true",
		Affects: "A consumer of user or permission events",
		Effect:  "Imports and bulk deletions raise them too.",
	},
	{
		Last: "0.3.0", Flag: "bucket-retry-time", Earlier: "1s",
		Affects: "A script that expects a failed `firemq restore URL` to end quickly",
		Effect:  "It [retries](continuous-backup.md#interruptions) for five minutes.",
	},

	{
		Last: "0.3.0", Flag: "bucket-ownership", Earlier: "lenient",
		Affects: "Scripts that take over a bucket, drills with keys that can write, or copies of a broker on its prefix",
		Effect: "A [take-over](continuous-backup.md#take-over) can wait and refuse. An older copy writes points too, and a drill with " +
			"offloaded streams causes a conflict. An outdated or emptied bucket is refused. `firemq restore` needs the setting too.",
		Exclusion: "A copy could delete the offloaded messages of a running broker.",
	},
	{
		Last: "0.3.0", Flag: "bucket-offload-check", Earlier: "size",
		Affects:   "Tiered storage in a store that charges for downloads",
		Effect:    "Each segment is [downloaded once](tiered-storage.md#cost-in-requests) before it leaves the disk.",
		Exclusion: "A damaged object could become the only copy.",
	},
	{
		Last: "0.3.0", Flag: "auth-fire-scram", Earlier: "all",
		Affects:     "An SDK with a password from Kafka's tools",
		Effect:      "The password is valid [only for Kafka](security.md#scram).",
		Alternative: "Set it with `firemq ctl change-password`.",
		Exclusion:   "Those passwords would log in over the FireMQ protocol.",
	},
	{
		Last: "0.3.0", Flag: "auth-fire-scram", Earlier: "ordinary",
		Affects:   "An SDK with SCRAM, on a broker with a Kafka listener and without `PLAIN` in `auth.mechanisms`",
		Effect:    "Passwords are valid only for Kafka.",
		Exclusion: "Passwords would log in over the FireMQ protocol.",
	},
	{
		Last: "0.3.0", Flag: "kafka-acl-requests", Earlier: "on",
		Affects:   "Kafka's tools for the first ACL, on data from before 0.3.0 or that 0.3.0 created without a Kafka listener",
		Effect:    "They get `SECURITY_DISABLED` until you [enable ACL requests](kafka-acls.md#enable-acl-requests).",
		Exclusion: "MirrorMaker could copy Allows without their Denies.",
	},
}
