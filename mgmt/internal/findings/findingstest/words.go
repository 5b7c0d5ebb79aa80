// Package findingstest has the expected text of every finding, for the tests of findings and mgmt.
package findingstest

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/shell"
	"github.com/firemq/firemq/mgmt/api"
)

// words are how a finding is told: expressions of the whole summary and cause, and the action.
type words struct{ severity, kind, summary, cause, action string }

const (
	size     = `[\d.]+ [GM]iB`
	blocked  = `Publishing resumes when the alarm clears; (1 connection is|\d+ connections are) blocked now\.`
	waits    = `(1 message is waiting|\d+ messages are waiting), the oldest for (1 second|\d+ (seconds|minutes|hours|days))\.`
	makeRoom = `Free or add disk space. Run "firemq ctl usage" to see what the broker stores.`
	unbound  = "Bind a queue to the exchange, or declare the queue that the routing key names."
	holder   = "Check the client, and list its messages with \"firemq ctl unacked NAME\". Closing its connection with \"firemq ctl close-connection CONNECTION\" requeues them."
	slowDisk = "Check the journal and disk metrics. Use a faster disk, or publish fewer, larger messages."

	mostConnections  = ` Vhost 'a' has the most connections, 8\. User 'etl' has 7 connections in the vhost\.`
	limitConnections = ` To protect other vhosts, run "firemq ctl set-vhost-limit --vhost a max-connections NUMBER".`

	freeInodes = "Delete files of other programs, delete streams or shorten their retention, and give new streams larger segments."

	refusedBy      = `Cannot connect to the destination 127\.0\.0\.1:\d+: connection refused\.`
	refusedMessage = `The destination has repeatedly refused a message of 1 byte\.`
	unblockLink    = "If the destination is only full or lacks a binding, correct that, and the link continues. "
	boundBacklog   = "Reconnect the client. To bound such backlogs, set max-length or message-ttl in a policy for ^mqtt-, or lower mqtt.max_session_expiry."
	setUpstream    = `Create the upstream with "firemq ctl set-upstream east DEFINITION", or correct the policy or its upstream set.`
	renew          = "Replace the certificate and key files. Listeners, shovels and federation links load them automatically. An authentication backend needs a restart."
)

