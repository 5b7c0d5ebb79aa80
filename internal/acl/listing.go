package acl

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
)

// ParseListing reads the output of "kafka-acls.sh --list". It refuses any line that it does not know,
// because that could be a Deny. Lines that start with # are comments.
func ParseListing(text string) (list []*ACL, err error) {
	if strings.HasPrefix(text, "\xff\xfe") || strings.HasPrefix(text, "\xfe\xff") {
		return nil, errors.New("it is encoded in UTF-16; save it as UTF-8")
	}
	var current ACL
	number, complete := 0, true
	for line := range strings.Lines(strings.TrimPrefix(text, "\ufeff")) {
		number++
		line = strings.TrimSpace(line)
		if hasJoinedLines(line) {
			return nil, fmt.Errorf("line %d: a line break is missing; list the ACLs again", number)
		}
		if line == "" || strings.HasPrefix(line, "#") || strings.HasPrefix(line, "ACLs for principal `") {
			continue
		}
		complete, err = current.parseLine(line)
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", number, err)
		}
		if complete {
			list = append(list, new(current))
		}
	}
	if !complete {
		return nil, fmt.Errorf("line %d: the last resource has no ACL, so the text is cut off; list the ACLs again", number)
	}
	return list, nil
}

// hasJoinedLines finds an ACL that would otherwise be read as part of a name, a heading or a comment.
func hasJoinedLines(line string) bool {
	if strings.HasPrefix(line, "#") && !strings.Contains(line, "\r") {
		return false
	}
	return strings.LastIndex(line, "(principal=") > 0 || strings.LastIndex(line, "Current ACLs for resource `") > 0
}

// parseLine sets either the resource or the other fields. The second completes the ACL.
func (a *ACL) parseLine(line string) (complete bool, _ error) {
	if f := fields(line, "Current ACLs for resource `ResourcePattern(resourceType=", ", name=", ", patternType=", ")`:"); f != nil {
		a.Name = f[1]
		return false, cmp.Or(a.Resource.UnmarshalText([]byte(f[0])), a.Pattern.UnmarshalText([]byte(f[2])))
	}
	f := fields(line, "(principal=", ", host=", ", operation=", ", permissionType=", ")")
	if f == nil {
		return false, fmt.Errorf("%.60q is not a complete line of kafka-acls.sh --list; list the ACLs again, and remove only log messages", line)
	}
	if a.Resource == 0 {
		return false, errors.New(`the ACL has no resource; restore the line "Current ACLs for resource" before it`)
	}
	a.Principal = f[0]
	a.Host = f[1]
	return true, cmp.Or(a.Operation.UnmarshalText([]byte(f[2])), a.Permission.UnmarshalText([]byte(f[3])), a.Validate())
}

// fields returns the texts between the separators, or nil. The first separator starts the line, and the
// last one ends it. The search runs backwards, because the principal of a certificate has commas.
func fields(line string, separators ...string) []string {
	last := len(separators) - 1
	line, starts := strings.CutPrefix(line, separators[0])
	line, ends := strings.CutSuffix(line, separators[last])
	if !starts || !ends {
		return nil
	}
	values := make([]string, last)
	for i := last - 1; i > 0; i-- {
		at := strings.LastIndex(line, separators[i])
		if at < 0 {
			return nil
		}
		values[i] = line[at+len(separators[i]):]
		line = line[:at]
	}
	values[0] = line
	return values
}
