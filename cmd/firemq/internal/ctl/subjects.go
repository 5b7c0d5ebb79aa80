package ctl

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// subjects are the groups of "ctl --help", in order. Each has the names of its commands, separated
// by spaces.
var subjects = []struct{ title, commands string }{
	{"Monitoring", "overview list diagnose usage memory inventory trace-on trace-off"},
	{"Queues", "declare-queue delete-queue delete-queues purge purge-queues pause-queue resume-queue " +
		"retry-now blocked-groups"},
	{"Exchanges and bindings", "declare-exchange delete-exchange bind unbind"},
	{"Messages", "publish get browse search unacked copy move delete-messages dead-letters replay trash"},
	{"Policies", "set-policy delete-policy set-operator-policy clear-operator-policy"},
	{"Vhosts and connections", "add-vhost delete-vhost set-vhost-limit clear-vhost-limit close-connection"},
	{"Users and permissions", "add-user delete-user change-password set-tags set-user-limit clear-user-limit " +
		"set-permissions clear-permissions set-topic-permissions clear-topic-permissions"},
	{"Super streams", "declare-super-stream show-super-stream delete-super-stream"},
	{"Kafka", "create-topic show-topic alter-topic add-partitions delete-topic reset-kafka-offsets " +
		"delete-kafka-group abort-kafka-transaction add-kafka-acl delete-kafka-acl import-kafka-acls"},
	{"MQTT", "mqtt-session retained delete-retained"},
	{"Shovels and federation", "set-shovel restart-shovel delete-shovel set-upstream delete-upstream " +
		"set-upstream-set delete-upstream-set restart-federation-link set-aside"},
	{"Definitions and backups", "export import backup bucket acknowledge-losses"},
}

// groupBySubject makes root's help list its commands under their subjects.
func groupBySubject(root *cobra.Command) {
	for _, s := range subjects {
		root.AddGroup(&cobra.Group{ID: s.title, Title: s.title + ":"})
		names := strings.Fields(s.commands)
		for _, c := range root.Commands() {
			if slices.Contains(names, c.Name()) {
				c.GroupID = s.title
			}
		}
	}
}