// findings are all there are, by code and, where a code has several causes, with a number.
var findings = map[string]words{
	"memory-alarm": {api.Critical, "node", `The memory alarm is active, so publishers are blocked\.`,
		`The broker uses ` + size + ` of memory, and the limit is ` + size + `\. ` + blocked,
		"Run \"firemq ctl memory\" for a breakdown, or raise limits.memory."},
	"disk-alarm": {api.Critical, "node", `The disk alarm is active, so publishers are blocked\.`,
		size + ` is free on the data disk, and the minimum is ` + size + `\. ` + blocked, makeRoom},
	"disk-low": {api.Warning, "node", `The disk is nearly full\.`,
		size + ` is free on the data disk\. Below ` + size + ` the broker blocks publishers\.`, makeRoom},
	"memory-low": {api.Warning, "node", `The broker is close to its memory limit\.`,
		`It uses ` + size + ` of ` + size + `\. The broker blocks publishers at the limit\.`,
		"Run \"firemq ctl memory\" for a breakdown, or raise limits.memory."},
	"auth-backend-failing": {api.Warning, "node", `An authentication backend is failing, so its users are refused\.`,
		`The last request failed for: (http|ldap|http, ldap)\.`, `Search the broker log for "backend failed", which names the cause.`},
	"listeners-suspended": {api.Warning, "node", `No clients can connect\.`,
		`Client listeners were suspended, for example by rabbitmqctl stop_app or rabbitmq-upgrade drain\.`,
		"After maintenance, run rabbitmqctl start_app or rabbitmq-upgrade revive."},
	"connections-at-limit": {api.Warning, "node", `No more clients can connect\.`,
		`There are 3 connections, the maximum that limits\.connections allows\.`,
		"Run \"firemq ctl list connections\" to find connection leaks, or raise limits.connections."},
	"journal-failed": {api.Critical, "node", `The journal failed, so the broker cannot confirm publishes\.`,
		`A write or fsync failed\. The broker log contains the error\.`, "Replace or repair the disk, then restart the broker."},
	"cluster-quorum-critical": {api.Warning, "node", `The cluster cannot survive .+`, `2 of 3 voters are reachable\. Confirms need 2 .+`,
		`Restore or add nodes before you stop any. Run "firemq cluster status" for details.`},
	"cluster-node-unreachable": {api.Warning, "node", `The leader cannot reach the node at c:1\.`, `refused`,
		`Start the node, and check its log and the network. If its data is lost, start it with an empty data directory. To drop it for good, run "firemq cluster remove c".`},
	"cluster-node-behind": {api.Note, "node", `The node is catching up\.`, `.+ lacks up to .+ in 5,?000 log entries\.`,
		"If the lag does not shrink, check the node's disk and network."},
	"cluster-node-damaged": {api.Warning, "node", `The node has corrupt files\.`, `It must copy 1 file .+`, "Check or replace the node's disk."},
	"cluster-node-recovering": {api.Critical, "node", `The node's Raft log was damaged\.`, `It does not vote .+`,
		"Check or replace the node's disk, and keep the other nodes running."},
	"cluster-node-recovered": {api.Warning, "node", `The node has replaced its damaged Raft log\.`, `a wrong checksum`,
		"Check or replace the node's disk. This finding ends when the node restarts."},
	"cluster-node-disk-full": {api.Critical, "node", `The node's disk is full\.`, `It cannot store log entries .+`,
		"Free or add disk space on that node. It then continues without a restart."},
	"cluster-node-disk-slow": {api.Warning, "node", `The node's disk is much slower .+`, `Publisher confirms wait for it .+`,
		"Check the latency and the throughput limit of the node's disk."},
	"cluster-node-disk-unstable": {api.Warning, "node", `The node's disk stalls repeatedly, .+`, `Unless the node leads, .+`,
		"Check the latency and the throughput limit of the node's disk."},
	"cluster-node-not-forwarding": {api.Warning, "node", `The node cannot forward its clients .+`, `It fails its readiness check .+`,
		"Check the network and any firewall between the node and the leader."},
	"cluster-node-throttling": {api.Warning, "node", `The leader throttles publishers .+`, `The node copies data more slowly .+`,
		"Check the node's disk and network, or set cluster.allow_lag to let it fall behind."},
	"cluster-node-drained": {api.Note, "node", `The node is drained\.`, `It stores data and votes, .+`,
		`Run "firemq rabbitmq-upgrade revive" on that node after the maintenance.`},
	"cluster-disk-alarm": {api.Critical, "node", `The node is low on disk space\. .+`, `.+ is free beyond .+, and the minimum is .+`,
		`Free or add disk space on that node. Run "firemq ctl usage" to see what the broker stores.`},
	"cluster-disk-alarm inodes": {api.Critical, "node", `The node is low on inodes\. .+`, `The data disk has only 3 free inodes, .+`, freeInodes},
	"cluster-node-diverged": {api.Critical, "node", `The node's Raft log has diverged .+`, `.+ may be the only copy of confirmed messages\.`,
		"Stop the node and move its data directory aside, then start it with an empty one. " +
			`To read the missing messages, run "firemq cluster recover --data DIR" on the old directory.`},
	"cluster-node-claimed": {api.Critical, "node", `The node accepts no clients, .+`, `It is claimed by node d of cluster 1\.`,
		"Stop the cluster that is obsolete, and restart this node."},
	"cluster-node-clock": {api.Warning, "node", `The node's clock differs .+`, `It is 5 minutes behind them\. .+`,
		"Synchronize the clocks of all nodes, for example with NTP."},
	"cluster-node-peer-list": {api.Warning, "node", `The node's peer list names no majority .+`, `It omits a, b\. .+`,
		"List all members in its --cluster-peers, and restart it."},
	"cluster-mixed-compatibility": {api.Warning, "node", `The node follows another RabbitMQ release .+`, `It follows 4\.3, and the leader follows 4\.2\. .+`,
		"Give all nodes the same --rabbitmq-compatibility."},
	"cluster-node-bucket-failing": {api.Warning, "node", `The node cannot access the bucket\.`, `Its last test failed: denied\. .+`,
		"Correct that node's bucket settings or network. It tests again every minute, and when SIGHUP reloads its keys."},
	"cluster-mixed-buckets": {api.Warning, "node", `The node and the leader differ .+`, `It has s3://acme/mq, and the leader has no bucket\. .+`,
		"Give all nodes the same --bucket."},
	"cluster-mixed-versions": {api.Note, "node", `The node's version differs .+`, `It runs 2, .+`, "Complete the rolling upgrade."},
	"open-files-at-limit": {api.Warning, "node", `New clients wait until a connection closes\.`, `The open-file limit allows 3 connections\.`,
		"Raise the hard limit (LimitNOFILE, ulimit -Hn) and restart the broker, or close unused connections."},
	"connections-waiting": {api.Warning, "node", `New connections wait to be accepted\.`, `40 messaging connections are waiting, and 5 are logging in\.`,
		"This is normal after a restart or failover. If it persists, check the CPU, the authentication backends and the open-file limit."},
	"connections-aborted": {api.Note, "node", `Clients were disconnected because they were too slow to log in\.`, `.+, 2 timed out and 3 were evicted to make room\.`,
		`Look for port scanners, stalled clients and packet loss. The node logs each address with "connection aborted". ` +
			"This finding clears 5 minutes after the last abort."},
	"connections-refused": {api.Note, "node", `Clients were refused before their login\.`, `.+, the node refused 4\.`,
		`Search the broker log for "connection refused", which names the cause. This finding clears 5 minutes after the last refusal.`},
	"definitions-not-saved": {api.Critical, "node", `The broker cannot save its definitions\.`, `The last attempt failed: disk full\. .+`,
		"Check the free space and permissions of the data directory. The broker retries automatically."},
	"definitions-restored": {api.Warning, "node", `The broker corrected its definitions at startup\.`, `At startup: a; b\.`,
		`Check users, queues and bindings. To load a backup, use "firemq ctl import FILE". This finding clears at the next restart.`},
	"journal-damaged": {api.Critical, "node", `Part of the journal or of a stream was missing or damaged, so messages may be lost\.`,
		`The broker found 2 problems, most recently at 2030-01-02T03:04:05Z\. 0000000001\.seg: checksum mismatch\.`,
		`The log lists each loss, as does losses.json on a standalone broker. Restore a backup ` +
			`or republish the messages, then run "firemq ctl acknowledge-losses" to clear this finding.`},
	"journal-stalled": {api.Critical, "node", `The journal is out of disk space, so publishers are blocked\.`,
		`The disk is full, except for the space reserved for consumers\.`, makeRoom},
	"disk-usage": {api.Note, "node", `Vhost '/' has the most data on disk, 100\.0 MiB\.`,
		`Largest objects: queue 'q' \(100\.0 MiB\)\. Other vhosts: 'payments' \(50\.0 MiB\)\. All vhosts take 150\.0 MiB, .+`,
		`The disk needs 6.0 MiB more. Start or add consumers. If the messages of queue 'q' are not needed, run "firemq ctl purge --permanent q". ` +
			`This cannot be undone. To protect other vhosts, run "firemq ctl set-vhost-limit max-bytes SIZE".`},
	"definitions-near-limit": {api.Warning, "node", `Queues, exchanges and bindings use 80 percent of their memory limit\.`,
		`At 10\.0 MiB, .+ Vhost 'a' uses the most, 8\.0 MiB\. It has 1 queue, 9000 exchanges and 0 bindings\.`,
		`Check the vhost for leaked exchanges. To protect other vhosts, run "firemq ctl set-vhost-limit --vhost a max-exchanges NUMBER". If all are needed, raise limits.memory.`},
	"open-files-near-limit": {api.Warning, "node", `The node has 8 connections, close to its open-file limit\.`,
		`The open-file limit allows 10 connections\.` + mostConnections,
		"Raise the hard limit (LimitNOFILE, ulimit -Hn) and restart the broker, or close unused connections." + limitConnections},
	"connections-near-limit": {api.Warning, "node", `The broker is close to its connection limit\.`,
		`There are 8 connections, and limits\.connections allows 10\.` + mostConnections,
		`Run "firemq ctl list connections" to find connection leaks, or raise limits.connections.` + limitConnections},
	"vhost-limit-reached": {api.Warning, "vhost", `The vhost has reached its limit max-bytes:logs, so publishers to names with that prefix are blocked\.`,
		`The messages take 1\.0 MiB of the 1\.0 MiB allowed, and 2 connections are blocked\. Largest objects: queue 'logs' \(1\.0 MiB, mostly unacknowledged\)\.`,
		`Make the consumers acknowledge their messages and set a prefetch count. Find the consumers with "firemq ctl unacked --vhost a logs". ` +
			`To raise the limit, run "firemq ctl set-vhost-limit --vhost a max-bytes:logs SIZE".`},
	"vhost-near-limit": {api.Warning, "vhost", `The vhost is close to its limit max-connections, at which new connections are refused\.`,
		`It has 8 of 10 connections\. User 'etl' has 7 connections in the vhost\.`,
		`Check the clients for leaked connections. To raise the limit, run "firemq ctl set-vhost-limit --vhost a max-connections NUMBER".`},
	"user-limit-reached": {api.Warning, "user", `The user has reached its limit max-channels, so new channels are refused\.`, `It has 9 of 9 channels\.`,
		`Check the clients for leaked channels. To raise the limit, run "firemq ctl set-user-limit etl max-channels NUMBER".`},
	"user-near-limit": {api.Warning, "user", `The user is close to its limit max-connections, .+`, `It has 7 of 8 connections\.`,
		`Check the clients for leaked connections. To raise the limit, run "firemq ctl set-user-limit etl max-connections NUMBER".`},
	"publish-rate-limited": {api.Note, "user", `The user has reached its limit max-publish-rate, so its publishers are throttled\.`,
		`The limit is 5 messages per second\. Publishers have waited for 60 seconds in total\.`,
		`Use publisher confirms, because a client that disconnects while it is throttled can lose its last messages. To raise the limit, run "firemq ctl set-user-limit etl max-publish-rate NUMBER".`},
	"compaction-behind": {api.Warning, "node", `The journal uses more disk space than expected\.`,
		`It uses ` + size + ` for ` + size + ` of live messages\. A backup keeps old segments, or compaction is lagging or lacks disk space\.`,
		"If this persists for more than a minute, check the broker log for journal errors, and check free disk space."},
	"dead-letter-exchange-missing": {api.Warning, "queue", `Messages dead-lettered from this queue are lost\.`,
		`Its dead-letter exchange 'nowhere' does not exist\.`, "Declare that exchange and bind a queue to it, or correct the queue's argument or policy."},
	"delivery-limit-drops": {api.Warning, "queue", `The queue dropped messages that exceeded its delivery limit\.`,
		`It has dropped 1 message since the broker started, the last one \d+ seconds? ago, because no dead-letter queue received them\.`,
		"Set a dead-letter exchange with a bound queue to keep such messages. Check why consumers requeue them or disconnect, or raise delivery-limit."},
	"dropped-messages-in-trash": {api.Warning, "queue", `The queue dropped messages that can still be restored\.`,
		`3 messages exceeded the delivery limit, the last one 10 seconds ago\. The trash keeps the oldest for up to 23 hours\.`,
		`Fix the consumers, then run "firemq ctl trash restore --reason delivery_limit --since 2025-01-31T07:00:00Z NAME". ` +
			`If the messages are not needed, run "firemq ctl trash empty --reason delivery_limit --since 2025-01-31T07:00:00Z --until 2025-01-31T07:59:50Z NAME".`},
	"trash-evicted-early": {api.Warning, "queue", `A purge or a deletion can no longer be undone completely\.`,
		`Entry 1 of the trash lost \d+ messages \d+ seconds? ago, because the trash exceeded --trash-size\.`,
		"If you need the messages, restore the rest now and take the others from a backup. " +
			"Otherwise empty the entry, or wait until it expires. Either ends this finding."},
	"dead-letters-unroutable": {api.Warning, "queue", `Messages dead-lettered from this queue are lost\.`,
		`Nothing is bound to its dead-letter exchange '(amq\.fanout)?', or the queue named by its dead-letter routing key does not exist\.`, unbound},
	"message-unreadable": {api.Critical, "queue", `The queue cannot read its next message from disk\..+`, `Reading the message with sequence number 1 failed: .+`,
		"Check the disk, file permissions and the open-file limit. To discard the message, use \"firemq ctl delete-messages --sequence 1 NAME\"."},
	"message-too-large": {api.Warning, "queue", `A message is too large for a consumer\.`,
		`The message with sequence number 1 needs 200 bytes, and the frame_max of .+ is 100\. The last attempt was .+ ago\.`,
		`Raise the client's size limit. To set the message aside, run "firemq ctl declare-queue too-large", "firemq ctl pause-queue 'a b'", ` +
			`"firemq ctl move --sequence 1 'a b' too-large" and "firemq ctl resume-queue 'a b'".`},
	"messages-corrupt": {api.Critical, "queue", `The queue lost messages to disk corruption\.`, `1 message failed the checksum .+`,
		"Check the disk. Stop the broker and run \"firemq doctor --data DIR\" to verify the remaining data."},
	"delayed-messages-blocked": {api.Warning, "exchange", `The exchange cannot route delayed messages .+`, `It keeps 1 message .+'q' is full\.`,
		"Consume from the full queue or vhost, or free disk space."},
	"dead-letters-retained": {api.Warning, "queue", `The queue cannot forward its dead letters\.`, `It retains 1 message .+'missing'.+`,
		"Bind a queue to the dead-letter exchange, or consume from the full target queue."},
	"queue-full": {api.Warning, "queue", `The queue is full and rejects new messages\.`,
		`It holds 2 messages, at its limit, and x-overflow rejects publishes\.`, "Add consumers, purge the queue, or raise max-length or max-length-bytes."},
	"queue-at-limit": {api.Note, "queue", `The queue is at its length limit and drops its oldest messages\.`,
		`It holds 2 messages, and x-overflow is drop-head\.`, "To avoid message loss, add consumers, raise the limit, or set x-overflow to reject-publish."},
	"queue-without-consumer": {api.Warning, "queue", `The queue is growing and has no consumer\.`,
		waits + ` It grew by \d+ in (1 second|\d+ (seconds|minutes))\.`,
		"Start the consumer, or check why it disconnected. If the messages are not needed, remove the queue's bindings or set a length limit or TTL."},
	"messages-without-consumer": {api.Note, "queue", `The queue has messages and no consumer\.`, waits,
		"Start a consumer, or inspect the messages with \"firemq ctl browse NAME\" and purge the queue if they are not needed."},
	"messages-without-consumer dead letters": {api.Note, "queue", `The queue holds dead letters\.`, waits,
		`Group them by cause with "firemq ctl dead-letters NAME". Replay a group after you have fixed its cause.`},
	"consumers-too-slow": {api.Warning, "queue", `The queue is growing because its consumers are slower than its publishers\.`,
		waits + ` In (1 second|\d+ (seconds|minutes)), \d+ messages were published and \d+ delivered\.`,
		"Add consumers or speed up processing. Raise the prefetch count if network latency limits the consumers."},
	"consumers-do-not-read": {api.Warning, "queue", `Consumers are not receiving the queue's messages\.`,
		waits + ` (1 consumer does not read|\d+ consumers do not read|The single active consumer '.+' does not read) from the socket, or granted no credit\.`,
		`Find the client with "firemq ctl list consumers", and check whether it is hung. Closing its connection requeues its unacknowledged messages.`},
	"consumer-stuck": {api.Warning, "queue", `A consumer at its prefetch limit has not acknowledged for .+, and (1 message is waiting|\d+ messages are waiting)\.`,
		`Consumer '.+', user guest, channel \d+ of connection .+ -> .+, has (1 message|\d+ messages) unacknowledged; the oldest was delivered .+ ago \(delivery tag \d+\)\.( It consumes exclusively\.| It is the single active consumer; (1 other consumer waits|\d+ other consumers wait) to take over\.)?`, holder},
	"consumer-without-prefetch": {api.Warning, "queue", `A consumer without a prefetch limit has left a message unacknowledged for .+\.`,
		`Consumer '.+', user guest, .+ has 1 message unacknowledged; .+`,
		"Make the consumer acknowledge every message and set a prefetch count. " + holder},
	"unacked-for-long": {api.Note, "queue", `A message has been unacknowledged for 31 minutes\.`,
		`A basic\.get client, user guest, channel 1 of connection test, has 1 message unacknowledged; the oldest was delivered 31 minutes ago \(delivery tag 1\)\.`, holder},
	"redelivered-without-end": {api.Warning, "queue", `Messages are redelivered repeatedly, and none leaves the queue\.`,
		`The message with sequence number 1 has been requeued 26 times\. Consumers return it, or disconnect before acknowledging\.`,
		`Check the consumers for errors. Set delivery-limit and a dead-letter exchange in a policy. ` +
			`To discard the message instead, run "firemq ctl pause-queue q", and wait until "firemq ctl unacked q" omits the message. ` +
			`Then run "firemq ctl delete-messages --sequence 1 q" and "firemq ctl resume-queue q".`},
	"kafka-group-lagging": {api.Warning, "group", `A Kafka consumer group is 15006 records behind\.`,
		`The largest lag is 15003, in partition 1 of topic 'orders', which has the consumer 'worker' on 127\.0\.0\.1\.`,
		"If the lag does not shrink, check whether that consumer is hung or fails to commit, or add consumers."},
	"kafka-group-lagging 2": {api.Warning, "group", `.+`, `.+, which has no consumer\.`,
		`Start the group's consumers. If the group is unused, run "firemq ctl delete-kafka-group NAME".`},
	"alternate-exchange-missing": {api.Warning, "exchange", `Unroutable messages published to this exchange are lost\.`,
		`Its alternate exchange 'other' does not exist\.`, "Declare that exchange and bind a queue to it, or correct the exchange's argument or policy."},
	"nothing-routed": {api.Note, "exchange", `No message published to this exchange reaches a queue\.`,
		`3 messages were published in 61 seconds, and no binding matched\.`,
		"Run \"firemq ctl list bindings\" and compare the publisher's routing keys. Publish with the mandatory flag to have unroutable messages returned."},
	"shovel-failing": {api.Warning, "shovel", `The shovel cannot forward messages\.`, refusedBy,
		"Repair the endpoint or correct the definition. The shovel retries automatically."},
	"shovel-failing 2": {api.Warning, "shovel", `The shovel cannot forward messages\.`, refusedBy,
		`Repair the endpoint or correct the definition. The shovel does not retry, so then run "firemq ctl restart-shovel NAME".`},
	"shovel-failing 3": {api.Warning, "shovel", `The shovel cannot forward messages\.`, `.+`,
		"Repair the endpoint or correct the configuration. The shovel does not retry, so then restart the broker."},
	"federation-link-failing": {api.Warning, "exchange", `The federation link from upstream 'east' cannot forward messages\.`,
		`Cannot connect to the source amqp:///east: ACCESS_REFUSED .+\w\.`, "Remove the cause or correct the upstream's definition. The link retries automatically."},
	"shovel-message-refused": {api.Warning, "shovel", `The shovel is blocked at one message\.`, refusedMessage,
		unblockLink + `If it will never accept this message, run "firemq ctl set-aside ID". The source dead-letters the message.`},
	"federation-message-refused": {api.Warning, "exchange", `The federation link from upstream 'east' is blocked at one message\.`, refusedMessage,
		unblockLink + `If it will never accept this message, run "firemq ctl set-aside ID". This needs --discard: the source discards the message ` +
			"unless its queue has a dead-letter exchange, which a link cannot check on another broker."},
	"link-queue-without-consumer": {api.Warning, "queue", `The queue collects messages for a federation link that is not connected\.`,
		`1 message is waiting, the oldest .+`,
		"Check the link on the downstream that the queue's name shows. If that link was removed or has another upstream, delete the queue."},
	"federation-upstream-missing": {api.Warning, "policy", `The policy federates from an upstream that is not defined\.`,
		`Its federation-upstream 'east' matches no upstream in the vhost\.`, setUpstream},
	"federation-upstream-missing 2": {api.Warning, "policy", `The policy federates from an upstream that is not defined\.`,
		`Its upstream set 'regions' lists the upstream 'east', which does not exist\.`, setUpstream},
	"bucket-guest": {api.Critical, "node", `The broker is not backed up, .+`, `s3://acme/mq has points of the writer b, .+`,
		"If this broker has lost its data, restore it from the bucket. If it is a copy without offloaded streams, remove --bucket or use another prefix. " +
			`If its data should replace the backup, stop the other broker and run "firemq ctl bucket take-over".`},
	"bucket-conflict": {api.Critical, "node", `Another broker has written .+`, `.+ of the writer b\. This broker is the writer a\.`,
		`Give each broker its own prefix. To keep this prefix for this broker, stop the other broker and run "firemq ctl bucket take-over".`},
	"expiry-disabled": {api.Warning, "node", `Messages and queues do not expire, .+`, `The broker runs with --no-expiry, .+`,
		"Restart it without --no-expiry after the inspection. It then removes everything that is overdue."},
	"bucket-failing": {api.Warning, "node", `The broker cannot write restore points\.`, `.+: denied\. The backup is at least 15 minutes behind\.`,
		"Repair the object store or correct the bucket settings. The broker retries automatically."},
	"bucket-stale": {api.Warning, "node", `.+ lacks recent changes\.`, `It is at least 81 seconds behind at an interval of 10s\.`,
		"Wait if this is the first upload of a large backlog. Otherwise check the object store and the bandwidth to it."},
	"bucket-cleanup-failing": {api.Warning, "node", `.+ so the bucket grows\.`, `The last attempt failed: denied\.`,
		"Check that the broker may list, read and delete objects. It retries automatically."},
	"bucket-objects-missing": {api.Critical, "node", `Some restore points cannot be restored\.`, `2 objects are missing .+`,
		`Exempt the prefix from lifecycle rules that delete or archive objects. "firemq bucket verify" lists the affected points.`},
	"bucket-local-damage": {api.Critical, "node", `The backup found damaged files .+`, `.+ wrong checksums: a, b\.`,
		`Check the disk, and run "firemq doctor --data DIR" on the stopped broker. New restore points can have the same damage.`},
	"offload-bucket-wrong": {api.Critical, "node", `The broker lacks the bucket .+`, `.+ set --bucket to file:.+`,
		"Restart the broker with the bucket that has the segments. The broker has not changed either bucket."},
	"offload-guest": {api.Warning, "node", `Another broker decides .+`, `The owner of the prefix deletes .+`,
		"This is expected in a drill. Otherwise stop the other broker, and take over before its restore points expire."},
	"offload-paused": {api.Warning, "node", `The broker cannot offload .+`, `Denied\.`,
		"Remove the cause before the disk alarm blocks publishers. The broker retries automatically."},
	"offload-reads-failing": {api.Warning, "node", `The broker cannot download .+`, `Denied\.`,
		"Repair the object store or correct the bucket settings. Consumers then continue without a gap."},
	"offload-objects-lost": {api.Critical, "queue", `The bucket has lost .+`, `.+ affected, within the offsets 0 to 1\. The object data/\S+ of the segment \S+ is missing or archived\.`,
		`Check the bucket's lifecycle rules, and restore the objects that "firemq ctl bucket status --json" lists. ` +
			`If they are gone for good, "firemq ctl acknowledge-losses" lets consumers skip their messages.`},
	"stream-not-offloaded": {api.Warning, "queue", `.+ but is not offloaded\.`, `The broker has no bucket\.`,
		"Start the broker with --bucket, or make sure that the stream's retention fits the disk."},
	"default-password": {api.Warning, "user", `Remote clients can log in as this user with the default password\.`,
		`The user has the default password, and is not restricted to loopback connections\.`,
		`Run "firemq ctl change-password NAME PASSWORD", delete the user, or add it to --loopback-users.`},
	"data-not-on-volume": {api.Warning, "node", `A new container would start without .+`, `The data directory /data is on an anonymous volume\.`,
		"Stop the broker, copy the directory to a named or persistent volume, and mount that there. Use --ephemeral if the data is disposable."},
	"kafka-partition-offline": {api.Warning, "topic", `Kafka clients cannot use some partitions of the topic\.`, `.+: 1 \(stream 't-1'\)\.`,
		"Declare the streams again, or delete the topic with a Kafka client."},
	"kafka-permission-changed": {api.Warning, "user", `The user's permissions cover other Kafka topics than before the upgrade\.`,
		`.+ streams\. The user has lost read on 'orders'\. The user has gained write on 'orders'\.`,
		"Correct the patterns, or set the same permissions again to confirm them."},
	"kafka-group-prefix-missing": {api.Note, "user", `The user cannot join Kafka groups that the read pattern names\.`, `.+ without the prefix: 'audit'\.`,
		"If the user needs such a group, write it as @group:NAME in the pattern."},
	"kafka-deny-other-protocols": {api.Note, "vhost", `A Kafka Deny ACL also restricts other protocols\.`, `Outside Kafka, .+ The broker refuses: .+`,
		"If an application needs one of these actions, replace the Deny with one that names only other users."},
	"kafka-deny-unused": {api.Note, "vhost", `A Kafka Deny ACL may protect nothing\.`, `The broker found that .+`,
		"Check the output of firemq ctl list kafka-acls, and replace the ACLs that have a mistake."},
	"kafka-topic-exposed": {api.Warning, "user", `Other protocols give the user access to Kafka topics .+`,
		`.+ has read on 'orders' through 'orders-0', write on 'orders' through 'amq.default'\.`,
		"Give the user the tag kafka-only, or correct the patterns. If the access is intended, also allow the topic's name."},
	"kafka-partition-granted": {api.Note, "user", `Other protocols give the user access to Kafka topics .+`, `.+ has read on 'orders' through 'orders-0'\.`,
		"Give the user the tag kafka-only, or correct the patterns. If the access is intended, also allow the topic's name."},
	"kafka-retention-capped": {api.Note, "queue", `A policy removes records that the topic's settings would keep\.`, `The operator policy 'cap' .+ than retention\.bytes\.`,
		"Raise that limit. Unless it is an operator policy's, you can instead set the topic's value again with a Kafka client."},
	"delivery-rate-reached": {api.Warning, "queue", `Messages wait because of the queue's delivery rate\.`,
		`.+ The queue delivers at most 0\.001 per second, so they need about 16 minutes\.`,
		"If they must leave sooner, raise delivery-rate. More consumers do not help."},
	"max-unacked-reached": {api.Warning, "queue", `Messages wait because the queue has reached max-unacked\.`, `.+ The limit is 1, and its consumers have 1 message\.`,
		`Find slow deliveries with "firemq ctl unacked NAME", or raise max-unacked. More consumers do not help.`},
	"group-blocked": {api.Warning, "queue", `Messages wait for earlier messages of their groups\.`,
		`.+ 1 group is blocked\. The longest(, ".+",)? has 1 ready, 1 in progress and 0 waiting for a retry\.`,
		`List the groups with "firemq ctl blocked-groups NAME". Fix or remove a message that keeps failing. If order does not matter, raise group-concurrency.`},
	"group-key-missing": {api.Warning, "queue", `Messages arrive without a group key\.`,
		`\d+ messages? had no key in ".+" since the broker started, the last .+ ago\. (Such messages have no order|The queue refuses such a publish)\.`,
		"Make publishers send the key; header names are case-sensitive. Set require-group-key to true to refuse such messages, or to false if they are intended. " +
			"Either value prevents a rollback to 0.4.0."},
	"queue-paused": {api.Warning, "queue", `The queue is paused and delivers no messages\.`, `It has 1 ready message\. .+`,
		`When its consumers can continue, run "firemq ctl resume-queue q".`},
	"stream-limit-exempt": {api.Warning, "queue", `The operator policy does not limit the size of this stream\.`, `.+ operator policy 'cap'\.`,
		"Exclude the stream from the policy and monitor its size. If it may lose its oldest keys, set its cleanup policy to compact,delete."},
	"kafka-groups-near-limit": {api.Warning, "vhost", `Kafka consumer groups use \d+% of their memory limit\.`, `There are 2\. .+ deleted 0 since its start\.`,
		"Delete unused groups, lower kafka.offset_expiry, or raise kafka.coordinator_memory."},
	"kafka-transactional-ids-near-limit": {api.Warning, "vhost", `Kafka transactional IDs use \d+% of their memory limit\.`, `There are 3\. .+ deleted 2 since its start\.`,
		"Let producers reuse their IDs, lower kafka.transactional_id_expiry, or raise kafka.coordinator_memory."},
	"kafka-partition-unbound": {api.Note, "topic", `The topic has partitions that its super stream lacks, .+`, `.+: 0 \(stream 't-0'\)\.`,
		"Bind each stream to the exchange, with the partition's number as the key and as x-stream-partition-order."},
	"kafka-transaction-open": {api.Warning, "transaction", `A Kafka transaction has been open for \d+ seconds\.`,
		`It times out in \d+ seconds\. Consumers wait for it in these partitions: 1 of 'orders'\.`,
		`Check whether its producer is hung. Restart the producer, or run "firemq ctl abort-kafka-transaction transfers".`},
	"stream-time-in-future": {api.Warning, "queue", `The stream's newest message is dated in the future\.`, `It was stored at \S+Z\. .+`,
		"Check the system clock. If it is correct, publish a message to the stream, so that max-age and starts by time work again."},
	"stream-compaction-failing": {api.Warning, "queue", `The stream cannot be compacted completely, .+`, `The last pass reported: .+`,
		"Check the disk and its free space. If a segment is damaged, restore it from a backup or delete the records up to its end."},
	"stream-consumer-stalled": {api.Warning, "queue", `A stream consumer has not advanced for .+`,
		`Consumer 'analytics', user guest, on connection .+, is at offset 1 and lags by 499 messages\. It has reached its prefetch limit, .+`,
		"Check whether the client is hung. It must acknowledge messages or grant credit to receive more."},
	"stream-consumer-lagging": {api.Warning, "queue", `A stream consumer is slower than the stream's publishers\.`,
		`Consumer 'analytics', .+ is at offset 2 and lags by 998 messages\. Its lag grew by 499 in .+`,
		"Speed up the consumer, raise its prefetch or credit, or partition the stream. Retention also deletes unread messages."},
	"mqtt-offline-backlog": {api.Warning, "queue", `An offline MQTT session has a large backlog\.`,
		`Client 'sensor' has been offline for 3 hours\. 10000 messages are waiting \(` + size + `\)\. The session expires in 21 hours, at \S+Z\.`, boundBacklog},
	"mqtt-offline-backlog 2": {api.Warning, "queue", `A shared MQTT subscription has a large backlog and no online member\.`,
		`10000 messages are waiting .+ its last member expires\.`, boundBacklog},
	"mqtt-offline-backlog 3": {api.Warning, "queue", `An offline MQTT session has a large backlog\.`, `.+ The session never expires\.`, boundBacklog},
	"mqtt-retained-near-limit": {api.Warning, "vhost", `Retained MQTT messages are close to the vhost's quota\.`,
		`They use 80 percent of 10\.0 MiB\. .+`, "Delete retained messages, or raise mqtt.max_retained."},
	"mqtt-retained-near-limit 2": {api.Warning, "node", `Retained MQTT messages are close to an eighth of the memory limit\.`,
		`They use 80 percent of 20\.0 MiB\. .+`, "Delete retained messages, or raise limits.memory."},
	"mqtt-sessions-near-limit": {api.Warning, "vhost", `Persistent MQTT sessions are close to the vhost's limit\.`, `The vhost has 8 of 10\. .+`,
		"Check for clients that use a new client ID for each connection. Lower mqtt.max_session_expiry, or raise mqtt.max_sessions."},
	"certificate-expiring": {api.Warning, "node", `A TLS certificate expires in 10 days\.`,
		`The certificate 'CN=broker' in server\.pem is valid until \S+Z\. It is used by the amqps listener, shovel 'move' in vhost '/', upstream 'east' in vhost '/', static shovel 'edge'\.`, renew},
	"certificate-expired": {api.Critical, "node", `A TLS certificate has expired, .+`, `.+ is valid until \S+Z\. .+`, renew},
	"cluster-node-delays-commits": {api.Warning, "node", `The node is slow, and publisher confirms wait for it\.`, `A commit waited 2 seconds for it, .+`,
		"Check the node's disk and network, and restore any node that is down."},
	"cluster-disk-alarm 2": {api.Critical, "node", `The node is low on disk space\. .+`, `It lacks the space for the data that it has yet to copy\.`,
		`Free or add disk space on that node. Run "firemq ctl usage" to see what the broker stores.`},
	"policy-without-effect": {api.Note, "policy", `The policy has no effect\.`,
		`No queue or exchange matches its pattern \^nothing\$, or each match has another policy\. Only one policy applies\.`,
		"Correct the pattern, \"apply-to\" or priority, or delete the policy. Ignore this finding if matching objects will be declared later."},
	"connection-in-flow": {api.Warning, "connection", `A publisher has been throttled for (1 second|\d+ seconds)\.`,
		`The journal write buffer is full because the disk cannot keep up with publishers\.`, slowDisk},
	"connection-in-flow 2": {api.Warning, "connection", `A publisher has been throttled for (1 second|\d+ seconds)\.`,
		`Publishers fill memory faster than the broker can free it\.`, "Publish more slowly, add consumers, or raise limits.memory."},
	"connection-in-flow 3": {api.Warning, "connection", `A publisher has been throttled for (1 second|\d+ seconds)\.`,
		`The disk is full, except for the space reserved for consumers\.`, makeRoom},
}

