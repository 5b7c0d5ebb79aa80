package definitions

import (
	"maps"
	"slices"
	"strings"

	"github.com/firemq/firemq/internal/jsonobject"
	"github.com/firemq/firemq/internal/misspelt"
)

var (
	// accessSections can restrict a user, so skipping one is an error.
	accessSections = []string{aclsSection, "permissions", "topic_permissions"}
	// sections are the lists and objects in the exports of RabbitMQ, LavinMQ and FireMQ.
	sections = slices.Concat(accessSections, []string{
		"users", "vhosts", "global_parameters", "parameters", "policies", "exchanges", "queues", "bindings",
		topicsSection, "limits", "metadata", "firemq",
	})
	// plainSections have no arguments or values of a free shape, which could resemble an ACL.
	plainSections = []string{"users", "vhosts", "permissions", topicsSection, "metadata"}
)

// checkSections reports the parts of a file that the import does not read.
func (m *importer) checkSections(doc jsonobject.Object, repeated []string) {
	for _, key := range repeated {
		if slices.Contains(accessSections, key) {
			m.fault("the section %s occurs more than once; merge the lists", key)
		} else if slices.Contains(sections, key) {
			m.warn("the section %s occurs more than once, and only the last one was read", key)
		}
	}
	for _, key := range slices.Sorted(maps.Keys(doc)) {
		switch {
		case !slices.Contains(sections, key):
			m.unknownSection(key, doc[key])
		case slices.Contains(plainSections, key) && hasACL(doc[key]):
			m.fault("the section %s contains Kafka ACLs; move them to the section %s", key, aclsSection)
		}
	}
}

func (m *importer) unknownSection(key string, value any) {
	meant, similar := misspelt.Meant(strings.ToLower(key[:min(len(key), 100)]), sections)
	if strings.EqualFold(key, "acl") || strings.EqualFold(key, "acls") || hasACL(value) {
		meant = aclsSection
		similar = true
	}
	list, isList := value.([]any)
	object, isObject := value.(map[string]any)
	switch {
	case similar && slices.Contains(accessSections, meant) && len(list)+len(object) > 0:
		m.fault("the unknown section %.100q seems to restrict access; move its entries to the section %s, or remove it", key, meant)
	case similar:
		m.warn("the unknown section %.100q was skipped; did you mean %s?", key, meant)
	case isList || isObject: // other values are versions and comments, which vary by product
		m.warn("the unknown section %.100q was skipped", key)
	}
}

// hasACL looks for an object with a principal or an operation, and the value allow or deny.
func hasACL(value any) bool {
	if list, ok := value.([]any); ok {
		return slices.ContainsFunc(list, hasACL)
	}
	object, _ := value.(map[string]any)
	var hasKey, hasPermission bool
	for key, member := range object {
		if hasACL(member) {
			return true
		}
		text, _ := member.(string)
		hasKey = hasKey || strings.EqualFold(key, "principal") || strings.EqualFold(key, "operation")
		hasPermission = hasPermission || strings.EqualFold(text, "deny") || strings.EqualFold(text, "allow")
	}
	return hasKey && hasPermission
}
