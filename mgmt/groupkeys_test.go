package mgmt_test

import "testing"

func TestMissingGroupKeysAreDiagnosed(t *testing.T) {
	c := start(t)
	c.fillQueue("q", 2, object{"x-group-by": "header:customer"})
	c.finding("group-key-missing", "q")
}