// CheckFinding fails unless the report has a finding, by a key of findings, about an object, in the right words.
func CheckFinding(t testing.TB, r api.Report, key, name string) {
	t.Helper()
	w := findings[key]
	code, _, _ := strings.Cut(key, " ")
	i := slices.IndexFunc(r.Findings, func(f api.Finding) bool { return f.Code == code && f.Name == name })
	if i < 0 {
		t.Fatalf("no %s of %s in %+v", code, name, r.Findings)
	}
	f := r.Findings[i]
	f.Action = regexp.MustCompile(`set-aside [0-9a-f]{16}`).ReplaceAllString(f.Action, "set-aside ID")
	w.action = strings.ReplaceAll(w.action, " NAME", " "+shell.Join(name))
	if connection := regexp.MustCompile(`of connection (.+?)( \('.*'\))?, has`).FindStringSubmatch(f.Cause); connection != nil {
		w.action = strings.ReplaceAll(w.action, "CONNECTION", shell.Join(connection[1]))
	}
	for _, c := range [][2]string{{f.Severity, w.severity}, {f.Kind, w.kind}, {f.Summary, w.summary}, {f.Cause, w.cause}, {f.Action, regexp.QuoteMeta(w.action)}} {
		if !regexp.MustCompile(`^(` + c[1] + `)$`).MatchString(c[0]) {
			t.Errorf("%s of %s: %q, want %s", code, name, c[0], c[1])
		}
	}
}

// Findings are the severities by code.
func Findings() map[string]string {
	all := make(map[string]string)
	for key, w := range findings {
		code, _, _ := strings.Cut(key, " ")
		all[code] = w.severity
	}
	return all
}
