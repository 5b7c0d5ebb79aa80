//go:build linux

package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"

	"github.com/firemq/firemq/mgmt/api"
)

// createACLs sets up the most expensive case that refuses nothing. All ACLs apply to the clients' user,
// half of them are Denies, and the prefixed ones have 20 different lengths.
func (b *broker) createACLs(ctx context.Context) error {
	var request api.KafkaACLs
	for i := range 10_000 {
		request.ACLs = append(request.ACLs, api.KafkaACL{
			ResourceType: "topic", ResourceName: fmt.Sprintf("_%0*d", 4+i/8%20, i), Operation: "all",
			PatternType: []string{"literal", "prefixed"}[i%2],
			Principal:   []string{"User:guest", "User:*"}[i/2%2],
			Permission:  []string{"allow", "deny"}[i/4%2],
		})
	}
	body, err := json.Marshal(request)
	if err != nil {
		return err
	}
	_, err = b.call(ctx, b.leader, http.MethodPost, "/api/kafka/acls/%2F", string(body))
	return err
}
