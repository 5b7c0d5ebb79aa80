package definitions

import (
	"math"
	"strconv"

	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/jsonobject"
	"github.com/firemq/firemq/mgmt/api"
)

// Arguments are stored twice: visibly as JSON, which an operator may edit, and as field tables,
// which keep the types and values that JSON cannot represent. The visible value always wins.

// finite replaces NaN and infinities, which JSON lacks, with strings. It modifies v.
func finite(v any) any {
	switch v := v.(type) {
	case float64:
		if math.IsNaN(v) || math.IsInf(v, 0) {
			return strconv.FormatFloat(v, 'g', -1, 64)
		}
	case []any:
		for i := range v {
			v[i] = finite(v[i])
		}
	case map[string]any:
		for name := range v {
			v[name] = finite(v[name])
		}
	}
	return v
}

// appearance is the canonical JSON of a value after it was written to the file and read back.
func appearance(v any) string {
	var read any
	if err := api.Decode(jsonobject.Encode(finite(v)), &read); err != nil {
		return ""
	}
	return string(jsonobject.Encode(read))
}

// typedArguments are the field tables of one kind of object.
type typedArguments struct {
	encoded      [][]byte
	byAppearance map[string]table.Table // built on the first mismatch
}

// at returns table i, or nil if it is missing or invalid.
func (a *typedArguments) at(i int) table.Table {
	if i < 0 || i >= len(a.encoded) {
		return nil
	}
	t, err := table.Decode(a.encoded[i])
	if err != nil {
		return nil
	}
	return t
}

// resolve returns the visible arguments with the types they were saved with. hint is the index of
// the table that matches unless the file was edited.
func (a *typedArguments) resolve(visible map[string]any, hint int) (table.Table, error) {
	if len(visible) == 0 {
		return nil, nil
	}
	want := jsonobject.Encode(visible)
	saved := a.at(hint)
	if appearance(saved.Map()) == string(want) {
		return saved, nil
	}
	if a.byAppearance == nil {
		a.byAppearance = map[string]table.Table{}
		for i := range a.encoded {
			t := a.at(i)
			a.byAppearance[appearance(t.Map())] = t
		}
	}
	if t, ok := a.byAppearance[string(want)]; ok {
		return t, nil
	}
	edited, err := table.FromMap(visible)
	for i, f := range edited {
		if v, ok := saved.Get(f.Name); ok && appearance(v.Any()) == appearance(visible[f.Name]) {
			edited[i].Value = v
		}
	}
	return edited, err
}
