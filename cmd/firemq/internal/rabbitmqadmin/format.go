package rabbitmqadmin

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

var formats = []string{"table", "tsv", "long", "kvp", "bash", "raw_json", "pretty_json"}

// leadingColumns precede the others, which are sorted by name.
var leadingColumns = []string{"vhost", "name", "type", "source", "destination", "destination_type", "routing_key"}

func (s *session) format() string {
	if s.enabled("non-interactive") {
		return cmp.Or(s.settings["format"], "tsv")
	}
	return cmp.Or(s.settings["format"], "table")
}

func (s *session) depth() (int, error) { return strconv.Atoi(cmp.Or(s.settings["depth"], "1")) }

func (s *session) checkFormat() error {
	if !slices.Contains(formats, s.format()) {
		return usagef("unknown format %q; use one of %s", s.format(), strings.Join(formats, ", "))
	}
	_, err := s.depth()
	if err != nil {
		return usagef("--depth needs a number")
	}
	return nil
}

func decode(response []byte, v any) error {
	decoder := json.NewDecoder(bytes.NewReader(response))
	decoder.UseNumber()
	err := decoder.Decode(v)
	if err != nil {
		return fmt.Errorf("invalid response from the management API: %w; check --host and --port", err)
	}
	return nil
}

// display prints a JSON array of objects. Without columns, it prints all that the depth allows.
func (s *session) display(response []byte, columns []string, inline string) error {
	switch s.format() {
	case "raw_json":
		return s.print(string(response))
	case "pretty_json":
		return s.printIndented(response)
	}
	var items []map[string]json.RawMessage
	err := decode(response, &items)
	if err != nil {
		return err
	}
	if len(items) == 0 {
		return s.report("No items")
	}
	depth, _ := s.depth() // checkFormat has validated it
	if len(columns) > 0 {
		depth = math.MaxInt
	}
	cells := make([]map[string]string, len(items))
	all := map[string]string{}
	for i, item := range items {
		cells[i] = map[string]string{}
		flatten(cells[i], "", item, depth, inline)
		maps.Copy(all, cells[i])
	}
	if len(columns) == 0 {
		columns = slices.DeleteFunc(slices.Clone(leadingColumns), func(name string) bool {
			_, present := all[name]
			return !present
		})
		for _, name := range slices.Sorted(maps.Keys(all)) {
			if !slices.Contains(leadingColumns, name) {
				columns = append(columns, name)
			}
		}
	}
	rows := make([][]string, len(items))
	for i := range rows {
		for _, name := range columns {
			rows[i] = append(rows[i], cells[i][name])
		}
	}
	return s.print(strings.Join(s.layOut(columns, rows), "\n"))
}

func (s *session) printIndented(response []byte) error {
	var value any
	err := decode(response, &value)
	if err != nil {
		return err
	}
	encoder := json.NewEncoder(s.Out)
	encoder.SetEscapeHTML(false)
	encoder.SetIndent("", "  ")
	return encoder.Encode(value)
}

// flatten names a nested field by its path, such as message_stats.publish.
func flatten(cells map[string]string, prefix string, item map[string]json.RawMessage, depth int, inline string) {
	for key, value := range item {
		var nested map[string]json.RawMessage
		err := json.Unmarshal(value, &nested)
		switch {
		case err != nil || nested == nil || key == inline:
			cells[prefix+key] = cellText(value)
		case depth > 1:
			flatten(cells, prefix+key+".", nested, depth-1, inline)
		}
	}
}

// cellText spells a value as Python does, because scripts compare with version 1's output.
func cellText(value json.RawMessage) string {
	var text string
	var words []string
	switch {
	case string(value) == "true":
		return "True"
	case string(value) == "false":
		return "False"
	case json.Unmarshal(value, &text) == nil:
		return text
	case json.Unmarshal(value, &words) == nil:
		return strings.Join(words, " ")
	}
	return inlineJSON(value)
}

// inlineJSON puts valid JSON on one line, with a space after each colon and comma.
func inlineJSON(value json.RawMessage) string {
	var indented bytes.Buffer
	json.Indent(&indented, value, "", "") // a string cannot contain a raw newline
	return strings.NewReplacer(",\n", ", ", "\n", "").Replace(indented.String())
}

func (s *session) layOut(columns []string, rows [][]string) (lines []string) {
	switch s.format() {
	case "tsv":
		if !s.enabled("quiet") {
			rows = append([][]string{columns}, rows...)
		}
		for _, row := range rows {
			lines = append(lines, strings.Join(row, "\t"))
		}
	case "kvp":
		for _, row := range rows {
			for i := range row {
				row[i] = columns[i] + `="` + row[i] + `"`
			}
			lines = append(lines, strings.Join(row, " "))
		}
	case "bash":
		var names []string
		if at := slices.Index(columns, "name"); at >= 0 {
			for _, row := range rows {
				names = append(names, row[at])
			}
		}
		lines = []string{strings.Join(names, " ")}
	case "long":
		lines = longLines(columns, rows)
	default:
		lines = tableLines(columns, rows)
	}
	return lines
}

func longLines(columns []string, rows [][]string) []string {
	separator := "\n" + strings.Repeat("-", 80) + "\n"
	width := 0
	for _, name := range columns {
		width = max(width, utf8.RuneCountInString(name))
	}
	lines := []string{separator}
	for _, row := range rows {
		for i, cell := range row {
			lines = append(lines, fmt.Sprintf("%*s: %s", width, columns[i], cell))
		}
		lines = append(lines, separator)
	}
	return lines
}

func tableLines(columns []string, rows [][]string) []string {
	widths := make([]int, len(columns))
	for _, row := range append([][]string{columns}, rows...) {
		for i, cell := range row {
			widths[i] = max(widths[i], utf8.RuneCountInString(cell))
		}
	}
	line := func(row []string, centred bool) string {
		text := "|"
		for i, cell := range row {
			padding, left := widths[i]-utf8.RuneCountInString(cell), 0
			if centred {
				left = padding / 2
			}
			text += strings.Repeat(" ", left+1) + cell + strings.Repeat(" ", padding-left+1) + "|"
		}
		return text
	}
	border := "+"
	for _, width := range widths {
		border += strings.Repeat("-", width+2) + "+"
	}
	lines := []string{border, line(columns, true), border}
	for _, row := range rows {
		lines = append(lines, line(row, false))
	}
	return append(lines, border)
}
