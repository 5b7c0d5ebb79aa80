package ops

import (
	"encoding/json"
	"fmt"
	"testing"
)

func TestCallEncoding(t *testing.T) {
	guarded := DeleteQueue.With(QueueDeletion{IfEmpty: true}, "/", "..")
	guarded.Preview = true
	guarded.Common.MaxLost = Set[uint](0)
	filter := MessageSelection{Filter: &MessageFilter{Exchange: new("")}}
	for want, c := range map[string]Call{
		`/api/preview/queues/%2F/%2E%2E?if-empty=true&max-lost=0 null`: guarded,
		`/api/users/a%3F?columns=name null`:                            GetUser.At("a?").Columns("name"),
		`/api/cluster/transfer? {}`:                                    TransferLeadership.With(LeaderChoice{}),
		`/api/global-parameters/p? {"value":null}`:                     PutGlobalParameter.With(GlobalParameterChange{Set[any](nil)}, "p"),

		`/api/permissions/v/u? {"configure":"","read":"","write":""}`: PutPermission.With(PermissionChange{}, "v", "u"),
		`/api/queues/v/q/messages?count=0&header=a&header=b null`:     BrowseQueue.With(BrowseQuery{Headers: []string{"a", "b"}}, "v", "q"),
		// Without these zero values, the broker would delete 1000 messages of any exchange.
		`/api/queues/v/q/messages/delete? {"filter":{"exchange":""},"limit":0}`: DeleteMessages.With(filter, "v", "q"),
	} {
		body, err := json.Marshal(c.Body())
		got := fmt.Sprintf("%s?%s %s", c.Path(), c.Values(InQuery).Encode(), body)
		if err != nil || got != want {
			t.Errorf("got %s and %v, want %s", got, err, want)
		}
	}
}
