package rabbitconf

const (
	ownEngine    = "it tunes a part of RabbitMQ that FireMQ does not have"
	allReplicate = "every node of a FireMQ cluster stores every durable queue and stream"
)

// runtimeRules are the keys for the Erlang VM and for RabbitMQ's internals.
var runtimeRules = []rule{
	{`erlang.* vm_args.* kernel.* sasl.* os_mon.* sysmon_handler.* net_ticktime hipe_compile hipe_modules.* background_gc_enabled
		background_gc_target_interval socket_writer.gc_threshold writer_gc_threshold delegate_count default_worker_pool_size
		ssl_apps.* nodename distributed_cookie`, always(Irrelevant, "FireMQ does not run on the Erlang VM")},
	{`credentials_obfuscation.* credentials_obfuscation_fallback_secret config_entry_decoder.*`,
		always(Irrelevant, "FireMQ has no Erlang state to obfuscate, and refuses encrypted values")},
	{`raft.segment_max_entries raft.wal_max_size_bytes raft.wal_max_entries raft.wal_hibernate_after raft.wal_max_batch_size
		raft.snapshot_chunk_size raft.adaptive_failure_detector.$name ra.* aten.* osiris.* mnesia.* khepri.*
		metadata_store.khepri.default_timeout khepri_default_timeout khepri_leader_wait_retry_timeout khepri_snapshot_interval
		mnesia_table_loading_retry_timeout mnesia_table_loading_retry_limit mnesia_table_loading_timeout
		message_store_shutdown_timeout msg_store_shutdown_timeout msg_store_file_size_limit msg_store_credit_disc_bound.*
		msg_store_io_batch_size msg_store_index_module queue_index_embed_msgs_below queue_index_max_journal_entries
		queue_index_segment_entry_count backing_queue_module fhc_read_buffering fhc_write_buffering lazy_queue_explicit_gc_run_operation_threshold
		classic_queue.default_version classic_queue_default_version classic_queue_flow_control credit_flow_default_credit.*
		quorum_queue.compute_checksums quorum_compute_checksums quorum_queue.commands_soft_limit quorum_commands_soft_limit
		quorum_tick_interval quorum_snapshot_interval quorum_wal_max_size_bytes quorum_segment_max_entries
		stream.read_ahead stream_read_ahead stream_messages_soft_limit stream.replication.address_family stream.replication.port_range.*
		mirroring_sync_batch_size mirroring_sync_max_throughput mirroring_flow_control vm_memory_high_watermark_paging_ratio
		memory_monitor_interval disk_monitor_failure_retries disk_monitor_failure_retry_interval initial_frame_max
		channel_operation_timeout channel_tick_interval tracking_execution_timeout core_metrics_gc_interval
		dead_letter_worker_consumer_prefetch dead_letter_worker_publisher_confirm_timeout definition_import_work_pool_size
		vhost_restart_strategy vhost_process_reconciliation_enabled vhost_process_reconciliation_run_interval
		forced_feature_flags_on_init.* feature_flags_file enabled_plugins_file plugins_dir plugins_expand_dir`, always(Irrelevant, ownEngine)},
	{`quorum_queue.compress_mem_tables quorum_compress_mem_tables quorum_queue.snapshot_chunk_size quorum_snapshot_chunk_size
		quorum_queue.max_append_entries_rpc_batch_size quorum_max_append_entries_rpc_batch_size
		quorum_queue.segment_compute_checksums quorum_segment_compute_checksums quorum_queue.segment_max_entries
		quorum_queue.segment_max_size_bytes quorum_segment_max_size_bytes quorum_queue.wal_compute_checksums quorum_wal_compute_checksums
		quorum_queue.wal_max_batch_size quorum_wal_max_batch_size quorum_queue.wal_max_entries quorum_wal_max_entries
		quorum_queue.wal_max_size_bytes metadata_store.khepri.snapshot_interval stream.read_ahead_limit stream_read_ahead_limit`,
		always(Irrelevant, ownEngine)},
	{`product.version product_version motd_file license_line server_properties.* cluster_tags.* node_tags.*`,
		always(Irrelevant, "FireMQ does not display this text")},
	{"trace_vhosts.*", always(Irrelevant, "turn the firehose on with rabbitmqctl trace_on; FireMQ stores that")},
	{"RABBITMQ_VM_MEMORY_HIGH_WATERMARK RABBITMQ_SSL_CERTFILE RABBITMQ_SSL_KEYFILE",
		always(Irrelevant, "RabbitMQ 4 does not read this variable either; use rabbitmq.conf")},
}
