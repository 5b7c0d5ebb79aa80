package main

import "testing"

func TestCtlSetsLimitsAndShowsUsage(t *testing.T) {
	s := newTrashScript(t)
	s.want(0, "set-vhost-limit max-queues 5")
	s.want(0, "list vhost-limits", "VHOST  MAX-CONNECTIONS  MAX-QUEUES\n")
	s.want(0, "set-vhost-limit max-bytes 10GiB", "set to 10737418240")
	s.want(0, "set-vhost-limit max-bytes:logs. 50MB")
	s.want(0, "set-vhost-limit max-bytes:q 100")
	s.want(0, "set-user-limit guest max-publish-byte-rate 1MB")
	s.want(2, "set-vhost-limit max-bytes lots", "use a size")
	s.want(2, "set-vhost-limit max-bindings 1MB", "use a whole number")
	s.want(1, "set-vhost-limit max-publish-rate 0", "at least 1")
	s.want(0, "list vhost-limits", `10737418240  {"logs.":50000000,"q":100}`)
	s.want(0, "list user-limits", "MAX-PUBLISH-BYTE-RATE", "1000000")

	s.want(0, "usage", "10.0 GiB", "max-bytes:q\n", "\nreclaimable ", "\nguest ")
	s.want(0, "usage --vhost /", "queue  q     3 ", " B ready", "100 B     reached")
	s.want(0, "usage --vhost / --json", `"stored_bytes_by_state":{"ready":`)
	s.want(1, "usage --vhost absent", "vhost absent not found")
	s.want(0, "list queues --sort size", "ARGUMENTS  SIZE")
	s.want(0, "list vhosts --sort bindings", "SIZE  QUEUES  EXCHANGES  BINDINGS")

	s.want(1, "publish amq.default q x", "its limit max-bytes:q")
	s.want(1, "clear-vhost-limit max-bytes:typo", "has no limit")
	s.want(0, "clear-vhost-limit max-bytes:q")
	s.want(0, "publish amq.default q x")
}
