package openapi

import (
	"fmt"
	"strings"

	"github.com/firemq/firemq/internal/ops"
)

// FillTables replaces the text between the markers <!-- generated: NAME --> and <!-- end --> of a
// Markdown page.
func FillTables(page string, rows []ops.Row) (string, error) {
	for name, text := range map[string]string{
		"added":    operationTable(rows, true),
		"rabbitmq": operationTable(rows, false),
		"previews": previewTable(rows),
		"codes":    codeTable(),
		"causes":   causeTable(),
	} {
		start := "<!-- generated: " + name + " -->\n"
		const end = "<!-- end -->\n"
		before, rest, _ := strings.Cut(page, start)
		_, after, found := strings.Cut(rest, end)
		if !found {
			return "", fmt.Errorf("the page lacks the markers of the table %q", name)
		}
		page = before + start + "\n" + text + "\n" + end + after
	}
	return page, nil
}

func operationTable(rows []ops.Row, added bool) string {
	var b strings.Builder
	b.WriteString("| Request | Access | Purpose | Fields and parameters |\n|---|---|---|---|\n")
	for _, row := range rows {
		if row.Added != added || row.IsPreview() {
			continue
		}
		summary := row.Summary
		if row.Manual != "" {
			summary = "[" + summary + "](" + row.Manual + ")"
		}
		purpose := strings.TrimSpace(summary + ". " + row.Details)
		fmt.Fprintf(&b, "| `%s` | %s | %s | %s |\n", row.Route, accessTexts[row.Access], purpose, fieldList(row))
	}
	return b.String()
}

func fieldList(row ops.Row) string {
	formats := map[ops.Place]string{ops.InBody: "`%s`", ops.InQuery: "`?%s`", ops.InHeader: "header `%s`"}
	var names []string
	for _, f := range ops.Fields(row.In) {
		names = append(names, fmt.Sprintf(formats[f.Place], f.Name))
	}
	return strings.Join(names, ", ")
}

func previewTable(rows []ops.Row) string {
	var b strings.Builder
	b.WriteString("| Request | Action |\n|---|---|\n")
	for _, row := range rows {
		if row.Destructive && !row.IsPreview() {
			fmt.Fprintf(&b, "| `%s` | %s |\n", row.Preview().Route, row.Summary)
		}
	}
	return b.String()
}

func codeTable() string {
	var b strings.Builder
	b.WriteString("| Code | Meaning |\n|---|---|\n")
	for _, c := range ops.Codes {
		fmt.Fprintf(&b, "| `%s` | %s |\n", c.Code, c.Meaning)
	}
	return b.String()
}

func causeTable() string {
	var b strings.Builder
	b.WriteString("| Cause | Meaning |\n|---|---|\n")
	for _, c := range ops.Causes {
		fmt.Fprintf(&b, "| `%s` | %s |\n", c.Cause, c.Meaning)
	}
	return b.String()
}
