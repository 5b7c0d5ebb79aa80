package migrate

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/firemq/firemq/internal/ops"
)

// A migration must not grant a login or a permission without naming it. This file compares the rules
// of both brokers, and removes those from the import that would undo a change on the destination.

// checkLogins names the users and permissions that the source lacks. It also runs without an import,
// because the clients can switch after any run.
func (m *migration) checkLogins(ctx context.Context) error {
	listUsers := ops.ListUsers.At().Columns("name")
	var users, ownUsers []struct{ Name string }
	var permissions, ownPermissions []struct{ User, VHost string }
	err := m.listBoth(ctx, listUsers, &users, &ownUsers)
	if err == nil {
		err = m.listBoth(ctx, ops.ListPermissions.At(), &permissions, &ownPermissions)
	}
	if err != nil {
		return err
	}
	onSource := map[string]bool{}
	for _, u := range users {
		onSource[userName(u.Name)] = true
	}
	for _, p := range permissions {
		onSource[permissionsName(p.User, p.VHost)] = true
	}
	for _, u := range ownUsers {
		if name := userName(u.Name); !onSource[name] {
			m.warn("%s exists only on the destination, and keeps its login; delete it unless it should have access", name)
		}
	}
	for _, p := range ownPermissions {
		if name := permissionsName(p.User, p.VHost); onSource[userName(p.User)] && !onSource[name] {
			m.warn("%s exists only on the destination; clear it unless the user should have access", name)
		}
	}
	return nil
}

func (m *migration) listBoth(ctx context.Context, list ops.Call, source, own any) error {
	return cmp.Or(m.source.get(ctx, list, source), m.request(list, own))
}

// rulePlan decides which rules of the source a run copies.
type rulePlan struct {
	history  history
	existing map[string]rule // on the destination, by name
	created  map[string]bool // the rules that this run creates, by name
}

// planRules names each rule that the import replaces, and on a broker that is not new also each that
// it creates. With --messages-only, it names the rules that an import would copy.
func (m *migration) planRules() error {
	var own map[string]any
	err := m.request(ops.ExportDefinitions.At(), &own)
	if err != nil {
		return fmt.Errorf("read the destination's definitions: %w", err)
	}
	h, err := readHistory(own)
	if err != nil {
		return err
	}
	p := rulePlan{history: h, existing: map[string]rule{}, created: map[string]bool{}}
	ownRules := rulesOf(own)
	for _, r := range ownRules {
		p.existing[r.name] = r
	}
	namesCreations := len(h) > 0 || isUsed(own)
	m.history = maps.Clone(h)
	onSource, omitted := map[string]bool{}, map[string]bool{}
	for _, r := range rulesOf(m.document) {
		onSource[r.name] = true
		m.history[r.id()] = r.checksum()
		old, exists := p.existing[r.name]
		copied, changes := p.copies(r), r.differencesFrom(old)
		switch {
		case r.name == userName(m.self): // its entry keeps another user's run from undoing a later change
			omitted[r.name] = true
			if _, known := h[r.id()]; known && copied && changes != "" {
				m.warn("%s has changed on the source, but is not copied, because it runs the migration; it differs in %s", r.name, changes)
			}
		case exists && changes == "":
		case copied:
			p.created[r.name] = !exists
			m.reportCopy(r, exists, changes, namesCreations)
		case exists:
			omitted[r.name] = true
			m.note("%s is not copied again, because it was changed on the destination; it differs in %s", r.name, changes)
		default:
			omitted[r.name] = true
			m.note("%s is not copied, because it or its user was deleted on the destination", r.name)
		}
	}
	for _, r := range ownRules { // checkLogins names users and permissions
		if _, known := h[r.id()]; known && !onSource[r.name] && (r.section == "kafka_acls" || r.section == "topic_permissions") {
			m.warn("%s was deleted on the source, and stays on the destination", r.name)
		}
	}
	m.omitRules(omitted)
	if len(h) > 0 && !m.o.MessagesOnly {
		m.reportNewTopology(own)
	}
	return nil
}

// reportCopy is for a rule that is new or has changed on the source.
func (m *migration) reportCopy(r rule, exists bool, changes string, namesCreations bool) {
	const fix = "run the command without --messages-only to copy it"
	switch {
	case m.o.MessagesOnly && exists:
		m.warn("%s stays as it is on the destination, although it differs in %s; %s", r.name, changes, fix)
	case m.o.MessagesOnly:
		m.warn("%s exists only on the source; %s", r.name, fix)
	case exists:
		m.warn("%s is replaced on the destination, where it differs in %s", r.name, changes)
	case namesCreations:
		m.warn("%s is created on the destination", r.name)
	}
	// An export does not show which users the source restricts to loopback connections.
	if !m.o.MessagesOnly && r.hasDefaultPassword() {
		m.warn("%s is copied with the default password, which the destination may accept from remote clients; "+
			"change the password or delete the user", r.name)
	}
}

// isUsed recognizes a broker that an operator, an import or an earlier release has set up, none of
// which leaves a history.
func isUsed(document map[string]any) bool {
	count := func(section string) int { return len(objectsOf(document, section)) }
	users := objectsOf(document, "users")
	hasDefaultLogin := len(users) == 1 && text(users[0], "name") == defaultUser && count("permissions") == 1
	return !hasDefaultLogin || count("vhosts") > 1 || count("queues")+count("exchanges")+count("policies") > 0
}

// copies reports whether a rule is new or has changed on the source. The rules of a user, a vhost or a
// permission that the run creates count as new. A user would otherwise return without the topic
// permissions that restrict it. A missing vhost is always created, because its queues are.
func (p *rulePlan) copies(r rule) bool {
	user, vhost := text(r.object, "user"), text(r.object, "vhost")
	if _, exists := p.existing[userName(user)]; user != "" && !exists {
		return p.created[userName(user)]
	}
	if _, exists := p.existing[r.name]; !exists && (r.section == "vhosts" || p.created[vhostName(vhost)] || p.created[permissionsName(user, vhost)]) {
		return true
	}
	sum, known := p.history[r.id()]
	return !known || sum != r.checksum()
}

func (m *migration) omitRules(names map[string]bool) {
	for _, section := range ruleSections {
		m.omitWhere(section, func(o map[string]any) bool { return section != "vhosts" && names[ruleOf(section, o).name] })
	}
	for _, v := range objectsOf(m.document, "vhosts") {
		if names[limitsName(text(v, "name"))] { // an export has the limits in two places
			delete(v, "limits")
		}
		if names[vhostName(text(v, "name"))] {
			maps.DeleteFunc(v, func(key string, _ any) bool { return key == "metadata" || slices.Contains(metadataKeys, key) })
		}
	}
}
