package mgmt

import _ "embed"

//go:generate go test -run ^TestGeneratedFiles$ -rewrite

//go:embed openapi.json
var description []byte

// getDescription reserves no memory for its response, because all requests share the bytes.
func getDescription(r *request) error {
	r.SetContentType("application/json")
	r.Response.SetBodyRaw(description)
	return nil
}
