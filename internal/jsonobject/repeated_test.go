package jsonobject

import "testing"

func FuzzRepeatedKeys(f *testing.F) {
	f.Add([]byte(`{"a": 1, "a": {}, "firemq_files": {"f": {"b": 1, "b": 2}, "g": [1]}}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		repeated := RepeatedKeys(text)
		doc, err := Document(text)
		if err != nil || doc[bundleKey] != nil {
			return
		}
		if len(RepeatedKeys(Encode(doc))) > 0 {
			t.Fatalf("a map has repeated keys; the text had %v", repeated)
		}
	})
}
