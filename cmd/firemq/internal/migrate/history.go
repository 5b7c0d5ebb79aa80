package migrate

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/firemq/firemq/internal/ops"
)

// history has a checksum of each rule as a migration last found it on the source. It tells a change on
// the source, which a later run copies, from one on the destination, which stays. The destination stores
// it in global parameters. A lost entry only makes the next run copy and name its rule again.
type history map[ruleID]ruleChecksum

type (
	ruleID [8]byte
	// ruleChecksum is no longer than a password's salt, so it cannot verify a guess of a user's
	// password. A link's password has no salt, but a guess also needs the rest of its definition.
	ruleChecksum [4]byte
)

const (
	historyPrefix = "firemq-copied." // followed by a number
	entrySize     = len(ruleID{}) + len(ruleChecksum{})
	// entriesPerParameter keeps the encoded value within the 16 KiB of a global parameter.
	entriesPerParameter = 1000
)

func (r rule) id() ruleID {
	sum := sha256.Sum256([]byte(r.name))
	return ruleID(sum[:])
}

func (r rule) checksum() ruleChecksum {
	content := r.password + r.scram + r.secret
	for _, key := range allKeys(r.values, nil) {
		content += "\n" + key + show(r.values[key])
	}
	sum := sha256.Sum256([]byte(content))
	return ruleChecksum(sum[:])
}

func isHistory(parameter map[string]any) bool {
	return strings.HasPrefix(text(parameter, "name"), historyPrefix)
}

// readHistory takes the destination's definitions.
func readHistory(document map[string]any) (history, error) {
	h := history{}
	for _, p := range objectsOf(document, "global_parameters") {
		if !isHistory(p) {
			continue
		}
		entries, err := base64.StdEncoding.DecodeString(text(p, "value"))
		if err != nil || len(entries)%entrySize != 0 {
			return nil, fmt.Errorf("read the destination's global parameter %s: invalid value; delete it", p["name"])
		}
		for entry := range slices.Chunk(entries, entrySize) {
			h[ruleID(entry)] = ruleChecksum(entry[len(ruleID{}):])
		}
	}
	return h, nil
}

// storeHistory follows a successful import. A history never shrinks, so it leaves no old parameter.
func (m *migration) storeHistory() error {
	var entries []byte
	for _, id := range slices.SortedFunc(maps.Keys(m.history), func(a, b ruleID) int { return bytes.Compare(a[:], b[:]) }) {
		sum := m.history[id]
		entries = append(entries, id[:]...)
		entries = append(entries, sum[:]...)
	}
	for i, part := range slices.Collect(slices.Chunk(entries, entriesPerParameter*entrySize)) {
		change := ops.GlobalParameterChange{Value: ops.Set[any](base64.StdEncoding.EncodeToString(part))}
		_, err := m.call(ops.PutGlobalParameter.With(change, fmt.Sprint(historyPrefix, i)))
		if err != nil {
			return fmt.Errorf("record the copied definitions on the destination: %w; run the command again", err)
		}
	}
	return nil
}
